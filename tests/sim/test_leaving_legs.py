"""Several reasons for legs to leave their disks at once: the legs move, and then the work ends."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from itertools import combinations_with_replacement
from zlib import crc32

import msgspec
import pytest

from tests.sim.cluster import Shape, SimCluster
from tests.sim.fixtures.rebalancing import SLOW
from tests.sim.moves import add_disk, classes_of, redundancy_kept
from tests.sim.parity import fill, hosts_of
from tests.sim.shapes import converged, simulate, simulated
from vastskyd.manager.state.context import disk_name
from vastskyd.manager.state.space.marks import has_marks
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import Disk
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import CacheMode, Encryption, Layout, LegState, Role, Transport
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record
from vastskyd.model.units import GIB, MIB
from vastskyd.simulator.kernel.disks import FAILING, FakeMedia
from vastskyd.simulator.world import PLAIN_HARDWARE

HEAD = "h"
POLICY = msgspec.structs.replace(SLOW, local_copy_delay_s=0.0)
WITHIN_S = 240.0


@dataclass(frozen=True)
class Kind:
    layout: Layout
    legs: int
    cache: CacheMode = CacheMode.WRITE_THROUGH

    @property
    def parity_legs(self) -> int:
        return LAYOUTS[self.layout].parity_legs

    def request(self, size_bytes: int = 16 * MIB) -> requests.CreateVolume:
        count = {"legs" if self.parity_legs else "copies": self.legs}
        return requests.CreateVolume(
            name="v", size_bytes=size_bytes, layout=self.layout, cache=self.cache, **count
        )


KINDS = {
    "raid1x2": Kind(Layout.RAID1, 2),
    "raid1x3": Kind(Layout.RAID1, 3),
    "mirrorx2": Kind(Layout.MIRROR, 2),
    "mirrorx3": Kind(Layout.MIRROR, 3),
    "cachedx2": Kind(Layout.RAID1, 2, CacheMode.WRITE_BACK),
    "raid5": Kind(Layout.RAID5, 4),
    "raid6": Kind(Layout.RAID6, 5),
    "linear": Kind(Layout.LINEAR, 1),
}


@dataclass
class Case:
    """`left` holds the disks that must be empty in the end."""

    cluster: SimCluster
    kind: Kind
    left: list[Disk] = field(default_factory=list)

    async def empty(self, disk: Disk, request: Record) -> None:
        await self.cluster.ask(request)
        self.left.append(disk)

    async def change(self, layout: Layout, legs: int) -> None:
        count = {"legs" if LAYOUTS[layout].parity_legs else "copies": legs}
        await self.cluster.ask(requests.SetLayout(volume="v", layout=layout, **count))

    async def retirement(self, disk: Disk) -> None:
        await self.empty(disk, requests.RetireDisk(disk=disk.id))

    async def report(self, disk: Disk) -> None:
        await self.empty(disk, requests.FailDisk(disk=disk.id))

    async def evacuation(self, disk: Disk) -> None:
        await self.empty(disk, requests.MaintainNode(node=disk.node, empty=True))

    async def smart(self, disk: Disk) -> None:
        (media,) = [m for m in self.cluster.world.hosts[disk.node].media if m.serial == disk.serial]
        media.smart = FAILING
        self.left.append(disk)

    async def removal(self, disk: Disk) -> None:
        self.cluster.world.power_cut(disk.node)
        self.cluster.spawn(self._remove(disk.node))
        self.left.append(disk)

    async def _remove(self, node: NodeId) -> None:
        while node in self.cluster.state().nodes:
            await asyncio.sleep(11)
            with contextlib.suppress(ConflictError):
                await self.cluster.ask(requests.RemoveNode(node=node))

    async def disk_class(self, disk: Disk) -> None:
        await self.cluster.ask(requests.SetDiskClass(disk=disk.id, disk_class="hdd"))
        await self.cluster.ask(requests.SetVolumeClass(volume="v", disk_class="ssd"))

    async def rebalancing(self, _: Disk) -> None:
        await self.cluster.ask(requests.Rebalance())

    async def local_copy(self, _: Disk) -> None:
        await self.cluster.ask(requests.SetLocalCopy(volume="v", local_copy=True))

    async def separation(self, _: Disk) -> None:
        await self.cluster.ask(requests.SetCopiesApart(copies_apart=FailureDomain.HOST))

    async def fewer_copies(self, _: Disk) -> None:
        await self.change(self.kind.layout, self.kind.legs - 1)

    async def more_copies(self, _: Disk) -> None:
        layout = self.kind.layout if self.kind.legs > 1 else Layout.RAID1
        await self.change(layout, self.kind.legs + 1)

    async def layout(self, _: Disk) -> None:
        other = Layout.MIRROR if self.kind.layout is Layout.RAID1 else Layout.RAID1
        await self.change(other, 2 if self.kind.parity_legs else max(2, self.kind.legs))

    async def transport(self, _: Disk) -> None:
        await self.cluster.ask(requests.SetVolumeTransport(volume="v", transport=Transport.ISCSI))


Reason = Callable[[Case, Disk], Awaitable[None]]
REASONS: tuple[Reason, ...] = (
    Case.separation,
    Case.retirement,
    Case.smart,
    Case.report,
    Case.evacuation,
    Case.removal,
    Case.disk_class,
    Case.rebalancing,
    Case.local_copy,
    Case.fewer_copies,
    Case.more_copies,
    Case.layout,
    Case.transport,
)


def is_possible(kind: Kind, pair: tuple[Reason, ...]) -> bool:
    """Returns whether the layout allows both, and the data survives them."""
    if kind.legs == 1:
        return {*pair} <= {Case.evacuation, Case.more_copies, Case.layout, Case.transport}
    if kind.parity_legs and Case.local_copy in pair:
        return False
    if Case.fewer_copies in pair and kind.legs == min(LAYOUTS[kind.layout].legs, default=0):
        return False
    if Case.removal not in pair:
        return True
    lost = pair.count(Case.removal) + pair.count(Case.separation)
    return lost <= (kind.parity_legs or (kind.legs - 1) // 2 or 1)


PAIRS = [
    pytest.param(kind, pair, id="-".join((name, *(each.__name__ for each in pair))))
    for name, kind in KINDS.items()
    for pair in combinations_with_replacement(REASONS, 2)
    if is_possible(kind, pair)
]


def cluster_for(kind: Kind, *, together: bool) -> SimCluster:
    """Returns a cluster with one disk for each leg; `together`: two of them in one host."""
    disks = [2] + [1] * (kind.legs - 2) if together else [1] * kind.legs
    shape: Shape = {HEAD: ((Role.MANAGER, Role.HEAD, Role.STORAGE), 0)}
    for number, count in enumerate(disks + [0] * (1 + together)):
        shape[f"s{number}"] = ((Role.STORAGE,), count)
    return SimCluster(
        1,
        shape,
        policy=POLICY,
        disk_bytes=(256 if kind.parity_legs else 64) * MIB,
        copies_apart=FailureDomain.DISK if together else FailureDomain.HOST,
        encryption=Encryption.NONE,
    )


async def add_large_disks(cluster: SimCluster) -> None:
    """Gives each host without a disk one that rebalancing prefers."""
    empty = [host for host in cluster.world.hosts.values() if not host.media]
    for host in empty:
        host.insert(FakeMedia(f"{host.name}-0", 2 * GIB))
    paths = {host.node: f"/dev/disk/by-id/{host.name}-0" for host in empty}
    await asyncio.gather(
        *(cluster._enrol(requests.EnrolDisk(node=node, path=path)) for node, path in paths.items())
    )


async def written(cluster: SimCluster, request: requests.CreateVolume, head: str) -> None:
    await cluster.do(request)
    await cluster.attach(head=head)
    cluster.write_back = request.cache is CacheMode.WRITE_BACK
    await fill(cluster, step=5)


def disks_in_use(cluster: SimCluster) -> list[Disk]:
    state = cluster.state()
    return [disk for _, _, leg in state.legs() if (disk := state.disk_of(leg.extent))]


def is_copying(cluster: SimCluster) -> bool:
    legs = (leg for each in cluster.state_of("v").active_segments() for leg in each.all_legs())
    return any(leg.state is LegState.REBUILDING for leg in legs)


def jobs_to_end(cluster: SimCluster) -> list[Job]:
    """Returns all jobs but a rebalancing that waits for the end of a maintenance."""
    state = cluster.state()
    waits = any(node.maintenance for node in state.nodes.values())
    return [job for job in state.jobs.values() if not (waits and job.kind is JobKind.REBALANCE)]


def is_misplaced(cluster: SimCluster) -> bool:
    volume = cluster.state_of("v")
    is_local = HEAD in hosts_of(cluster, volume.segments[0])
    return volume.copies > 1 and (
        (bool(volume.disk_class) and classes_of(cluster) != {volume.disk_class})
        or (volume.local_copy and cluster.owner("v") == HEAD and not is_local)
    )


def is_done(cluster: SimCluster, left: list[Disk]) -> bool:
    volume = cluster.state_of("v")
    return not (
        any(job.state is JobState.RUNNING for job in jobs_to_end(cluster))
        or {disk.id for disk in left} & {disk.id for disk in disks_in_use(cluster)}
        or has_marks(volume)
        or is_misplaced(cluster)
        or (volume.attachment is not None and volume.attachment.mending)
        or any(
            each.change
            or len(each.legs) != volume.copies_of(each)
            or len(each.in_sync()) != len(each.legs)
            or (volume.attachment and len(set(hosts_of(cluster, each))) != len(each.legs))
            or any(leg.transport is not volume.transport for leg in each.legs)
            for each in volume.active_segments()
        )
    )


async def comes_to_rest(cluster: SimCluster, left: list[Disk], head: str) -> None:
    """Waits until nothing has been left to do for longer than a detached volume's repair waits."""

    async def stays_done() -> bool:
        if not is_done(cluster, left):
            return False
        before = cluster.state_of("v")
        await asyncio.sleep(20)
        return cluster.state_of("v") == before

    await cluster.until("the legs have moved", WITHIN_S, stays_done)
    assert await cluster.redundant()
    for job in jobs_to_end(cluster):
        is_superseded = job.kind in (JobKind.REBUILD, JobKind.CHANGE)
        assert job.state is JobState.DONE or is_superseded, job
    if not cluster.owner("v"):
        await cluster.attach(head=head)
    await cluster.checker.read_all(head, "v")


