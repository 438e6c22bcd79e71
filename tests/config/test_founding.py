"""Checks how a host creates or joins a cluster, and how wrong requests are refused."""

from pathlib import Path

import msgspec
import pytest

from tests.config.settings_fixtures import HERE, ROUTE, found, single
from tests.fakes.addresses import FakeAddresses
from tests.kernel.calls_here import CallsHere
from vastskyd.config.settings import Config
from vastskyd.kernel.clock import SystemClock
from vastskyd.manager.state.cluster_state import load
from vastskyd.model.api.requests import InitCluster, JoinCluster
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.network import EXPORT_PORT_FIRST
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import BusyError, InvalidError, NotFoundError
from vastskyd.model.ids import ClusterId, NodeId
from vastskyd.node import bootstrap, daemon
from vastskyd.node.credentials import Credentials
from vastskyd.peers.join_token import JoinToken
from vastskyd.ports.devicemapper import DmDevice
from vastskyd.store.sqlite import SqliteStore


@pytest.fixture
def config(tmp_path: Path) -> Config:
    return Config(state_dir=str(tmp_path / "state"))


def copies_apart(config: Config) -> FailureDomain:
    store = SqliteStore(bootstrap.database(config))
    try:
        return load(store.load()).the_cluster().copies_apart
    finally:
        store.close()


def test_a_single_host_has_all_roles_and_the_address_of_its_default_route(config: Config) -> None:
    made = found(config, single())
    assert (made.roles, made.addresses) == (tuple(Role), (ROUTE,))
    assert copies_apart(config) is FailureDomain.DISK


def test_explicit_address_takes_precedence(config: Config) -> None:
    made = found(config, single(addresses=("10.0.0.1", "10.0.1.1")))
    assert made.addresses == ("10.0.0.1", "10.0.1.1")


def test_address_is_required_without_a_default_route(config: Config) -> None:
    two = FakeAddresses("10.0.0.1", "10.0.1.1")
    with pytest.raises(InvalidError, match="no data address") as refused:
        found(config, single(), two)
    assert refused.value.hint.startswith("it has 10.0.0.1, 10.0.1.1; give --address")
    assert found(config, single(addresses=("127.0.0.1",)), two)


def test_without_a_default_route_the_only_address_is_taken(config: Config) -> None:
    made = found(config, single(), FakeAddresses("169.254.7.7", "10.0.0.1", "fe80::1"))
    assert made.addresses == ("10.0.0.1",)


def test_missing_network_is_reported(config: Config) -> None:
    with pytest.raises(InvalidError, match="no data address") as refused:
        found(config, single(), FakeAddresses("fe80::1"))
    assert refused.value.hint.startswith("it has no address: set up its network first;")
    assert "127.0.0.1 is enough for a host" in refused.value.hint


@pytest.mark.parametrize("alone", [True, False])
def test_address_of_another_host_is_refused(config: Config, alone: bool) -> None:
    for given in (config, msgspec.structs.replace(config, addresses=("10.0.0.1", "10.0.0.9"))):
        wanted = () if given.addresses else ("10.0.0.1", "10.0.0.9")
        request = InitCluster(name="", node="n1", single=alone, addresses=wanted)
        with pytest.raises(
            NotFoundError, match=r"this host has no address 10\.0\.0\.9$"
        ) as refused:
            found(given, request)
        assert refused.value.hint == (
            f"it has 10.0.0.1, {ROUTE}, 10.0.1.1; give --address once per data network, in the same"
            " order on every host, or set addresses = [...] in /etc/vastsky/vastskyd.toml"
        )
    assert not config.state_path.exists()


def test_all_missing_addresses_are_reported(config: Config) -> None:
    with pytest.raises(NotFoundError, match=r"no address 10\.0\.0\.8 and no 10\.0\.0\.9$"):
        found(config, single(addresses=("10.0.0.8", "10.0.0.1", "10.0.0.9")))


@pytest.mark.parametrize("address", ["0.0.0.0", "::", "ff02::1", "host1"])
def test_invalid_host_address_is_refused(config: Config, address: str) -> None:
    with pytest.raises(InvalidError, match=f"{address}.* (is not|cannot be)"):
        found(config, single(addresses=("10.0.0.1", address)))
    assert not bootstrap.database(config).exists()


def test_export_port_avoids_the_control_port(tmp_path: Path) -> None:
    config = Config(state_dir=str(tmp_path / "state"), port=EXPORT_PORT_FIRST)
    found(config, single(addresses=("10.0.0.1",)))
    store = SqliteStore(bootstrap.database(config))
    try:
        (node,) = load(store.load()).nodes.values()
    finally:
        store.close()
    assert (node.port, node.export_port) == (EXPORT_PORT_FIRST, EXPORT_PORT_FIRST + 1)


def test_single_host_needs_all_roles(config: Config) -> None:
    with pytest.raises(InvalidError, match="a single host must have all roles"):
        found(config, single(roles=(Role.MANAGER, Role.HEAD)))


