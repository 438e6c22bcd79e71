"""Derives the manager's metrics: the cluster, its nodes, disks, volumes and jobs.

They are generated in steps. The manager may handle requests between steps, so that a large cluster
does not block it. Each step reads the current state.
"""

import heapq
from collections import Counter
from collections.abc import Callable, Generator, Sequence
from typing import Final

from vastskyd.manager.derived import service_metrics
from vastskyd.manager.derived.fault_tolerance import tolerated_failures
from vastskyd.manager.derived.health import (
    UNREACHABLE,
    Health,
    disk_state,
    lacks_rebuild_space,
    volume_health,
)
from vastskyd.manager.derived.job_progress import with_progress
from vastskyd.manager.derived.problems import find_problems, volume_problems
from vastskyd.manager.derived.space import Spaces, space_of, total
from vastskyd.manager.derived.versions import version_of
from vastskyd.manager.rules.legs.bad_sectors import lost_bytes
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.pools import missing_space, pool_report
from vastskyd.manager.state.space.geometry import full_copies
from vastskyd.model.api.problems import DATABASE_PROBLEM
from vastskyd.model.cluster.disks import Disk, DiskState
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.records import Volume
from vastskyd.model.ids import JobId, VolumeId
from vastskyd.model.metrics import (
    PROBLEMS,
    SERIES_MAX,
    Family,
    Metric,
    Steps,
    single,
)

_VOLUME: Final = ("volume", "volume_id")
_DISK: Final = ("node", "disk", "disk_id")
_JOB: Final = ("job_id", "kind", "about")

CLUSTER = Metric(
    "vastsky_cluster_info", "The cluster's id and name; always 1", ("cluster_id", "cluster_name")
)
CAPACITY = Metric("vastsky_cluster_capacity_bytes", "The raw capacity of all disks in service")
FREE = Metric("vastsky_cluster_free_bytes", "The raw space that can be allocated now")
USED = Metric("vastsky_cluster_used_bytes", "The raw space that is allocated to volumes")
FREE_UNREACHABLE = Metric(
    "vastsky_cluster_free_unreachable_bytes", "The free space on unreachable nodes"
)
FREE_UNSCHEDULABLE = Metric(
    "vastsky_cluster_free_unschedulable_bytes",
    "The free space on nodes in maintenance, and on failing or draining disks",
)
CA_EXPIRY = Metric(
    "vastsky_cluster_ca_expiry_timestamp_seconds", "When the cluster's CA certificate expires"
)
NODE = Metric(
    "vastsky_node_info", "A node's rack and release; always 1", ("node", "rack", "version")
)
NODE_UP = Metric("vastsky_node_up", "Whether the manager reaches the node", ("node",))
NODE_MAINTENANCE = Metric(
    "vastsky_node_maintenance", "Whether the node is in maintenance", ("node",)
)
NODE_EXPIRY = Metric(
    "vastsky_node_certificate_expiry_timestamp_seconds",
    "When the node's certificate expires",
    ("node",),
)
DISKS = Metric("vastsky_disks", "The number of enrolled disks by their state", ("state",))
DISK_STATE = Metric("vastsky_disk_state", "The disk's state; always 1", (*_DISK, "state"))
DISK_SLOW = Metric("vastsky_disk_slow", "Whether the disk's latency is too high", _DISK)
DISK_FLUSH = Metric(
    "vastsky_disk_flush_latency_seconds", "The time for a write and a flush, measured once", _DISK
)
VOLUMES = Metric("vastsky_volumes", "The number of volumes by their health", ("health",))
VOLUME_HEALTH = Metric(
    "vastsky_volume_health", "The volume's health; always 1", (*_VOLUME, "health")
)
VOLUME_SIZE = Metric("vastsky_volume_size_bytes", "The volume's size", _VOLUME)
VOLUME_LOST = Metric(
    "vastsky_volume_lost_bytes",
    "How much of the volume is unreadable on all copies, if any",
    _VOLUME,
)
VOLUME_COPIES = Metric(
    "vastsky_volume_copies",
    "How many copies the volume should have; with parity, how many give the same protection",
    _VOLUME,
)
VOLUME_TOLERANCE = Metric(
    "vastsky_volume_tolerated_failures",
    "How many more storage hosts may fail without loss of data",
    _VOLUME,
)
VOLUME_ATTACHED = Metric(
    "vastsky_volume_attached",
    "The node that the volume is attached to; always 1",
    (*_VOLUME, "node"),
)
VOLUME_NO_SPACE = Metric(
    "vastsky_volume_lacks_rebuild_room",
    "Whether a leg is missing that fits on no other disk",
    _VOLUME,
)
POOL_SIZE = Metric(
    "vastsky_volume_pool_size_bytes",
    "The data size of the thin pool of an attached volume",
    _VOLUME,
)
POOL_USED = Metric("vastsky_volume_pool_used_bytes", "The used space of the thin pool", _VOLUME)
POOL_NO_SPACE = Metric(
    "vastsky_volume_pool_lacks_room",
    "Whether the thin pool is nearly full and is not being extended",
    _VOLUME,
)
JOBS = Metric("vastsky_jobs_running", "The number of running jobs by their kind", ("kind",))
JOB_DONE = Metric("vastsky_job_done_bytes", "How much of a running job is done", _JOB)
JOB_SIZE = Metric("vastsky_job_size_bytes", "How much a running job has to do", _JOB)
WAITING = Metric(
    "vastsky_manager_waiting_volumes", "The number of volumes queued for reconciliation"
)
PASSES = Metric("vastsky_manager_passes_total", "Reconciliation passes that the manager has run")
PASS_TIME = Metric(
    "vastsky_manager_pass_seconds_total",
    "Time spent in reconciliation passes, during which requests wait",
)
COMMIT_TIME = Metric(
    "vastsky_manager_commit_seconds_total",
    "Time that the manager has waited for database commits",
)

