"""What a host with only the storage role may do and read, also around a database rebuild."""

import asyncio

import msgspec
import pytest
from msgspec.structs import replace

from tests.sim import runs, shapes, stores
from tests.sim.cluster import KEY, SimCluster
from tests.sim.fixtures.encrypted import KEY_ID, OTHER_KEY, Body, new_volume
from tests.sim.fixtures.recovery import heard, lose, recover, settings
from tests.sim.fixtures.services import IQN
from tests.sim.shares import add_user, new_share
from vastskyd.dbus.interfaces import INTERFACES
from vastskyd.manager.state.access import seal, unseal
from vastskyd.model.api import requests
from vastskyd.model.api.methods import ADMIN_REQUESTS
from vastskyd.model.cluster.keys import id_of_key
from vastskyd.model.cluster.records import Role
from vastskyd.model.cluster.serving import Serving
from vastskyd.model.cluster.volume_settings import VolumeSettings
from vastskyd.model.errors import ConflictError, DeniedError, InvalidError
from vastskyd.model.protocol import peer_requests
from vastskyd.model.record import Record
from vastskyd.model.units import MIB
from vastskyd.node.shutdown.departure import give_notice
from vastskyd.storage.service import StorageRole

SERVE = requests.ServeVolume(volume="v", initiators=(IQN,))
TRUST, RESTRICT = requests.SetStorageTrust(trusted=True), requests.SetStorageTrust(trusted=False)
FORGED = VolumeSettings(serving=Serving(initiators=(IQN,), user="s1", secret="chosen by s1"))


def simulate(body: Body) -> None:
    shapes.simulate(body, lambda: SimCluster(1, disk_bytes=1024 * MIB))


simulated = runs.decorator(simulate)


def blank(kind: type[Record]) -> Record:
    return kind(**{each.name: "" for each in msgspec.structs.fields(kind) if each.required})


async def known_to_storage_hosts(cluster: SimCluster) -> bytes:
    """Returns their desired states and disk metadata, once these are up to date."""
    await cluster.until("all hosts are updated", 20, lambda: _is_updated(cluster))
    hosts = [m for m in cluster.members.values() if m.identity.roles == (Role.STORAGE,)]
    desired = [host._agent._desired for host in hosts]
    disks = [h._storage.description(d.id) for h in hosts for d in h._agent._desired.storage.disks]
    return msgspec.msgpack.encode((desired, disks))


def _is_updated(cluster: SimCluster) -> bool:
    statuses = cluster.members["h1"].manager._current._node_status
    return all(statuses[node].current for node in cluster.members)


def test_a_storage_host_may_send_exactly_the_requests_that_need_no_polkit_action() -> None:
    public = {m.request for each in INTERFACES for m in each.methods if not m.is_restricted}

    async def body(cluster: SimCluster) -> None:
        route = cluster.members["h1"].manager.route
        calls = (route("s1", blank(kind)) for kind in ADMIN_REQUESTS)
        answers = await asyncio.gather(*calls, return_exceptions=True)
        for kind, answer in zip(ADMIN_REQUESTS, answers, strict=True):
            assert isinstance(answer, DeniedError) == (kind not in public), kind

    simulate(body)


@simulated()
async def test_a_storage_host_acts_only_for_itself(cluster: SimCluster) -> None:
    disk = next(iter(cluster.state().disks_of("s1")))
    enrol = requests.EnrolDisk(node="s1", path=disk.path)
    notice = requests.MaintainNode(node="s2", for_s=60, shutting_down=True)
    changes = ({"node": "s1"}, {"empty": True}, {"force": True}, {"for_s": 86400})
    for request in (enrol, *(replace(notice, **each) for each in changes)):
        with pytest.raises(DeniedError):
            await cluster.ask(request, by="s2")
    await cluster.ask(enrol, by="s1")
    await give_notice("s1", lambda request: cluster.ask(request, by="s1"))
    assert cluster.state().nodes["s1"].maintenance


def test_a_head_takes_no_manager_request_from_a_storage_host() -> None:
    # The data path checks its own grants, and the certificate service answers TellTrust.
    # test_lost_majority.py covers CompareHistory.
    others = {"Ping", "EndPaths", "FlushPaths", "OpenUse", "TellTrust", "CompareHistory"}
    others |= {"CheckProgress", "CheckReliance"}
    others.add("FindBadSectors")

    async def body(cluster: SimCluster) -> None:
        for kind in peer_requests.NODE_REQUESTS:
            if kind.__name__ not in others:
                with pytest.raises((DeniedError, InvalidError), match="s1"):
                    await cluster.members["h2"]._route("s1", blank(kind))

    simulate(body)


@simulated()
async def test_secrets_reach_storage_hosts_only_while_they_are_trusted(cluster: SimCluster) -> None:
    await cluster.create("v", 8 * MIB)
    chap = (await cluster.ask(SERVE, by="h2")).secret
    share = new_share()
    store = stores.new_store(address=share.address.rpartition(".")[0] + ".177/24")
    for request in (share, add_user(), store, stores.new_key()):
        await cluster.do(request)
    (user,) = cluster.state_of("docs").serving.share.users
    secrets = (chap, user.nt_hash, stores.SECRET, "PRIVATE KEY")
    for change in (RESTRICT, TRUST, RESTRICT):
        await cluster.ask(change)
        known = await known_to_storage_hosts(cluster)
        assert {each.encode() in known for each in secrets} == {change.trusted}
    key = cluster.state().the_cluster().sealing_key
    await cluster.ask(requests.RenewCa())
    assert cluster.state().the_cluster().sealing_key not in ("", key)
    await known_to_storage_hosts(cluster)
    before = settings(cluster)
    await lose(cluster)
    await recover(cluster)
    assert settings(cluster) == before


