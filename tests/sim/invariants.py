"""Checks seven invariants of a simulated cluster against the state of its simulated hardware.

1. Writes proceed whenever they have a head, a quorum, free space and, if they need one, a manager.
2. No rebuild starts without a fault.
3. A block never changes between two reads without a write.
4. A snapshot holds the data of its stated time.
5. A host that is declared safe to switch off is.
6. With parity, a block that nobody wrote to never changes, whichever legs are lost next.
7. With parity, no write stays suspended while vastskyd is down.

`Invariants(cluster)` installs all of them. Violations are added to `world.failures`. Power cuts are
noticed automatically; for 2 to 4, any other fault has to be declared with `Faults.during`.
"""

import asyncio
import contextlib
import math
from collections.abc import Iterator
from dataclasses import dataclass

from tests.sim.cluster import Grain, Read, SimCluster
from tests.sim.necessities import has_erratic_parity_leg, managers, missing_for, needed_legs
from tests.sim.parity_invariants import watch_parity
from tests.sim.snapshots import Contents
from tools.cluster.pauses import LIMIT_S, Outage, divide
from vastskyd.manager.state.cluster_state import ClusterState, read
from vastskyd.manager.state.leg_status import required_segments
from vastskyd.model.ages import reversions
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.records import LegState, Segment, Volume
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.simulator.loop import EPOCH_S

ANYWHERE = ""
LOOK_EVERY_S = 5.0
WAITING_LOOK_EVERY_S = 1.0
# How long after its end a fault may still cost a leg.
AFTERMATH_S = 60.0
# How long the cluster may take to notice that a host is off.
NOTICED_S = 15.0
# A snapshot's time passes through a report and a commit, which may be slow.
SNAPSHOT_TIME_ERROR_S = 5.0

_CHECKED = ("disks", "generation", "jobs", "volumes")
_COMPLETE = (LegState.IN_SYNC, LegState.JOINING)


@dataclass
class _Fault:
    host: str
    began_s: float
    ended_s: float = math.inf


class Faults:
    """Knows when hosts had faults. A fault `ANYWHERE` may affect everything."""

    def __init__(self, cluster: SimCluster) -> None:
        self._world = cluster.world
        self._declared: list[_Fault] = []

    @contextlib.contextmanager
    def during(self, host: str = ANYWHERE) -> Iterator[None]:
        fault, loop = _Fault(host, self._world.now_s()), asyncio.get_running_loop()
        self._declared.append(fault)
        try:
            yield
        finally:
            fault.ended_s = loop.time()

    def unknown_since(self, since_s: float, until_s: float = math.inf) -> bool:
        """Returns whether there was a fault whose effects the invariants do not model."""
        return any(
            fault.host == ANYWHERE and fault.ended_s >= since_s and fault.began_s <= until_s
            for fault in self._declared
        )

    def hosts_since(self, since_s: float) -> set[str]:
        """Returns the hosts that had a fault at any moment since then."""
        world = self._world
        if self.unknown_since(since_s):
            return set(world.hosts)
        return {fault.host for fault in self._declared if fault.ended_s >= since_s} | {
            name
            for name, host in world.hosts.items()
            if not host.powered
            or world.restored_s.get(name, -math.inf) >= since_s
            or any(media.failed for media in host.media)
        }


class _Invariant:
    def __init__(self, cluster: SimCluster, faults: Faults) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self._faults = faults

    def _violated(self, text: str) -> None:
        self._world.failures.append(
            f"{type(self).__name__}, at {self._world.now_s():.1f} s: {text}"
        )


class WritesProceed(_Invariant):
    """A write completes within LIMIT_S, not counting the time in which it lacks a head, a quorum,
    free space or a needed manager. This also holds during faults."""

    async def run(self) -> None:
        outages: dict[int, list[Outage]] = {}
        ignored: set[int] = set()
        looked_s = 0.0
        while True:
            await asyncio.sleep(WAITING_LOOK_EVERY_S if outages else LOOK_EVERY_S)
            now_s, pending = self._world.now_s(), self._cluster.checker.pending
            outages = {
                tag: outages.get(tag, [])
                for tag, write in pending.items()
                if now_s - write.began_s > 1.0 and tag not in ignored
            }
            for tag, known in outages.items():
                write = pending[tag]
                if has_erratic_parity_leg(self._cluster, write):
                    ignored.add(tag)
                elif missing := missing_for(self._cluster, write):
                    _extend(known, Outage(missing, looked_s, now_s))
                elif (parts := divide(write.began_s, now_s, known)).own_s > LIMIT_S:
                    self._violated(f"a write to {write.volume} on {write.head} has waited {parts}")
                    ignored.add(tag)
            looked_s = now_s


