"""The manager alone with a large cluster, of which only the records and reports exist: how much
processor time it takes for what. `./run bench --scale` shows the table."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator, MutableMapping
from contextlib import contextmanager
from ipaddress import IPv4Network
from itertools import count
from multiprocessing import get_context
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import msgspec

from vastskyd.kernel.clock import SystemClock
from vastskyd.manager.service import Manager
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.disks import Disk, DiskState, Extent, ExtentState
from vastskyd.model.cluster.records import (
    Attachment,
    AttachmentState,
    Cluster,
    Layout,
    Leg,
    LegState,
    Node,
    Role,
    Segment,
    Volume,
    VolumeState,
)
from vastskyd.model.ids import ClusterId, DiskId, ExtentId, NodeId, VolumeId
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.patches import desired_after, report_patch
from vastskyd.model.record import Record
from vastskyd.model.state.desired_state import ExtentPresence, NodeDesiredState, VolumeSpec
from vastskyd.model.state.reported_state import (
    DiskCondition,
    DiskStatus,
    ExtentCondition,
    ExtentStatus,
    HeadReportedState,
    LegCondition,
    LegStatus,
    NodeReportedState,
    PoolCondition,
    PoolReport,
    SegmentStatus,
    StorageReportedState,
    VolumeCondition,
    VolumeStatus,
)
from vastskyd.model.state.service_report import ServiceReport
from vastskyd.model.units import GIB, MIB
from vastskyd.peers.framing import FrameDecoder, Request, decode_message
from vastskyd.peers.limits import WireLimits
from vastskyd.peers.messages import decode_session_request, encode_request
from vastskyd.simulator.cluster import OpenIssuer
from vastskyd.store.sqlite import SqliteStore

DISKS = 10
COPIES = 3
LENGTH_BYTES = 64 * MIB
EXTENT_BYTES = LENGTH_BYTES + 8 * MIB
NETWORK = IPv4Network("172.16.0.0/12")
"""That of the floating addresses."""
SPARE_UNIT = "spare.service"
"""Every head allows it, besides the units of the volumes that name the head."""
NOW_S = 1_800_000_000.0
_ROUNDS_MOST = 50


def records(volumes: int, nodes: int) -> Transaction:
    """A cluster in which all is well: volumes of three copies, half of them attached."""
    made = Transaction(ClusterState())
    manager = node_id(0)
    made.put(Cluster(id=ClusterId("0" * 16), name="large", manager=manager, created_s=NOW_S))
    for number in range(nodes):
        roles = (Role.STORAGE, Role.HEAD, *([Role.MANAGER] if number == 0 else []))
        address = f"10.{number >> 8}.{number & 255}.1"
        made.put(
            Node(
                id=node_id(number), roles=roles, addresses=(address,), port=7480,
                export_port=20_000 + number,
            )
        )  # fmt: skip
    disks = [(node, disk) for disk in range(DISKS) for node in range(nodes)]
    for node, disk in disks:
        made.put(
            Disk(
                id=disk_id(node, disk), node=node_id(node), path=f"/dev/disk/by-id/d{node}-{disk}",
                serial=f"S{node}-{disk}", size_bytes=4096 * GIB, area_start_bytes=MIB,
                area_end_bytes=4096 * GIB, state=DiskState.ONLINE,
            )
        )  # fmt: skip
    used_bytes = dict.fromkeys(disks, MIB)
    places, ids = count(), count()
    for number in range(volumes):
        volume = VolumeId(f"{number:024x}")
        legs = []
        for _ in range(COPIES):
            place = disks[next(places) % len(disks)]
            extent = ExtentId(f"{next(ids):016x}")
            made.put(
                Extent(
                    id=extent, disk=disk_id(*place), offset_bytes=used_bytes[place],
                    length_bytes=EXTENT_BYTES, volume=volume, segment=0, state=ExtentState.READY,
                    wipe_first=False,
                )
            )  # fmt: skip
            used_bytes[place] += EXTENT_BYTES
            legs.append(Leg(extent=extent, state=LegState.IN_SYNC, since_s=NOW_S))
        head = node_id(number % nodes)
        attachment = Attachment(
            head=head, epoch=1, state=AttachmentState.ATTACHED, export_key="0" * 32, since_s=NOW_S
        )
        segment = Segment(
            index=0, length_bytes=LENGTH_BYTES, legs=tuple(legs), revision=1, initialised=True
        )
        made.put(
            Volume(
                id=volume, name=f"v{number}", size_bytes=LENGTH_BYTES, copies=COPIES,
                layout=Layout.RAID1, state=VolumeState.AVAILABLE, segments=(segment,), epoch=1,
                attachment=attachment if number % 2 else None, created_s=time.time(),
            )
        )  # fmt: skip
    return made


def node_id(number: int) -> NodeId:
    return NodeId(f"n{number}")


def disk_id(node: int, disk: int) -> DiskId:
    return DiskId(f"{node:012x}{disk:04x}")


class StatesInFiles(MutableMapping[NodeId, NodeDesiredState]):
    """What the nodes were told, kept out of the memory that is measured."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._nodes: dict[NodeId, None] = {}

    def __setitem__(self, node: NodeId, state: NodeDesiredState) -> None:
        (self._directory / node).write_bytes(msgspec.msgpack.encode(state))
        self._nodes[node] = None

    def __getitem__(self, node: NodeId) -> NodeDesiredState:
        content = (self._directory / node).read_bytes()
        return msgspec.msgpack.decode(content, type=NodeDesiredState)

    def __delitem__(self, node: NodeId) -> None:
        del self._nodes[node]

    def __iter__(self) -> Iterator[NodeId]:
        return iter(self._nodes)

    def __len__(self) -> int:
        return len(self._nodes)


