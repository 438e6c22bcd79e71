"""Changes and checks the settings of volumes. Changes that move data are jobs instead."""

from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

import msgspec

from vastskyd.manager.commands.caches import check_cache
from vastskyd.manager.commands.keys import check_key
from vastskyd.manager.commands.nodes import HEAD_ROLE_HINT
from vastskyd.manager.commands.placement import check_local_copy, check_volume_class
from vastskyd.manager.commands.service_checks import check_service_head
from vastskyd.manager.commands.transports import check_initiators, check_volume_transport
from vastskyd.manager.commands.uses import check_not_shared_and_served
from vastskyd.manager.rules.attachment.homes import has_home
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.luns import export_of, is_export, number_of, serial_of
from vastskyd.manager.state.groups.members import followers_of
from vastskyd.manager.state.services import check_no_initiators, check_not_paused
from vastskyd.manager.state.space.sector_sizes import differing_disks, sector_bytes
from vastskyd.manager.state.support import check_heads, check_support
from vastskyd.manager.state.volumes import check_detached, check_device_name_free, check_name_free
from vastskyd.model.api import requests
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.labels import changed_labels
from vastskyd.model.cluster.luns import check_lun_number, check_serial
from vastskyd.model.cluster.records import Role, Volume
from vastskyd.model.cluster.serving import ServiceKind
from vastskyd.model.cluster.volume_settings import values_of
from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.ids import ANY_HEAD, NodeId, volume_name
from vastskyd.model.record import Record
from vastskyd.model.units import SECTOR_BYTES


def check_volume(context: PlanningContext, volume: Volume, changed: Collection[str]) -> None:
    """Raises a VastskyError unless the volume can have the values of its `changed` fields.

    Other fields are not checked, so that a setting which cannot take effect blocks no unrelated
    request. Turning a setting off needs no check.
    """
    for name, check in _CHECKS.items():
        if name in changed and getattr(volume, name):
            check(context, volume)
    check_support(context, volume)


def change_volume(context: PlanningContext, volume: Volume, **values: Any) -> None:
    changed = msgspec.structs.replace(volume, **values)
    check_volume(context, changed, values)
    context.records.put(changed)


def _set(context: PlanningContext, name: str, event: str, what: str, **values: Any) -> None:
    """Changes the volume and writes the event, unless it has these values already."""
    if values_of(volume := context.records.volume(name), values) != values:
        if values.keys() & {"for_guest", "shared"}:
            check_detached(volume)
        change_volume(context, volume, **values)
        context.event(Severity.INFO, event, volume.id, f"volume {volume.name}{what}")


def rename_volume(context: PlanningContext, request: requests.RenameVolume) -> None:
    """Renames the volume. Its head then renames the device."""
    volume, name = context.records.volume(request.volume), volume_name(request.name)
    if name == volume.name:
        return
    check_name_free(context, name)
    if volume.serving is not None and volume.serving.units and not volume.serving.path:
        raise ConflictError(
            f"{', '.join(volume.serving.units)} expects volume {volume.name} at"
            f" {volume.serving.mount_point(volume.name)}",
            hint=f"remove its units: `vastskyctl share set {volume.name} --no-units`"
            if volume.serving.share
            else f"remove its units: `vastskyctl volume serve {volume.name} --mount --no-units`",
        )
    if volume.serving is not None and volume.serving.mount and not volume.serving.path:
        check_not_paused(context, volume)  # its mount point changes
    check_device_name_free(context, volume, name)
    change_volume(context, volume, name=name)
    message = f"volume {volume.name} is now named {name}"
    context.event(Severity.INFO, "volume-renamed", volume.id, message)


def set_standby(context: PlanningContext, request: requests.SetStandby) -> None:
    volume = context.records.volume(request.volume)
    for each in (volume, *followers_of(context.records, volume)):
        change_volume(context, each, standby=request.heads, lost_standby=False)
    message = f"volume {volume.name}: standby heads: {', '.join(request.heads) or 'none'}"
    context.event(Severity.INFO, "standby-set", volume.id, message)


