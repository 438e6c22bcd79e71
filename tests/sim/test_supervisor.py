"""The manager's place over a real database file: what is found there, and what is never made."""

import asyncio
import random
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from tests.sim.cluster import CLUSTER, OpenIssuer
from vastskyd.config.settings import Config
from vastskyd.manager.leadership.supervisor import ManagerSupervisor
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests
from vastskyd.model.api import views as answers
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.records import Cluster, Node, Role
from vastskyd.model.errors import ConflictError, DamagedError, FailedError
from vastskyd.model.ids import ClusterId, DiskId, NodeId
from vastskyd.model.ondisk.disk_metadata import DiskDescription
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.host_inventory import DiskInventory, HostInventory
from vastskyd.model.record import Record
from vastskyd.model.units import MIB
from vastskyd.node import bootstrap
from vastskyd.ports.peers import Handler
from vastskyd.simulator import loop
from vastskyd.simulator.loop import SimClock
from vastskyd.store.database_file import SqliteDatabaseFile
from vastskyd.store.sqlite import SqliteStore

ME = NodeId("m")
DISK = DiskId("d" * 16)
ROLES = (Role.MANAGER, Role.STORAGE)
IDENTITY = Identity(
    cluster=CLUSTER, cluster_name="sim", node=ME, roles=ROLES, addresses=("10.0.0.1",), port=1,
    rack="", manager=ME, manager_addresses=("10.0.0.1",), manager_port=1,
)  # fmt: skip


class Alone:
    """ports.Peers of a manager that hears itself only, with one disk."""

    async def call(self, node: NodeId, request: Record, timeout_s: float) -> Record:
        match request:
            case peer_requests.Introduce():
                return HostInventory(
                    node=node, roles=ROLES, addresses=("10.0.0.1",), port=1, rack="", revision=0,
                    disks=(DiskInventory(id=DISK, path="p", serial="s", size_bytes=64 * MIB,
                                        generation=1),),
                )  # fmt: skip
            case peer_requests.DescribeDisk():
                description = DiskDescription(
                    cluster=CLUSTER, disk=DISK, area_start_bytes=4 * MIB, area_end_bytes=63 * MIB
                )
                return peer_requests.DiskDescribed(description=description)
        raise FailedError(f"{request} was not expected")

    def connected(self) -> frozenset[NodeId]:
        return frozenset({ME})

    def fell_silent(self, node: NodeId) -> bool:
        return True

    def older(self) -> dict[NodeId, int]:
        return {}

    def rivals(self) -> list[NodeId]:
        return []

    def duplicates(self) -> dict[NodeId, tuple[str, str]]:
        return {}

    async def probe(self, node: NodeId, addresses: tuple[str, ...], port: int) -> bool:
        return False

    def listen(self, handler: Handler, changed: Callable[[NodeId, bool], None]) -> None:
        raise FailedError("nobody listens here")


class Slow(Alone):
    """`asked`: how often it was asked what it has, which takes it a second."""

    def __init__(self) -> None:
        self.asked = 0

    async def call(self, node: NodeId, request: Record, timeout_s: float) -> Record:
        if isinstance(request, peer_requests.Introduce):
            self.asked += 1
            await asyncio.sleep(1.0)
        return await super().call(node, request, timeout_s)


def keeper(database: SqliteDatabaseFile, peers: Alone | None = None) -> ManagerSupervisor:
    clock = SimClock(random.Random(1))
    return ManagerSupervisor(IDENTITY, database, peers or Alone(), clock, Policy(), OpenIssuer())


def make(path: Path, cluster: ClusterId = CLUSTER) -> None:
    transaction = Transaction(ClusterState())
    transaction.put(Cluster(id=cluster, name="c", manager=ME, created_s=0.0))
    transaction.put(Node(id=ME, roles=ROLES, addresses=("10.0.0.1",), port=1, export_port=2))
    store = SqliteStore(path)
    store.commit(transaction.puts(), ())
    store.close()


async def status(at: ManagerSupervisor) -> answers.ClusterStatus:
    answer = await at.execute(requests.ShowStatus())
    assert isinstance(answer, answers.ClusterStatus)
    return answer


def with_keeper(path: Path, body: Callable[[ManagerSupervisor], Awaitable[None]]) -> None:
    database = SqliteDatabaseFile(path)

    async def main() -> None:
        await body(keeper(database))

    try:
        loop.run(main(), 60.0)
    finally:
        database.close()


def nothing(path: Path) -> None:
    """No file."""


DAMAGES: dict[str, tuple[Callable[[Path], object], str]] = {
    "missing": (nothing, "is missing"),
    "garbage": (lambda path: path.write_bytes(b"x" * 9000), "damaged"),
    "emptied": (lambda path: path.write_bytes(b""), "holds no cluster"),
    "another's": (lambda path: make(path, ClusterId("e" * 16)), "belongs to cluster eeee"),
    "unreadable": (
        lambda path: _commit(path, (("nodes", "m", b"\xc1"),)), "record nodes/m cannot be read"
    ),
    "newer": (lambda path: _commit(path, (("wonders", "m", b"1"),)), "unknown kind, wonders"),
}  # fmt: skip


