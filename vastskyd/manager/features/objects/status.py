"""Derives the state of an object store from what its heads report."""

from vastskyd.manager.features.objects.state import (
    Store,
    head_of,
    object_service,
    part_name,
    store_of,
    writable_locations,
)
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import leg_statuses, volume_status
from vastskyd.manager.state.services import is_stopped, mount_problem, service_report, service_state
from vastskyd.model.api.views import StoreState
from vastskyd.model.cluster.records import Volume, VolumeState
from vastskyd.model.cluster.serving import ServiceState
from vastskyd.model.state.reported_state import LegCondition, VolumeCondition
from vastskyd.model.state.service_report import ServiceReport


def current_report(context: PlanningContext, volume: Volume) -> ServiceReport | None:
    """Returns the head's report if it refers to the gateway's current settings."""
    report, wanted = service_report(context, volume), object_service(context.records, volume)
    if report is None or volume.serving is None or report.settings != volume.serving.digest():
        return None
    # Until its file system exists, a volume is only mounted.
    is_creating = volume.serving.mount is not None and volume.serving.mount.create
    digest = "" if wanted is None or is_creating else wanted.digest()
    return report if report.objects == digest else None


def is_configured(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the volume's gateway answers with its current settings."""
    if service_state(context, volume) is not ServiceState.SERVING:
        return False
    report = current_report(context, volume)
    return report is not None and report.configured


def _is_adopted(volume: Volume | None) -> bool:
    """Returns whether the volume came with its files."""
    mount = volume.serving.mount if volume and volume.serving else None
    return mount is not None and not (mount.create or mount.created)


def awaited_volumes(context: PlanningContext, store: Store) -> list[Volume]:
    """Returns the volumes whose gateways have yet to apply the store's settings, the index first.
    Stopped ones get the settings when they start. A new set counts only if writes need it."""
    settings = store.settings
    needs_sets = len(writable_locations(settings.sets)) < settings.locations

    def counts(volume: Volume) -> bool:
        own = store.set_on(volume.id)
        if own is None:
            return settings.new or not is_stopped(volume)
        is_new = own.joining and not _is_adopted(volume)
        return not own.deleting and (needs_sets if is_new else not is_stopped(volume))

    volumes = filter(counts, store.volumes(context.records))
    return [volume for volume in volumes if not is_configured(context, volume)]


def is_assembling(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the volume's head is reachable, but has no device for it yet."""
    status, report = volume_status(context, volume), service_report(context, volume)
    if status is None or report is None or report.mounted:
        return False
    return status.condition is VolumeCondition.ASSEMBLING


def unrevoked_volumes(context: PlanningContext, store: Store) -> list[Volume]:
    """Returns the volumes whose gateways may still grant former access, the index first. That
    includes those that were told to stop, until their heads have confirmed it."""
    lacks_index = is_stopped(store.index) and not store.settings.index_url

    def may_grant(volume: Volume) -> bool:
        mount = volume.serving and volume.serving.mount
        if volume.user_attachment() is None or not mount or mount.create:
            return False
        if volume.id != store.id and (store.settings.new or is_assembling(context, volume)):
            return False
        if lacks_index or object_service(context.records, volume) is None:
            return current_report(context, volume) is None  # it cannot become ready
        return not is_configured(context, volume)

    return list(filter(may_grant, store.volumes(context.records)))


def part_state(context: PlanningContext, volume: Volume) -> tuple[ServiceState, str]:
    """Returns the state of the volume's gateway, and why it does not answer."""
    if volume.state is VolumeState.CREATING:
        return ServiceState.STARTING, "its volume is being created"
    state, head = service_state(context, volume), head_of(volume)
    store, status = store_of(context.records, volume), volume_status(context, volume)
    own = None if store is None else store.set_on(volume.id)
    if own is not None and own.deleting:
        return ServiceState.STOPPED, "it is being deleted"
    if is_stopped(volume):
        being = "being " if head else ""
        return ServiceState.STOPPED, f"volume {volume.name} is {being}detached"
    if status is not None and status.message and is_assembling(context, volume):
        return ServiceState.STARTING, f"it is starting on {head}: {status.message}"
    # A head reports a stall only by withdrawing an address, and a set has none.
    legs = leg_statuses(context, volume).values() if own and state is ServiceState.SERVING else ()
    if any(leg.condition is LegCondition.HELD for leg in legs):
        state = ServiceState.STALLED
    if problem := mount_problem(context, volume):
        return ServiceState.FAILED, f"on {head}: {problem}"
    return state, {
        ServiceState.STARTING: f"it is starting on {head}",
        ServiceState.STOPPED: "the cluster is stopped",
        ServiceState.STALLED: f"its writes on {head} wait for a quorum",
        ServiceState.UNKNOWN: f"its head {head} is unreachable",
    }.get(state, "")


def store_state(context: PlanningContext, store: Store) -> tuple[StoreState, str]:
    """Returns the store's state, and why it is not serving."""
    settings = store.settings
    if settings.deleting or settings.releasing:
        return StoreState.DELETING, "it is being deleted"
    state, why = part_state(context, store.index)
    if state is not ServiceState.SERVING:
        states = {
            ServiceState.STARTING: StoreState.STARTING,
            ServiceState.STOPPED: StoreState.STOPPED,
        }
        return states.get(state, StoreState.FAILED), f"{part_name(store, store.index)}: {why}"
    starting: list[str] = []
    failed: list[str] = []
    lacks_files = False
    for each in settings.sets:
        volume = context.records.volumes.get(each.volume)
        state, why = MISSING if volume is None else part_state(context, volume)
        if state is ServiceState.SERVING or each.deleting:
            continue
        is_new = each.joining and state is ServiceState.STARTING
        (starting if is_new else failed).append(f"set {each.id}: {why}")
        lacks_files |= _is_adopted(volume)
    if failed:
        return StoreState.DEGRADED, "; ".join(failed)
    if len(writable_locations(settings.sets)) >= settings.locations and not lacks_files:
        return StoreState.SERVING, ""
    if any(each.joining for each in settings.sets):
        return StoreState.STARTING, "; ".join(starting) or "its sets are starting"
    return StoreState.DEGRADED, "too few sets accept new files"


MISSING = ServiceState.FAILED, "its volume was not found when the manager's database was rebuilt"