def _extend(outages: list[Outage], new: Outage) -> None:
    if outages and (outages[-1].missing, outages[-1].ended_s) == (new.missing, new.began_s):
        new = new._replace(began_s=outages.pop().began_s)
    outages.append(new)


class NoRebuildWithoutFault(_Invariant):
    """A leg leaves the in-sync set only after a fault of its host or of a head that had the volume.
    New segments start with all copies, and unmarked legs stay, except in faults or maintenance."""

    def __init__(self, cluster: SimCluster, faults: Faults) -> None:
        super().__init__(cluster, faults)
        self._volumes = dict(cluster.state().volumes)
        self._heads: dict[VolumeId, dict[str, float]] = {}
        # Segments that were placed in a fault or maintenance, which may end before they are ready.
        self._excused: set[tuple[VolumeId, int]] = set()

    def committed(self, volume: Volume) -> None:
        before, self._volumes[volume.id] = self._volumes.get(volume.id), volume
        if before is None:
            return
        now_s = self._world.now_s()
        heads = self._heads.setdefault(volume.id, {})
        heads |= {each.attachment.head: now_s for each in (before, volume) if each.attachment}
        faulty = self._faults.hosts_since(now_s - AFTERMATH_S)
        if volume.growing and not self._is_calm(faulty):
            self._excused |= {(volume.id, segment.index) for segment in volume.growing}
        if before.unclean or any(
            heads.get(host, -math.inf) > now_s - AFTERMATH_S for host in faulty
        ):
            return
        known = {segment.index: segment for segment in (*before.segments, *before.journals)}
        for segment in volume.active_segments():
            if segment.index in known:
                self._compare(volume, known[segment.index], segment, faulty)
            elif (volume.id, segment.index) in self._excused:
                continue
            elif len(segment.in_sync()) < self._copies(volume, segment) and self._is_calm(faulty):
                self._violated(f"{volume.name}: new segment {segment.index} lacks copies")

    def check_ages(self, changed: ClusterState) -> None:
        """None of the faults sets a disk or the database back."""
        if any(reversions(disk.generation) for disk in changed.disks.values()):
            self._violated("a disk counts as reverted")
        if any(each.outdated_by for each in changed.generation.values()):
            self._violated("the database counts as rolled back")

    def _copies(self, volume: Volume, segment: Segment) -> int:
        """Returns how many legs a new segment needs, apart from copies that are being added."""
        if segment.parity or segment.copies:
            return volume.copies_of(segment)
        return min(volume.copies, len(volume.segments[0].in_sync()))

    def _compare(self, volume: Volume, before: Segment, after: Segment, faulty: set[str]) -> None:
        states = {leg.extent: leg.state for leg in before.legs}
        where = f"{volume.name}, segment {after.index}"
        has_surplus = len(after.legs) > volume.copies_of(after)
        is_unasked = has_surplus and not any(leg.moving_to for leg in after.legs)
        for leg in after.legs:
            if leg.state in _COMPLETE:
                continue
            if states.get(leg.extent) in _COMPLETE and not has_surplus:
                disk = self._cluster.state().disk_of(leg.extent)
                if disk is not None and disk.node not in faulty:
                    self._violated(f"{where}: the leg on {disk.node} is {leg.state}")
            elif leg.extent not in states and is_unasked and self._is_calm(faulty):
                self._violated(f"{where}: a leg is being moved")

    def _is_calm(self, faulty: set[str]) -> bool:
        state = self._cluster.state()
        return not (
            faulty
            or any(node.maintenance for node in state.nodes.values())
            or any(disk.state is not DiskState.ONLINE for disk in state.disks.values())
        )


class ReadsAreStable(_Invariant):
    """Two reads of a block return the same unless a write or a new fault came in between. This
    matters for blocks whose last write was never acknowledged: either content is right, but not
    first one and then the other."""

    def reread(self, grain: Grain, first: Read, second: Read) -> None:
        if first.value == second.value or self._faults.unknown_since(first.began_s):
            return
        if grain.writes and grain.writes[-1].ended_s >= first.began_s:
            return
        if all(cut_s < first.began_s for cut_s in self._world.cut_s.values()):
            self._violated(
                f"{second.volume}[{second.number}] read {first.value} on {first.head} at"
                f" {first.began_s:.2f} s, and now {second.value} on {second.head}"
            )