class Hosts:
    """The manager's peers: they do at once what they are told, and report it. Messages are encoded
    and decoded as between real hosts. `own_s` is the processor time that only the hosts take."""

    def __init__(self, states: MutableMapping[NodeId, NodeDesiredState] | None = None) -> None:
        self.manager: Manager | None = None
        self.states = {} if states is None else states
        self.own_s = 0.0
        self._reported: dict[NodeId, tuple[int, int]] = {}
        self._bases: dict[NodeId, NodeDesiredState] = {}
        self.sequence = count(1)

    def connected(self) -> frozenset[NodeId]:
        return frozenset(self.states)

    def fell_silent(self, node: NodeId) -> bool:
        return True

    def older(self) -> dict[NodeId, int]:
        return {}

    def rivals(self) -> list[NodeId]:
        return []

    def duplicates(self) -> dict[NodeId, tuple[str, str]]:
        return {}

    def listen(self, *_: object) -> None:
        pass

    @contextmanager
    def apart(self) -> Iterator[None]:
        """Counts the time of the `with` block as that of the hosts."""
        began = time.process_time()
        yield
        self.own_s += time.process_time() - began

    async def call(self, node: NodeId, request: Record, _: float) -> Record:
        if isinstance(request, peer_requests.MeasureLoad):
            with self.apart():
                return load_of(node, self.states[node])
        if isinstance(request, peer_requests.ApplyDesiredState):
            frame = encode_request(0, request, WireLimits().frame_bytes)
            with self.apart():
                received = _received(frame)
                assert isinstance(received, peer_requests.ApplyDesiredState)
                is_patch = isinstance(received, peer_requests.PatchDesiredState)
                if old := self.states[node] if is_patch else None:
                    self._bases.setdefault(node, old)
                self.states[node] = desired_after(old, received)
        return requests.Done()

    async def report(self, node: NodeId) -> None:
        assert self.manager is not None
        with self.apart():
            report = report_of(self.states[node], self.manager.records, next(self.sequence))
            request = peer_requests.SendReport(report=report)
            base, last = self._bases.pop(node, None), self.manager._last_reports.get(node)
            # A test may have sent a report of its own in between.
            if base and last and self._reported.get(node) == (base.revision, last[1]):
                request = report_patch(report_of(base, self.manager.records, last[1]), report)
            self._reported[node] = report.revision, report.sequence
            frame = encode_request(0, request, WireLimits().frame_bytes)
            del report, request, base
        await self.manager.route(node, _received(frame))


def _received(frame: bytes) -> Record:
    decoder = FrameDecoder(WireLimits().frame_bytes)
    decoder.feed(frame)
    message = decode_message(decoder.next() or b"")
    assert isinstance(message, Request)
    return decode_session_request(message.method, message.params)


def report_of(desired: NodeDesiredState, known: ClusterState, sequence: int) -> NodeReportedState:
    """What a node reports that has done all that it was told."""
    disks = tuple(
        DiskStatus(
            id=spec.id, path=spec.path, condition=DiskCondition.PRESENT,
            size_bytes=known.disks[spec.id].size_bytes,
        )
        for spec in desired.storage.disks
    )  # fmt: skip
    extents = tuple(
        ExtentStatus(
            id=spec.id,
            condition=ExtentCondition.READY
            if spec.presence is ExtentPresence.PRESENT
            else ExtentCondition.GONE,
            epoch=spec.epoch, set_revision=spec.recovery.set_revision, exported_to=spec.head,
        )
        for spec in desired.storage.extents
    )  # fmt: skip
    volumes = tuple(volume_status(spec) for spec in desired.head.volumes if spec.attached)
    node = known.disks[disks[0].id].node if disks else None
    served = (each for each in map(known.volumes.get, known.indexes.served) if each)
    own = (each.serving.units for each in served if each.serving and node in each.standby)
    units = tuple(sorted({SPARE_UNIT}.union(*own)))
    head = HeadReportedState(volumes=volumes, allowed_units=units, networks=(str(NETWORK),))
    return NodeReportedState(
        boot_id="b", life="l", sequence=sequence, revision=desired.revision,
        storage=StorageReportedState(disks=disks, extents=extents),
        head=head, version="0.7.0",
    )  # fmt: skip