def test_multi_host_init_needs_addresses_and_separates_copies_by_host(
    config: Config,
) -> None:
    with pytest.raises(InvalidError, match="no data address"):
        found(config, InitCluster(name="", node="n1"))
    found(config, InitCluster(name="", node="n1", addresses=("10.0.0.1",)))
    assert copies_apart(config) is FailureDomain.HOST


def test_an_address_that_is_given_twice_is_refused(config: Config) -> None:
    with pytest.raises(InvalidError, match="given twice"):
        found(config, single(addresses=("::1", "0:0::1")))
    assert not bootstrap.database(config).exists()


class Devices:
    """The part of HostKernel that a host without a cluster uses."""

    def __init__(self, *names: str) -> None:
        self.dm = self
        self._names = names

    async def devices(self) -> tuple[DmDevice, ...]:
        return tuple(DmDevice(name, "VASTSKY-x", "/dev/dm-0", 1, 0, ()) for name in self._names)

    def close(self) -> None:
        pass


async def test_init_is_refused_with_foreign_volumes_attached(
    config: Config, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The new cluster would detach them. Perhaps only the state directory was lost."""
    there = Devices("vastsky-extent-00000000000000e1", "vastsky-volume-data")
    monkeypatch.setattr(daemon, "HostKernel", lambda *_: there)
    host = daemon.Host(config, CallsHere(), addresses=HERE)
    with pytest.raises(BusyError, match="still attached: vastsky-volume-data") as refused:
        await host.init(single())
    assert "state directory" in refused.value.hint
    with pytest.raises(BusyError):
        await host.join(JoinCluster(token=""))
    assert not bootstrap.database(config).exists()


# --- joining ----------------------------------------------------------------------------------

TOKEN = JoinToken(
    ca_fingerprint="ab" * 32,
    cluster=ClusterId("c1"),
    manager=NodeId("m1"),
    addresses=("10.0.0.9", "10.0.1.9"),
    port=8884,
    secret="s3cret",
    expires_s=1.0,
    roles=(Role.STORAGE, Role.HEAD),
)


async def enter(config: Config, **members: object) -> Identity:
    request = JoinCluster(token=TOKEN.encode(), **members)  # type: ignore[arg-type]
    return await bootstrap.join_cluster(config, SystemClock(), request, Credentials(None), HERE)


async def test_a_host_with_one_address_of_two_networks_is_refused(config: Config) -> None:
    with pytest.raises(InvalidError, match=r"2 data networks .*10\.0\.0\.9, 10\.0\.1\.9") as caught:
        await enter(config, addresses=("10.0.0.1",))
    assert caught.value.hint.startswith(f"it has 10.0.0.1, {ROUTE}, 10.0.1.1; give --address")
    assert "`--fewer-networks`" in caught.value.hint
    assert not config.state_path.exists()


async def test_join_hint_does_not_suggest_loopback(config: Config) -> None:
    with pytest.raises(InvalidError, match="no data address") as caught:
        await enter(config)
    assert "127.0.0.1" not in caught.value.hint


async def test_ip_address_as_host_name_is_refused(
    config: Config, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("socket.gethostname", lambda: "192.168.1.5")
    with pytest.raises(InvalidError, match="is an address") as caught:
        await enter(config, addresses=("10.0.0.1", "10.0.1.1"))
    assert "--node" in caught.value.hint
    with pytest.raises(InvalidError, match="is an address"):
        found(config, InitCluster(name="", single=True))
    assert not config.state_path.exists()


def test_join_after_a_mistaken_init_explains_how_to_leave(config: Config) -> None:
    alone = found(config, single())
    told = bootstrap.already_member_error(config, alone, 1)
    assert f"mv {config.state_dir} {config.state_dir}.old" in told.hint
    config.state_path.rename(f"{config.state_dir}.old")
    assert found(config, single()).cluster != alone.cluster
    for nodes in (0, 3):  # 0: the manager has lost its records
        told = bootstrap.already_member_error(config, alone, nodes)
        assert "remove the other nodes first" in told.hint
    member = msgspec.structs.replace(alone, manager=NodeId("other"))
    assert "`vastskyctl node replace n1`" in bootstrap.already_member_error(config, member, 0).hint


def test_archived_databases_do_not_block_init(config: Config) -> None:
    found(config, single())
    kept = config.state_path / "manager.db.20251121T044000Z"
    kept.write_bytes(b"records")
    (config.state_path / "node.json").unlink()
    found(config, single())
    assert kept.read_bytes() == b"records"


def test_dry_run_returns_the_identity_and_writes_nothing(config: Config) -> None:
    would_be = found(config, single(dry_run=True))
    assert (would_be.node, would_be.addresses) == ("n1", (ROUTE,))
    assert not config.state_path.exists()
    with pytest.raises(InvalidError, match="no data address"):
        found(config, single(dry_run=True), FakeAddresses("fe80::1"))
    assert found(config, single()).addresses == would_be.addresses