METRICS = (
    PROBLEMS, PASSES, PASS_TIME, COMMIT_TIME,
    CLUSTER, CAPACITY, USED, FREE, FREE_UNREACHABLE, FREE_UNSCHEDULABLE, CA_EXPIRY, NODE, NODE_UP,
    NODE_MAINTENANCE, NODE_EXPIRY, DISKS, DISK_STATE, DISK_SLOW, DISK_FLUSH,
    VOLUMES, VOLUME_HEALTH, VOLUME_SIZE, VOLUME_COPIES, VOLUME_TOLERANCE, VOLUME_ATTACHED,
    VOLUME_NO_SPACE, POOL_SIZE, POOL_USED, POOL_NO_SPACE, JOBS, JOB_DONE, JOB_SIZE, WAITING,
    VOLUME_LOST, *service_metrics.METRICS,
)  # fmt: skip

# Redundant volumes are included because their thin pools may be nearly full.
_WORST_FIRST: Final = (
    Health.UNAVAILABLE, Health.STALLED, Health.UNKNOWN, Health.DEGRADED, Health.REBUILDING,
    Health.REDUNDANT,
)  # fmt: skip

Look = Callable[[], PlanningContext]
"""Returns the manager's current state."""
_Problems = Counter[tuple[str, str]]


def manager_metrics(
    look: Look, passes: int, passes_s: float, commits_s: float, *, is_writable: bool
) -> Steps:
    yield single(PASSES, passes)
    yield single(PASS_TIME, passes_s)
    yield single(COMMIT_TIME, commits_s)
    if look().records.cluster:
        yield from cluster_metrics(look, is_writable=is_writable)


def cluster_metrics(look: Look, *, is_writable: bool = True) -> Steps:
    context = look()
    cluster = context.records.the_cluster()
    yield Family(CLUSTER, (((cluster.id, cluster.name), 1),))
    if cluster.ca.ends_s:
        yield single(CA_EXPIRY, cluster.ca.ends_s)
    yield single(WAITING, len(context.pending.waiting) + len(context.pending.unreported))
    yield from _nodes(look())
    spaces = yield from _space(look)
    yield from _disks(look)
    problems = _Problems(() if is_writable else (DATABASE_PROBLEM,))
    yield from _volumes(look, problems)
    problems.update((each.kind, each.severity.value) for each in find_problems(look(), {}, spaces))
    yield Family(PROBLEMS, problems.items())
    yield from _jobs(look)
    yield from service_metrics.service_metrics(look)
    for extension in context.extensions:
        for collect in extension.metrics:
            yield from collect(look)