@pytest.mark.default_cases(
    "raid1x2-retirement-retirement-attached",
    "raid1x3-smart-report-attached",
    "raid1x2-evacuation-disk_class-detached",
    "raid5-retirement-evacuation-attached",
)
@pytest.mark.parametrize("use", ["attached", "detached"])
@pytest.mark.parametrize(("kind", "pair"), PAIRS)
def test_two_reasons_to_leave(
    kind: Kind, pair: tuple[Reason, ...], use: str, request: pytest.FixtureRequest
) -> None:
    """The case's name selects the order, and whether the second reason arises during a copy."""
    drawn = crc32(request.node.name.encode())
    first, second = pair[::-1] if drawn & 1 else pair

    async def body(cluster: SimCluster) -> None:
        await written(cluster, kind.request(), HEAD)
        disks, case = disks_in_use(cluster)[: kind.legs], Case(cluster, kind)
        if use == "detached":
            await cluster.detach()
        await add_large_disks(cluster)
        await first(case, disks[0])
        for _ in range(80 if drawn & 2 else 0):  # not every reason starts a copy
            if is_copying(cluster):
                break
            await asyncio.sleep(0.5)
        await second(case, disks[-1])
        await comes_to_rest(cluster, case.left, HEAD)

    simulate(body, lambda: cluster_for(kind, together=Case.separation in pair))