def load_of(node: NodeId, desired: NodeDesiredState) -> views.ClusterLoad:
    volumes = tuple(
        views.Load(
            id=spec.id, name=spec.name, node=node, iops=number, rate_bytes=MIB,
            write_rate_bytes=MIB, latency_s=0.001,
        )
        for number, spec in enumerate(desired.head.volumes)
    )  # fmt: skip
    return views.ClusterLoad(volumes=volumes)


def with_news(report: NodeReportedState) -> NodeReportedState:
    """The report of a node of which a disk has become slow."""
    slow = msgspec.structs.replace(report.storage.disks[0], slow_ms=2000)
    storage = msgspec.structs.replace(report.storage, disks=(slow, *report.storage.disks[1:]))
    return msgspec.structs.replace(report, storage=storage)


def volume_status(spec: VolumeSpec) -> VolumeStatus:
    segments = tuple(
        SegmentStatus(
            index=segment.index,
            created=True,
            legs=tuple(
                LegStatus(extent=leg.extent, condition=LegCondition.ACTIVE) for leg in segment.legs
            ),
        )
        for segment in spec.segments
    )
    pool = spec.pool and PoolReport(
        step=0, condition=PoolCondition.WRITABLE, size_bytes=GIB, used_bytes=MIB,
        map_size_bytes=GIB, map_used_bytes=MIB,
    )  # fmt: skip
    service = spec.serving and ServiceReport(
        mounted=spec.serving.mount is not None, ready=True, settings=spec.serving.digest()
    )
    return VolumeStatus(
        id=spec.id, epoch=spec.epoch, condition=VolumeCondition.ACTIVE, segments=segments,
        pool=pool, service=service,
    )  # fmt: skip


class MeasuredLoop(asyncio.SelectorEventLoop):
    """An event loop that knows the longest time for which it answered nobody."""

    def __init__(self) -> None:
        super().__init__()
        self.longest_s = 0.0
        self.own_s: Callable[[], float] = lambda: 0.0

    def _run_once(self) -> None:
        began, own_s = time.process_time(), self.own_s()
        super()._run_once()  # type: ignore[misc]
        took_s = time.process_time() - began - (self.own_s() - own_s)
        self.longest_s = max(self.longest_s, took_s)


class Bench:
    """A manager with the records of `store`, and all of its hosts."""

    def __init__(
        self,
        nodes: int,
        store: SqliteStore,
        states: MutableMapping[NodeId, NodeDesiredState] | None = None,
    ) -> None:
        self.nodes = [node_id(number) for number in range(nodes)]
        self.store = store
        self.hosts = Hosts(states)
        self.manager = self.hosts.manager = Manager(
            self.nodes[0], self.store, self.hosts, SystemClock(), Policy(scrub_interval_s=0.0),
            OpenIssuer(),
        )  # type: ignore[arg-type]  # fmt: skip

    async def connect(self) -> None:
        """Lets all nodes connect and do what they are told."""
        for node in self.nodes:
            self.manager.session_changed(node, up=True)
        await self.settle()

    async def reconcile(self) -> None:
        """Runs passes until the manager has looked at all that is new."""
        while True:
            await self.manager._reconcile()
            await asyncio.sleep(0)
            if not self.manager.is_behind:
                return

    async def settle(self) -> None:
        """Until every node has done what it is told, and reported it."""
        for _ in range(_ROUNDS_MOST):
            await self.reconcile()
            await asyncio.gather(*self.manager._sender.pushes.values())
            behind = [
                node
                for node in self.nodes
                if (status := self.manager._node_status[node]).report is None
                or status.report.revision != status.sent_revision
            ]
            if not behind:
                return
            for node in behind:
                await self.hosts.report(node)
                await asyncio.sleep(0)
        raise RuntimeError(f"not converged after {_ROUNDS_MOST} passes")

    async def ask(self, request: Record) -> Any:
        return await self.manager.execute(request)

    async def unbalance(self) -> None:
        """Shrinks the disks of nine in ten nodes until they are 80% full."""
        context, spared = self.manager._context(), set(self.nodes[::10])
        for disk in list(context.records.disks.values()):
            if disk.node not in spared:
                end_bytes = MIB + context.records.indexes.used_bytes.get(disk.id, 0) * 5 // 4
                context.records.put(msgspec.structs.replace(disk, area_end_bytes=end_bytes))
        await self.manager._commit(context)
        await self.settle()


