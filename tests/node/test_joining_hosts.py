"""Joins hosts to a real manager over the loopback, starting with `cluster init` and `cluster
token`."""

import socket
from collections.abc import AsyncIterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.fakes.addresses import FakeAddresses
from tests.peers.lab import HOST, Lab, soon
from vastskyd.config.settings import Config
from vastskyd.kernel.clock import SystemClock
from vastskyd.manager.service import Manager
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.records import JOINING_ROLES, Node
from vastskyd.model.errors import DeniedError, ExistsError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol import peer_requests
from vastskyd.node import bootstrap
from vastskyd.node.credentials import Credentials
from vastskyd.store.database_file import SqliteDatabaseFile

HERE = FakeAddresses()


class Ahead(SystemClock):
    def now_s(self) -> float:
        return super().now_s() + 7200.0


@dataclass
class Founded:
    """A cluster's first host, called db.site-a, and further hosts that can join it."""

    manager: Manager
    directory: Path
    monkeypatch: pytest.MonkeyPatch

    @property
    def nodes(self) -> dict[NodeId, Node]:
        return self.manager.records.nodes

    async def token(self, valid_s: float = 3600.0) -> str:
        made = await self.manager.execute(
            requests.CreateToken(roles=JOINING_ROLES, valid_s=valid_s)
        )
        assert isinstance(made, requests.Token)
        return made.token

    async def join(
        self, host: str, state: str, clock: SystemClock | None = None, **members: object
    ) -> Identity:
        """The host is called so, and has its state there."""
        self.monkeypatch.setattr("socket.gethostname", lambda: host)
        config = Config(state_dir=str(self.directory / state))
        wanted = {"token": await self.token(), "addresses": (f"127.0.0.{state}",)} | members
        request = requests.JoinCluster(**wanted)  # type: ignore[arg-type]
        entering = bootstrap.join_cluster(
            config, clock or SystemClock(), request, Credentials(None), HERE
        )
        return await soon(entering)


@pytest.fixture
async def founded(
    lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Founded]:
    with socket.create_server((HOST, 0)) as free:
        port = free.getsockname()[1]
    config, clock = Config(state_dir=str(tmp_path / "1"), port=port), SystemClock()
    monkeypatch.setattr("socket.gethostname", lambda: "db.site-a")
    request = requests.InitCluster(name="", addresses=(HOST,))
    made = bootstrap.init_cluster(config, clock, request, Credentials(None), HERE)

    async def on_join(request: peer_requests.Join, address: str) -> peer_requests.Joined:
        return await manager.admit(request)

    tls = bootstrap.tls_directory(config)
    node = await lab.node(
        made.node, directory=tls, cluster=made.cluster, port=port, on_join=on_join
    )
    with closing(SqliteDatabaseFile(bootstrap.database(config))) as database:
        issuer = bootstrap.issuer(config, clock)
        manager = Manager(made.node, database.open(), node.hub, clock, Policy(), issuer)
        yield Founded(manager, tmp_path, monkeypatch)


async def test_a_new_cluster_restricts_storage_hosts(founded: Founded) -> None:
    assert not (await founded.manager.execute(requests.ShowStatus())).trust_storage_hosts


async def test_joining_hosts_are_distinguished(founded: Founded) -> None:
    """By their full names, and by their keys if the names are the same."""
    assert (await founded.join("db.site-b", "2")).node == "db-site-b"
    assert (await founded.join("db.site-c", "3")).node == "db-site-c"
    assert set(founded.nodes) == {"db", "db-site-b", "db-site-c"}
    # One that comes back, and has another address; and one that only has the same name.
    again = await founded.join("db.site-b", "2", addresses=("127.0.0.22",))
    assert (again.node, founded.nodes[again.node].addresses) == ("db-site-b", ("127.0.0.22",))
    with pytest.raises(ExistsError, match="may only be restarting"):
        await founded.join("db.site-b", "4")
    assert founded.nodes[again.node].addresses == ("127.0.0.22",)
    replaced = await founded.join("db.site-b", "4", replace=True)
    assert (replaced.node, founded.nodes[again.node].addresses) == ("db-site-b", ("127.0.0.4",))


async def test_a_clock_that_is_ahead_does_not_matter(founded: Founded) -> None:
    assert (await founded.join("store1", "2", Ahead())).node == "store1"


async def test_both_clocks_are_named_if_a_token_has_expired(founded: Founded) -> None:
    token = await founded.token(valid_s=1e-6)
    with pytest.raises(DeniedError, match=r"expired at .* UTC; the manager's clock shows"):
        await founded.join("store1", "2", token=token)