def _nodes(context: PlanningContext) -> Steps:
    nodes = context.records.nodes.values()
    yield Family(NODE, (((node.id, node.rack, version_of(context, node.id)), 1) for node in nodes))
    yield Family(NODE_UP, (((node.id,), context.node_status[node.id].online) for node in nodes))
    planned = (((node.id,), node.maintenance is not None) for node in nodes)
    yield Family(NODE_MAINTENANCE, planned)
    expiries = (((node.id,), node.certified_until_s) for node in nodes if node.certified_until_s)
    yield Family(NODE_EXPIRY, expiries)


# --- disks -------------------------------------------------------------------------------


def _space(look: Look) -> Generator[Family | None, bool | None, Spaces]:
    context, spaces = look(), {}
    for node in tuple(context.records.nodes):
        if node in context.records.nodes:
            spaces[node] = space_of(context, node)
        if (yield None):
            context = look()
    space = total(spaces)
    yield single(CAPACITY, space.capacity_bytes)
    yield single(USED, space.used_bytes)
    yield single(FREE, space.free_bytes)
    yield single(FREE_UNREACHABLE, space.free_unreachable_bytes)
    yield single(FREE_UNSCHEDULABLE, space.free_unschedulable_bytes)
    return spaces


def _disks(look: Look) -> Steps:
    states = Counter({state.value: 0 for state in DiskState} | {UNREACHABLE: 0})
    unhealthy, healthy = list[Disk](), list[Disk]()
    context = look()
    for disk in tuple(context.records.disks.values()):
        state = disk_state(context, disk)
        states[state] += 1
        is_healthy = state == DiskState.ONLINE and not disk.slow
        some = healthy if is_healthy else unhealthy
        if len(some) < SERIES_MAX:
            some.append(disk)
        if (yield None):
            context = look()
    yield Family(DISKS, (((state,), number) for state, number in states.items()))
    shown = (*unhealthy, *healthy)[:SERIES_MAX]
    yield Family(DISK_STATE, (((*_disk_ids(each), disk_state(context, each)), 1) for each in shown))
    yield Family(DISK_SLOW, ((_disk_ids(each), each.slow) for each in shown))
    timed = (each for each in shown if each.flush.latency_us)
    yield Family(DISK_FLUSH, ((_disk_ids(each), each.flush.latency_us / 1e6) for each in timed))


def _disk_ids(disk: Disk) -> tuple[str, str, str]:
    return disk.node, disk.path, disk.id


# --- volumes -----------------------------------------------------------------------------


_Found = dict[Health, list[VolumeId]]


def _volumes(look: Look, problems: _Problems) -> Steps:
    found = yield from _assessed(look, problems)
    context = look()
    unwell = {health: len(some) for health, some in found.items() if health is not Health.REDUNDANT}
    unwell[Health.UNKNOWN] += context.pending.omitted_count
    redundant = max(0, len(context.records.volumes) - sum(unwell.values()))
    counts = {Health.REDUNDANT: redundant} | unwell
    shown = _shown(context, found)
    yield Family(VOLUMES, (((health.value,), number) for health, number in counts.items()))
    yield Family(VOLUME_HEALTH, (((*_ids(volume), health), 1) for volume, health in shown))
    yield Family(VOLUME_SIZE, ((_ids(volume), volume.usable_bytes) for volume, _ in shown))
    yield Family(VOLUME_LOST, ((_ids(v), lost_bytes(v)) for v, _ in shown if v.lost_ranges))
    copies = ((_ids(each), full_copies(each.layout, each.copies)) for each, _ in shown)
    yield Family(VOLUME_COPIES, copies)
    attached = (
        ((*_ids(volume), on.head), 1) for volume, _ in shown if (on := volume.user_attachment())
    )
    yield Family(VOLUME_ATTACHED, attached)
    yield from _pools(look(), [volume for volume, _ in shown])
    yield from _lacking_space(look, shown)
    yield from _tolerances(look, [volume for volume, _ in shown])