@pytest.mark.default_cases("raid1x2-attached")
@pytest.mark.parametrize("use", ["attached", "detached"])
@pytest.mark.parametrize("name", [name for name in KINDS if name != "linear"])
def test_all_disks_are_replaced_at_once(name: str, use: str) -> None:
    kind = KINDS[name]

    async def body(cluster: SimCluster) -> None:
        await written(cluster, kind.request(32 * MIB), "n1")
        if use == "detached":
            await cluster.detach()
        old = list(cluster.state().disks.values())
        await asyncio.gather(*(add_disk(cluster, disk.node) for disk in old))
        with redundancy_kept():
            for disk in old:
                await cluster.ask(requests.RetireDisk(disk=disk_name(disk)))
            await comes_to_rest(cluster, old, "n1")
        assert len(cluster.state().disks) == kind.legs

    simulate(body, lambda: converged(1, kind.legs, disks=1, hardware=PLAIN_HARDWARE))


@pytest.mark.parametrize("stuck", [0, 1])
@simulated(lambda: converged(1, 2, disks=1, hardware=PLAIN_HARDWARE))
async def test_leg_that_cannot_move_does_not_hold_up_another(
    cluster: SimCluster, stuck: int
) -> None:
    await written(cluster, KINDS["raid1x2"].request(), "n1")
    disks = disks_in_use(cluster)
    await add_disk(cluster, disks[1 - stuck].node)
    with redundancy_kept():
        job = await cluster.start_job(requests.RetireDisk(disk=disks[stuck].id))
        other = disks[1 - stuck].id
        await cluster.ask(requests.RetireDisk(disk=other))
        await cluster.until("it is retired", 60, lambda: other not in cluster.state().disks)
    (shown,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
    assert "continue to use it" in shown.message


@simulated(lambda: converged(1, 2, disks=1, hardware=PLAIN_HARDWARE, policy=POLICY))
async def test_copies_stay_on_different_hosts_when_another_disk_is_retired_instead(
    cluster: SimCluster,
) -> None:
    await written(cluster, KINDS["raid1x2"].request(), "n1")
    old = disks_in_use(cluster)
    await asyncio.gather(*(add_disk(cluster, disk.node) for disk in old))
    with redundancy_kept():
        job = await cluster.start_job(requests.RetireDisk(disk=old[0].id))
        await cluster.until("a leg is being copied", 10, lambda: is_copying(cluster))
        await cluster.ask(requests.RetireDisk(disk=old[1].id))
        await cluster.ask(requests.CancelJob(job=job.id))
        await cluster.until("the leg has moved", 60, lambda: is_done(cluster, old[1:]))