def fill(store: SqliteStore, volumes: int, nodes: int) -> None:
    """Writes the records of a cluster of that size."""
    made = records(volumes, nodes)
    store.commit(made.puts(), made.deletes())


def _fill_file(path: Path, volumes: int, nodes: int) -> None:
    store = SqliteStore(path)
    fill(store, volumes, nodes)
    store.close()


def memory_mib() -> float:
    """The most memory that this process has had."""
    lines = Path("/proc/self/status").read_text().splitlines()
    (most,) = (line for line in lines if line.startswith("VmHWM"))
    return int(most.split()[1]) / 1024


async def measure(path: Path, nodes: int) -> dict[str, float]:
    """The processor time of each step, in milliseconds."""
    found: dict[str, float] = {}
    loop = asyncio.get_running_loop()
    assert isinstance(loop, MeasuredLoop)

    async def timed(what: str, act: Awaitable[object]) -> None:
        began, own_s = time.process_time(), bench.hosts.own_s
        await act
        took_s = time.process_time() - began - (bench.hosts.own_s - own_s)
        found[what] = found.get(what, 0.0) + took_s * 1000

    async def held(what: str) -> None:
        await asyncio.sleep(0)
        found[what] = loop.longest_s * 1000
        loop.longest_s = 0.0

    began = time.process_time()
    states = path.with_name("states")
    states.mkdir()
    bench = Bench(nodes, SqliteStore(path), StatesInFiles(states))
    found["start: records read"] = (time.process_time() - began) * 1000
    loop.own_s = lambda: bench.hosts.own_s
    await held("... longest event loop stall")
    await timed("start: until all nodes are connected and settled", bench.connect())
    await held("... longest event loop stall")
    manager = bench.manager

    async def one_pass() -> None:
        await manager._reconcile()

    await one_pass()
    await timed("an idle pass", one_pass())
    node = bench.nodes[1]
    sequence = next(bench.hosts.sequence)
    report = with_news(report_of(bench.hosts.states[node], manager.records, sequence))

    async def reported() -> None:
        await manager.route(node, peer_requests.SendReport(report=report))
        await bench.reconcile()

    await timed("a changed report, and its pass", reported())
    await bench.settle()
    create = requests.CreateVolume(name="new", size_bytes=LENGTH_BYTES, copies=COPIES)
    await timed("create: answer", bench.ask(create))
    await timed("... and the pass after it", one_pass())
    await bench.settle()
    attach = requests.AttachVolume(volume="new", head=str(node))
    await timed("attach: answer", bench.ask(attach))
    await timed("... and the pass after it ", one_pass())
    await bench.settle()
    await timed("status", bench.ask(requests.ShowStatus()))
    await timed("a page of volumes", bench.ask(requests.ListVolumes(after="v5")))
    await timed("a page of disks", bench.ask(requests.ListDisks(after="n5")))
    await timed("a page of nodes", bench.ask(requests.ListNodes(after="n5")))
    await held("... longest event loop stall ")
    manager.session_changed(node, up=False)
    await timed("a node is lost: its first pass", one_pass())
    found["memory, MiB"] = memory_mib()
    manager.session_changed(node, up=True)
    await bench.unbalance()
    await timed("unbalanced disks: status", bench.ask(requests.ShowStatus()))
    await timed("... a dry run of rebalancing", bench.ask(requests.PlanRebalance()))
    await timed("... starting it", bench.ask(requests.Rebalance()))
    await timed("... its first round", one_pass())
    await timed("... a pass between rounds", one_pass())
    bench.store.close()
    return found


def run(volumes: int, nodes: int) -> None:
    with TemporaryDirectory() as directory:
        path = Path(directory) / "manager.db"
        # In a process of its own, because this one's memory is measured.
        filling = get_context("spawn").Process(target=_fill_file, args=(path, volumes, nodes))
        filling.start()
        filling.join()
        print(f"{volumes} volumes of {COPIES} copies, {nodes} nodes with {DISKS} disks each")
        with asyncio.Runner(loop_factory=MeasuredLoop) as runner:
            found = runner.run(measure(path, nodes))
        for what, value in found.items():
            print(f"{value:10.1f}{'' if 'MiB' in what else ' ms'}  {what}")