@pytest.mark.parametrize("trusted", [True, False])
@simulated()
async def test_the_setting_holds_during_and_after_a_rebuild(
    cluster: SimCluster, trusted: bool
) -> None:
    await cluster.ask(requests.SetStorageTrust(trusted=trusted))
    await lose(cluster)
    await heard(cluster)
    for request in (requests.FinishRecovery(without_missing=True), requests.RenewCa()):
        if not trusted:
            with pytest.raises(DeniedError):
                await cluster.ask(request, by="s1")
        await cluster.ask(request, by="s1" if trusted else "h2")
    assert (await cluster.status()).trust_storage_hosts == trusted


@simulated()
async def test_no_manager_starts_a_recovery_for_a_storage_host(cluster: SimCluster) -> None:
    managers = ("h1", "h2", "s1")
    await cluster.do(requests.SetManagers(managers=managers))
    for name in managers:
        for request in (requests.BeginRecovery(), requests.FinishRecovery()):
            with pytest.raises(DeniedError):
                await cluster.members[name].manager.route("s2", request)
    await cluster.ask(requests.RenewCa(), by="s1")


def test_a_rebuild_ignores_forged_roles_and_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    describe = StorageRole.description

    def forged(storage: StorageRole, disk: str) -> object:
        found = describe(storage, disk)
        return replace(found, extents=tuple(replace(e, settings=FORGED) for e in found.extents))

    async def body(cluster: SimCluster) -> None:
        await cluster.create("v", 8 * MIB)
        agent = cluster.members["s1"]._agent
        agent._inventory = replace(agent._inventory, roles=(Role.STORAGE, Role.HEAD))
        monkeypatch.setattr(StorageRole, "description", forged)
        await lose(cluster)
        await heard(cluster)
        await cluster.ask(requests.FinishRecovery(without_missing=True))
        assert cluster.state().nodes["s1"].roles == (Role.STORAGE,)
        assert cluster.state_of("v").serving is None

    simulate(body)


def test_sealed_settings_are_bound_to_their_key_volume_and_revision() -> None:
    key = "1" * 64
    sealed = seal(key, "v", 1, FORGED)
    assert unseal(key, "v", 1, sealed) == FORGED
    for other in (("2" * 64, "v", 1), ("", "v", 1), (key, "w", 1), (key, "v", 2)):
        assert unseal(*other, sealed) is None
    assert not any(unseal(key, "v", 1, sealed[:length]) for length in range(len(sealed)))


@pytest.mark.parametrize("has_backup", [True, False])
@simulated()
async def test_a_new_manager_host_needs_the_sealing_key_of_a_backup(
    cluster: SimCluster, has_backup: bool
) -> None:
    store = cluster.world.stores["h1"]
    backup = store.load()
    await cluster.create("v", 8 * MIB)
    await cluster.ask(SERVE)
    await known_to_storage_hosts(cluster)
    store.access, store.restored = None, backup if has_backup else {}
    await lose(cluster)
    assert any("sealing key" in each for each in (await heard(cluster)).missing) != has_backup
    await cluster.ask(requests.FinishRecovery(without_missing=True))
    assert bool(cluster.state_of("v").serving) == has_backup
    assert not (await cluster.status()).trust_storage_hosts


@simulated()
async def test_a_storage_token_cannot_take_over_the_name_of_a_head(cluster: SimCluster) -> None:
    token = await cluster.ask(requests.CreateToken(roles=(Role.STORAGE,)))
    cluster.world.power_cut("h2")

    async def is_offline() -> bool:
        status = await cluster.status()
        return status.nodes_online < status.nodes

    await cluster.until("h2 is offline", 60, is_offline)
    join = peer_requests.Join(
        secret=token.token, node="h2", roles=(), addresses=("192.0.2.9",), port=8884, rack="",
        csr_pem="another key", replace=True,
    )  # fmt: skip
    with pytest.raises(DeniedError, match="cannot replace h2"):
        await cluster.members["h1"].manager.admit(join)


@pytest.mark.parametrize("left", ["access file", "old backup", "nothing"])
@simulated()
async def test_a_rebuild_never_selects_a_replaced_key(cluster: SimCluster, left: str) -> None:
    store, new_id = cluster.world.stores["h1"], id_of_key(OTHER_KEY)
    await cluster.load_key("h2")
    await cluster.do(new_volume("old"))
    backup = store.load()
    await cluster.ask(requests.SetKey(key_id=new_id, replace=True))
    if left != "access file":
        await cluster.load_key("h2", OTHER_KEY)
        store.access, store.restored = None, backup if left == "old backup" else {}
    await lose(cluster)
    notes = (await recover(cluster)).notes
    await known_to_storage_hosts(cluster)
    await cluster.load_key("h1", KEY)
    if left != "access file":
        assert any(KEY_ID in note and new_id in note for note in notes)
        with pytest.raises(ConflictError, match="none is selected"):
            await cluster.ask(new_volume())
        await cluster.members["h1"].load_key(requests.LoadKey(key=OTHER_KEY, replace=True))
    await cluster.do(new_volume())
    assert cluster.state_of("v").key_id == new_id