def _assessed(look: Look, problems: _Problems) -> Generator[None, bool | None, _Found]:
    """Returns the volumes that may be unhealthy, grouped by health, and counts their problems."""
    context = look()
    found: _Found = {health: [] for health in Health}
    for volume_id in [volume.id for volume in context.volumes_to_show()]:
        volume = context.records.volumes.get(volume_id)
        if volume is not None:
            health, why = volume_health(context, volume)
            found[health].append(volume_id)
            for each in volume_problems(context, volume, health, why):
                problems[each.kind, each.severity.value] += 1
        if (yield None):
            context = look()
    return found


def _shown(context: PlanningContext, found: _Found) -> list[tuple[Volume, Health]]:
    """Returns the volumes that get series of their own, with their health."""
    health_of = _chosen(found)
    _add_healthy(context, health_of, {each for some in found.values() for each in some})
    volumes = ((context.records.volumes.get(each), health) for each, health in health_of.items())
    return [(volume, health) for volume, health in volumes if volume is not None]


def _chosen(found: _Found) -> dict[VolumeId, Health]:
    """Chooses up to SERIES_MAX volumes, the worst first. The choice is stable between scrapes."""
    chosen: dict[VolumeId, Health] = {}
    for health in _WORST_FIRST:
        some = heapq.nsmallest(SERIES_MAX - len(chosen), found[health])
        chosen |= dict.fromkeys(some, health)
    return chosen


def _add_healthy(
    context: PlanningContext, chosen: dict[VolumeId, Health], assessed: set[VolumeId]
) -> None:
    """Fills the remaining series with healthy volumes, in name order."""
    for name in context.records.indexes.names():
        if len(chosen) >= SERIES_MAX:
            return
        volume = context.records.indexes.named[name]
        if volume not in assessed:
            chosen[volume] = Health.REDUNDANT


def _ids(volume: Volume) -> tuple[str, str]:
    return volume.name, volume.id


def _pools(context: PlanningContext, volumes: Sequence[Volume]) -> Steps:
    found = [
        (volume, report)
        for volume in volumes
        if volume.pool is not None and (report := pool_report(context, volume)) is not None
    ]
    yield Family(POOL_SIZE, ((_ids(volume), report.size_bytes) for volume, report in found))
    yield Family(POOL_USED, ((_ids(volume), report.used_bytes) for volume, report in found))
    lacking = (
        (_ids(volume), not volume.growing and missing_space(volume, report) is not None)
        for volume, report in found
    )
    yield Family(POOL_NO_SPACE, lacking)


def _lacking_space(look: Look, shown: Sequence[tuple[Volume, Health]]) -> Steps:
    context = look()
    lacking = set()
    for volume, health in shown:
        if health is not Health.REDUNDANT and any(
            lacks_rebuild_space(context, volume, segment) for segment in volume.active_segments()
        ):
            lacking.add(volume.id)
        if (yield None):
            context = look()
    yield Family(VOLUME_NO_SPACE, ((_ids(volume), volume.id in lacking) for volume, _ in shown))


def _tolerances(look: Look, volumes: Sequence[Volume]) -> Steps:
    context, found = look(), []
    for shown in volumes:
        if (volume := context.records.volumes.get(shown.id)) is not None:
            found.append((_ids(volume), tolerated_failures(context, volume)))
        if (yield None):
            context = look()
    yield Family(VOLUME_TOLERANCE, found)


# --- jobs --------------------------------------------------------------------------------


def _jobs(look: Look) -> Steps:
    context = look()
    running = [job for job in context.records.jobs.values() if job.state is JobState.RUNNING]
    kinds = Counter(dict.fromkeys(JobKind, 0))
    kinds.update(job.kind for job in running)
    yield Family(JOBS, (((kind.value,), number) for kind, number in kinds.items()))
    context = look()
    sized = [job.id for job in running if job.total_bytes]
    jobs = []
    for job_id in sized[:SERIES_MAX]:
        job = context.records.jobs.get(JobId(job_id))
        if job is not None:
            jobs.append(with_progress(context, job))
        if (yield None):
            context = look()
    yield Family(JOB_DONE, ((_job_ids(job), job.done_bytes) for job in jobs))
    yield Family(JOB_SIZE, ((_job_ids(job), job.total_bytes) for job in jobs))


def _job_ids(job: Job) -> tuple[str, str, str]:
    return job.id, job.kind.value, job.about