def _commit(path: Path, puts: tuple[tuple[str, str, bytes], ...]) -> None:
    make(path)
    store = SqliteStore(path)
    store.commit(puts, ())
    store.close()


@pytest.mark.parametrize("damage", DAMAGES)
def test_unusable_database_is_reported_and_left_unchanged(tmp_path: Path, damage: str) -> None:
    path = tmp_path / "manager.db"
    spoil, word = DAMAGES[damage]
    spoil(path)
    before = path.read_bytes() if path.exists() else None

    async def body(at: ManagerSupervisor) -> None:
        (problem,) = (await status(at)).problems
        assert word in problem
        assert "vastskyctl cluster recover" in problem
        assert at.is_member(NodeId("anybody"))
        with pytest.raises(ConflictError, match="no records"):
            await at.execute(requests.CreateVolume(name="v", size_bytes=MIB))

    with_keeper(path, body)
    if before is None:
        assert not path.exists()
    elif damage in ("missing", "garbage"):
        assert path.read_bytes() == before


@pytest.mark.parametrize("damage", DAMAGES)
def test_rebuilt_records_replace_the_database(tmp_path: Path, damage: str) -> None:
    path = tmp_path / "manager.db"
    DAMAGES[damage][0](path)

    async def body(at: ManagerSupervisor) -> None:
        with pytest.raises(ConflictError, match="may still connect"):
            await at.execute(requests.FinishRecovery())
        view = await at.execute(requests.FinishRecovery(without_missing=True))
        assert isinstance(view, answers.RecoveryView)
        assert (view.disks, view.nodes) == (1, ("m",))
        assert bool(view.kept_as) == (damage != "missing")
        assert not any("recover" in problem for problem in (await status(at)).problems)
        assert not at.is_member(NodeId("anybody"))

    with_keeper(path, body)
    store = SqliteStore(path)
    assert DISK in store.load()["disks"]
    store.close()
    names = [each.name for each in tmp_path.glob("manager.db.2*")]
    assert len([name for name in names if not name.endswith(("-wal", "-shm"))]) == (
        damage != "missing"
    )


def test_intact_records_are_used(tmp_path: Path) -> None:
    path = tmp_path / "manager.db"
    make(path)

    async def body(at: ManagerSupervisor) -> None:
        assert (await status(at)).nodes == 1
        assert at.is_member(ME)
        with pytest.raises(ConflictError, match="need no recovery"):
            await at.execute(requests.FinishRecovery(without_missing=True))
        view = await at.execute(requests.ShowRecovery())
        assert view == answers.RecoveryView(recovering=False, why="")

    with_keeper(path, body)


def test_old_records_stay_until_new_ones_are_stored(tmp_path: Path) -> None:
    path = tmp_path / "manager.db"
    make(path)

    async def begun(at: ManagerSupervisor) -> None:
        running = asyncio.create_task(at.run())
        await asyncio.sleep(0)
        view = await at.execute(requests.BeginRecovery())
        assert isinstance(view, answers.RecoveryView)
        assert view.recovering
        assert "systemctl restart vastskyd" in (await status(at)).problems[0]
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    async def restarted(at: ManagerSupervisor) -> None:
        assert await at.execute(requests.ShowRecovery()) == answers.RecoveryView(
            recovering=False, why=""
        )
        assert at.is_member(ME)

    with_keeper(path, begun)
    with_keeper(path, restarted)
    assert [each.name for each in tmp_path.glob("manager.db.2*")] == []


def test_concurrent_queries_share_one_inventory_round(tmp_path: Path) -> None:
    """Nor whoever makes the records anew: everybody may look."""
    database = SqliteDatabaseFile(tmp_path / "manager.db")
    peers = Slow()

    async def main() -> None:
        at = keeper(database, peers)
        looking = [asyncio.create_task(at.execute(requests.ShowRecovery())) for _ in range(50)]
        await asyncio.sleep(0.5)
        await at.execute(requests.FinishRecovery(without_missing=True))
        assert peers.asked == 2, "what had begun, and one after it"
        views = await asyncio.gather(*looking)
        assert all(isinstance(each, answers.RecoveryView) and each.disks == 1 for each in views)

    try:
        loop.run(main(), 60.0)
    finally:
        database.close()


def test_missing_ca_affects_only_joins(tmp_path: Path) -> None:
    config = Config(state_dir=str(tmp_path))
    issuer = bootstrap.issuer(config, SimClock(random.Random(1)))
    with pytest.raises(DamagedError, match="CA cannot be used") as caught:
        issuer.issue("csr", ME, ())
    assert "backup" in caught.value.hint
    with pytest.raises(DamagedError):
        issuer.ca_pem()