def set_labels(context: PlanningContext, request: requests.SetLabels) -> None:
    volume = context.records.volume(request.volume)
    labels = changed_labels(volume.labels, request.add, request.remove)
    _set(context, volume.id, "labels-set", f": labels: {' '.join(labels) or 'none'}", labels=labels)


def set_for_guest(context: PlanningContext, request: requests.SetForGuest) -> None:
    what = " is now a guest disk" if request.for_guest else " is no longer a guest disk"
    probed = {} if request.for_guest else {"exported": False}
    _set(context, request.volume, "for-guest-set", what, for_guest=request.for_guest, **probed)


def set_shared(context: PlanningContext, request: requests.SetShared) -> None:
    what = " is shared" if request.shared else " is no longer shared"
    _set(context, request.volume, "shared-set", what, shared=request.shared)


def set_protected(context: PlanningContext, request: requests.SetProtected) -> None:
    if request.protected:
        _restrict_mkfs(context, context.records.volume(request.volume))
    what = " is protected" if request.protected else " is no longer protected"
    _set(context, request.volume, "protection-set", what, protected=request.protected)


def set_failback(context: PlanningContext, request: requests.SetFailback) -> None:
    volume = context.records.volume(request.volume)
    if request.failback and not has_home(context, volume):
        context.warnings.append(f"volume {volume.name} fails back only once it is served")
    what = f": failback is {'on' if request.failback else 'off'}"
    _set(context, volume.id, "failback-set", what, failback=request.failback)


def set_lun(context: PlanningContext, request: requests.SetLun) -> None:
    volume = context.records.volume(request.volume)
    export = export_of(context.records, volume)
    # A value that it has by default is no change, so that a saved configuration can be repeated.
    number = number_of(volume) if is_export(volume) else volume.lun
    values: dict[str, Any] = {} if request.lun in (None, number) else {"lun": request.lun}
    values |= {} if request.serial in ("", serial_of(volume)) else {"serial": request.serial}
    if values and export:
        check_no_initiators(context, export, "log them out first")
    what = ", ".join(f"{name} {value}" for name, value in values.items())
    _set(context, volume.id, "lun-set", f": {what}", **values)


def _restrict_mkfs(context: PlanningContext, volume: Volume) -> None:
    """Keeps a `mkfs` that waits for the next attach from overwriting data."""
    serving = volume.serving
    if serving is None or serving.kind is not ServiceKind.MOUNT or serving.mount is None:
        return
    if serving.mount.create and volume.epoch and not (volume.protected or volume.user_attachment()):
        mount = msgspec.structs.replace(serving.mount, if_blank=True)
        context.records.update(volume, serving=msgspec.structs.replace(serving, mount=mount))


def set_local_copy(context: PlanningContext, request: requests.SetLocalCopy) -> None:
    volume = context.records.volume(request.volume)
    if volume.local_copy != request.local_copy:
        change_volume(context, volume, local_copy=request.local_copy, home=None)
        what = "keeps a copy" if request.local_copy else "no longer keeps a copy"
        message = f"volume {volume.name} {what} on its head"
        context.event(Severity.INFO, "local-copy-set", volume.id, message)


def set_volume_cache(context: PlanningContext, request: requests.SetVolumeCache) -> None:
    """Sets the volume's cache mode. Its head then reconnects the legs."""
    what = f": its cache mode is {request.cache} from now on"
    _set(context, request.volume, "cache-set", what, cache=request.cache)


def set_volume_transport(context: PlanningContext, request: requests.SetVolumeTransport) -> None:
    """Sets the volume's transport. A rule then switches its legs, one at a time."""
    what = f": its legs use {request.transport} from now on"
    _set(context, request.volume, "transport-set", what, transport=request.transport)


