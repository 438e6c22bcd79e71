"""Adds disks to simulated clusters, and checks what the moves of legs may never do."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from tests.sim.cluster import SimCluster
from vastskyd.manager.service import Manager
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.records import Segment
from vastskyd.model.ids import NodeId
from vastskyd.simulator.kernel.disks import FakeMedia


async def add_disk(cluster: SimCluster, host: str, *, rotational: bool = False) -> str:
    """Enrols another disk like the host's first, and returns its name."""
    machine = cluster.world.hosts[host]
    first = machine.media[0]
    number = 1 + max(int(each.serial.rpartition("-")[2]) for each in machine.media)
    media = FakeMedia(
        f"{host}-{number}",
        first.size_bytes,
        zero_bytes_s=first.zero_bytes_s,
        cache=first.cache and type(first.cache)(),
        rotational=rotational,
    )
    machine.insert(media)
    path = f"/dev/disk/by-id/{media.serial}"
    await cluster._enrol(requests.EnrolDisk(node=NodeId(host), path=path))
    return f"{host}:{path}"


async def plan(cluster: SimCluster) -> views.RebalancePlan:
    answer: views.RebalancePlan = await cluster.ask(requests.PlanRebalance())
    return answer


def legs_by_disk(cluster: SimCluster) -> Counter[str]:
    """Counts the legs on each disk, by its serial number."""
    state = cluster.state()
    return Counter(state.disk_of(leg.extent).serial for _, _, leg in state.legs())


def classes_of(cluster: SimCluster, name: str = "v") -> set[str]:
    state = cluster.state()
    legs = (leg for segment in state.volume(name).stored_segments() for leg in segment.all_legs())
    return {state.disk_of(leg.extent).disk_class for leg in legs}


def all_extents(cluster: SimCluster) -> set[str]:
    return {leg.extent for _, _, leg in cluster.state().legs()}


def _hosts(state: ClusterState, segment: Segment) -> int:
    return len({disk.node for disk in map(state.disk_of, segment.in_sync()) if disk})


@contextmanager
def redundancy_kept() -> Iterator[None]:
    """Fails if a commit leaves a segment with too few legs in sync, or with them on fewer hosts.
    Only for runs without faults."""
    commit, found = Manager._commit, []

    async def checked(manager: Manager, context: PlanningContext) -> None:
        old, new = manager.records, context.records
        for volume in new.volumes.values() if new.changed else ():
            earlier = old.volumes.get(volume.id)
            before = {} if earlier is None else {s.index: s for s in earlier.segments}
            for segment in (each for each in volume.segments if each.index in before):
                copies = volume.copies_of(segment)
                hosts = min(copies, _hosts(old, before[segment.index]))
                if len(segment.in_sync()) < copies or _hosts(new, segment) < hosts:
                    found.append(f"{volume.name}: {before[segment.index]} became {segment}")
        await commit(manager, context)

    Manager._commit = checked  # type: ignore[method-assign]
    try:
        yield
    finally:
        Manager._commit = commit  # type: ignore[method-assign]
    assert not found, found[0]
