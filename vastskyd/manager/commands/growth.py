"""Executes the requests to grow and rename volumes."""

import msgspec

from vastskyd.manager.state.clones import check_copied
from vastskyd.manager.state.context import PlanningContext, placement_policy
from vastskyd.manager.state.leg_status import volume_status
from vastskyd.manager.state.new_segments import (
    check_thin_size,
    extent_bytes,
    place_more,
    with_journals,
)
from vastskyd.manager.state.pools import (
    check_pool_created,
    check_pool_size,
    is_growing,
    is_thin,
    metadata_for,
    metadata_left_bytes,
)
from vastskyd.manager.state.shares import is_share
from vastskyd.model.api.requests import GrowVolume, RenameVolume
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.records import Severity, Volume, VolumeState
from vastskyd.model.cluster.serving import mount_point
from vastskyd.model.cluster.shares import share_name
from vastskyd.model.errors import ConflictError, ExistsError
from vastskyd.model.ids import volume_name
from vastskyd.model.state.reported_state import VolumeCondition
from vastskyd.model.units import align_up, format_unrounded


def grow_volume(context: PlanningContext, request: GrowVolume) -> Job:
    """Places the new segments and returns the job that ends when the volume's device has the new
    size (manager/rules/growth.py).
    """
    volume = context.records.volume(request.volume)
    _check(context, volume, request.size_bytes)
    size_bytes = align_up(request.size_bytes) + volume.header_bytes
    if is_thin(volume):
        policy = placement_policy(context, volume.copies, volume.layout, volume.key_id)
        check_thin_size(size_bytes, policy)
        to_bytes = size_bytes if volume.growing else 0  # these segments only extend its pool
        context.records.put(
            msgspec.structs.replace(volume, size_bytes=size_bytes, growing_to_bytes=to_bytes)
        )
        message = f"volume {volume.name} has {format_unrounded(align_up(request.size_bytes))} now"
        context.event(Severity.INFO, "volume-grown", volume.id, message)
        return context.start_job(JobKind.GROW, volume.id, volume.name)
    more_bytes = size_bytes - volume.size_bytes
    metadata_bytes = 0
    if volume.pool is not None:
        wanted_bytes = metadata_for(more_bytes, volume.pool.block_bytes)
        metadata_bytes = min(wanted_bytes, metadata_left_bytes(volume.all_segments()))
    volume, segments = place_more(context, volume, more_bytes + metadata_bytes, metadata_bytes)
    growing = (*volume.growing, *segments)
    context.records.put(
        msgspec.structs.replace(volume, growing=growing, growing_to_bytes=size_bytes)
    )
    total_bytes = extent_bytes(context, with_journals(volume, growing))
    return context.start_job(JobKind.GROW, volume.id, volume.name, total_bytes=total_bytes)


def _check(context: PlanningContext, volume: Volume, size_bytes: int) -> None:
    check_pool_created(volume)
    if volume.state is not VolumeState.AVAILABLE or is_growing(volume):
        doing = "growing already" if volume.growing else "still being created"
        raise ConflictError(
            f"volume {volume.name} is {doing}",
            hint="wait for its job, which `vastskyctl job list --running` shows",
        )
    if align_up(size_bytes) <= volume.usable_bytes:
        raise ConflictError(
            f"volume {volume.name} has {format_unrounded(volume.usable_bytes)}, and cannot shrink",
            hint="specify a larger size, or +SIZE to add to the current one",
        )
    check_pool_size(volume, size_bytes)
    check_copied(context, volume, "grow")
    check_head_release(context, volume, "let it grow")


def check_head_release(context: PlanningContext, volume: Volume, what: str) -> None:
    """Raises ConflictError if the volume's head runs an older release, which neither reports the
    size of the volume's device nor changes the device online.
    """
    status = volume_status(context, volume)
    if status is not None and status.condition is VolumeCondition.ACTIVE and not status.size_bytes:
        assert volume.attachment is not None  # noqa: S101 - else no head would report it
        raise ConflictError(
            f"{volume.attachment.head}, where volume {volume.name} is attached, runs an older"
            f" vastskyd, which cannot {what} while it is in use",
            hint="upgrade vastskyd there first, or detach the volume",
        )


def rename_volume(context: PlanningContext, request: RenameVolume) -> None:
    """Renames the volume. Its head then renames the device."""
    volume, name = context.records.volume(request.volume), volume_name(request.name)
    if name == volume.name:
        return
    if context.records.volume_named(name) is not None:
        raise ExistsError(
            f"there is a volume {name} already",
            hint=f"use another name; `vastskyctl volume show {name}` shows the existing volume",
        )
    if is_share(volume):
        share_name(name)
    if volume.serving is not None and volume.serving.units:
        raise ConflictError(
            f"{', '.join(volume.serving.units)} expects volume {volume.name} at"
            f" {mount_point(volume.name)}",
            hint=f"remove its units: `vastskyctl volume serve {volume.name} --mount --no-units`",
        )
    check_head_release(context, volume, "rename it")
    context.records.put(msgspec.structs.replace(volume, name=name))
    message = f"volume {volume.name} is now named {name}"
    context.event(Severity.INFO, "volume-renamed", volume.id, message)