def set_volume(
    context: PlanningContext,
    request: requests.SetVolume,
    run: Callable[[requests.ChangeRequest], Record],
) -> Job:
    """Executes the parts of the request with `run`. A refusal discards the whole transaction."""
    before, parts = context.records.volume(request.volume), request.parts()
    if "class" in parts and "copies" in parts:
        raise InvalidError("a change of class cannot be combined with one of copies or layout")
    if (request.legs or request.auto_legs) and not request.layout:
        raise InvalidError("legs and auto_legs require layout")
    if request.snapshot_keep and request.snapshot_every_s is None:
        raise InvalidError("snapshot_keep requires snapshot_every_s")
    check_no_standby(request)
    if request.standby not in (None, before.standby):  # the former heads must not limit the others
        for each in (before, *followers_of(context.records, before)):
            context.records.update(each, standby=())
    answers = [run(msgspec.structs.replace(p, dry_run=request.dry_run)) for p in parts.values()]
    after = context.records.volumes[before.id]
    if any(getattr(after, n) != getattr(before, n) for n in ("layout", "copies", "transport")):
        # Setters do not check a value that the volume had already.
        check_volume(context, after, [n for n in ("cache", "local_copy") if getattr(request, n)])
    job = next((each.job for each in answers if isinstance(each, requests.JobStarted)), None)
    return job or context.instant_job(JobKind.CHANGE, after.id, after.name, "settings stored")


def check_no_standby(request: requests.CreateVolume | requests.SetVolume) -> None:
    if request.follow and request.standby:
        raise InvalidError(
            "a follower has the standby heads of its main volume",
            hint="omit --standby, and set them for the main volume instead",
        )


def standby_heads(context: PlanningContext, heads: tuple[NodeId, ...]) -> tuple[NodeId, ...]:
    for name in heads:
        if name == ANY_HEAD and name not in context.records.nodes:
            continue
        if Role.HEAD not in context.records.node(name).roles:
            raise ConflictError(f"node {name} does not have the head role", hint=HEAD_ROLE_HINT)
    if len(set(heads)) != len(heads):
        raise InvalidError(
            f"a standby head is named twice: {', '.join(heads)}", hint="name each head once"
        )
    return heads


def _check_standby(context: PlanningContext, volume: Volume) -> None:
    check_on_heads(context, volume, standby_heads(context, volume.standby))


def check_on_heads(context: PlanningContext, volume: Volume, heads: tuple[NodeId, ...]) -> None:
    """Raises ConflictError if one of the heads is known to be unable to take the volume."""
    check_heads(context, volume, heads)
    check_key(context, volume, *heads)
    check_initiators(context, volume, *heads)
    for head in heads:
        if context.node_status[head].online:
            check_service_head(context, head, volume)


def check_guest_sectors(context: PlanningContext, volume: Volume) -> None:
    """Raises ConflictError unless the volume has 512-byte sectors on every head."""
    if sector_bytes(context, volume) != SECTOR_BYTES or differing_disks(context, volume):
        raise ConflictError(
            f"volume {volume.name} is stored on disks with large sectors, and a guest disk needs"
            f" sectors of {SECTOR_BYTES} bytes",
            hint="create a volume with --for-guest, and copy the data to it",
        )


_CHECKS: Final[Mapping[str, Callable[[PlanningContext, Volume], None]]] = {
    "transport": check_volume_transport,
    "standby": _check_standby,
    "disk_class": check_volume_class,
    "local_copy": check_local_copy,
    "shared": lambda _, volume: check_not_shared_and_served(volume),
    "cache": check_cache,
    "for_guest": check_guest_sectors,
    "lun": lambda _, volume: check_lun_number(number_of(volume)),
    "serial": lambda _, volume: check_serial(volume.serial),
}

SETTERS: Final[Mapping[type[Record], Callable[[PlanningContext, Any], None]]] = {
    requests.SetShared: set_shared,
    requests.SetProtected: set_protected,
    requests.SetStandby: set_standby,
    requests.SetFailback: set_failback,
    requests.SetLun: set_lun,
    requests.RenameVolume: rename_volume,
    requests.SetLabels: set_labels,
    requests.SetForGuest: set_for_guest,
    requests.SetVolumeCache: set_volume_cache,
    requests.SetVolumeTransport: set_volume_transport,
    requests.SetLocalCopy: set_local_copy,
}