def possible_values(grain: Grain, from_s: float, to_s: float) -> set[int]:
    """Returns the values that the grain may have had at some moment of the period."""
    values = {0}
    for write in grain.writes:
        if write.acked and write.ended_s < from_s:
            values = {write.tag}
        elif write.began_s <= to_s:
            values.add(write.tag)
    return values


class SnapshotsHaveTheirTime(_Invariant):
    """A snapshot holds what its volume held at the time that is shown for it."""

    def checked(self, volume: str, name: str, known: Contents, values: dict[int, int]) -> None:
        pool = self._cluster.state_of(volume).pool
        assert pool is not None
        made_s = next(each.made_s for each in pool.snapshots if each.name == name) - EPOCH_S
        if self._faults.unknown_since(
            known.asked_s, known.ended_s
        ):  # clocks jump, and reports are late
            return
        period = (made_s - SNAPSHOT_TIME_ERROR_S, made_s + SNAPSHOT_TIME_ERROR_S)
        for number, value in values.items():
            possible = possible_values(self._cluster.checker.grain(volume, number), *period)
            if value not in possible:
                self._violated(
                    f"{volume}@{name}[{number}] is {value}, but at its stated time, {made_s:.1f} s,"
                    f" the volume had {sorted(possible)}"
                )
                return


class SwitchingOffIsSafe(_Invariant):
    """When a maintenance job succeeds, the other hosts have a majority of the managers and a copy
    of everything. The only manager and --force are exceptions, which the message has to state. A
    host that was to be emptied has no legs."""

    def __init__(self, cluster: SimCluster, faults: Faults) -> None:
        super().__init__(cluster, faults)
        self._judged = {j.id for j in cluster.state().jobs.values() if j.state is JobState.DONE}

    def committed(self, job: Job) -> None:
        if job.kind is not JobKind.MAINTAIN or job.state is not JobState.DONE:
            return
        if job.id in self._judged or "can be switched off" not in job.message:
            return
        self._judged.add(job.id)
        for danger in self._dangers(self._cluster.state(), job):
            self._violated(f"{job.message!r}, but {danger}")

    def _dangers(self, state: ClusterState, job: Job) -> Iterator[str]:
        host = NodeId(job.subject)
        plan = state.nodes[host].maintenance
        assert plan is not None
        gone = {host, *self._known_to_be_off()}
        left = [name for name in managers(state) if name not in gone]
        if host in managers(state) and 2 * len(left) <= len(managers(state)):
            is_accepted = plan.forced or len(managers(state)) == 1
            if not (is_accepted and "manager" in job.message):
                yield f"only {left} of the managers remain"
        for volume in state.volumes.values():
            for segment in required_segments(volume):
                nodes = {leg.extent: state.disk_of(leg.extent) for leg in segment.all_legs()}
                here = {e for e, disk in nodes.items() if disk is not None and disk.node == host}
                others = {d.node for e in segment.in_sync() if (d := nodes[e]) is not None} - gone
                if plan.empty and any(state.extents[e].disk in state.disks for e in here):
                    yield f"it still has a leg of {volume.name}"
                is_lost = len(others) < needed_legs(segment) and not here.isdisjoint(
                    segment.in_sync()
                )
                if is_lost and not (plan.forced and volume.name in job.message):
                    yield f"the other hosts lack segment {segment.index} of {volume.name}"

    def _known_to_be_off(self) -> set[str]:
        world = self._world
        return {
            name
            for name, cut_s in world.cut_s.items()
            if not world.hosts[name].powered and world.now_s() - cut_s >= NOTICED_S
        }


class Invariants:
    """Installs the checkers in a cluster whose hosts all exist."""

    def __init__(self, cluster: SimCluster) -> None:
        world, checker = cluster.world, cluster.checker
        self.faults = Faults(cluster)
        self._rebuilds = NoRebuildWithoutFault(cluster, self.faults)
        self._switching = SwitchingOffIsSafe(cluster, self.faults)
        world.spawn(WritesProceed(cluster, self.faults).run())
        world.spawn(watch_parity(cluster))
        checker.on_reread.append(ReadsAreStable(cluster, self.faults).reread)
        checker.snapshots.on_check.append(SnapshotsHaveTheirTime(cluster, self.faults).checked)
        for store in (*world.stores.values(), world.shared.records):
            store.observers.append(self._committed)

    def _committed(self, puts: tuple[tuple[str, str, bytes], ...]) -> None:
        changed = read(sorted(row for row in puts if row[0] in _CHECKED))
        self._rebuilds.check_ages(changed)
        for volume in changed.volumes.values():
            self._rebuilds.committed(volume)
        for job in changed.jobs.values():
            self._switching.committed(job)
