"""Reports volumes whose legs share a host or drive, in clusters that allow this."""

from collections.abc import Sequence
from enum import StrEnum

from vastskyd.manager.rules.legs.migration import listed, place_farther_apart, shares_hardware
from vastskyd.manager.state.absences import wiping_note
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import is_attached
from vastskyd.manager.state.space.leg_placement import host_shortage
from vastskyd.manager.state.space.placement import FreeSpace, separation
from vastskyd.model.cluster.disks import SERVING
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import Role, Volume
from vastskyd.model.ids import NodeId


def colocation_notes(context: PlanningContext) -> tuple[str, ...]:
    """Returns the notes for `status`; none if legs must be on different hosts."""
    if context.failure_domain is FailureDomain.HOST:
        return ()
    # Volumes at rest have all legs on different hosts.
    copied = [volume for volume in context.volumes_to_show() if LAYOUTS[volume.layout].redundant]
    shapes = context.records.indexes.shapes
    most = max((legs for layout, legs in shapes if LAYOUTS[layout].redundant), default=0)
    together = [volume for volume in copied if _overlaps(context, volume)[0]]
    hosts = _storage_hosts(context)
    messages = [*_shared_hosts(context, together, hosts), *_shared_drives(context, copied)]
    if most and not together and len(hosts) >= most:
        messages.append(
            "all legs are on different hosts; to enforce this: `vastskyctl cluster set "
            "--failure-domain host`"
        )
    return tuple(messages)


def _overlaps(context: PlanningContext, volume: Volume) -> tuple[bool, bool]:
    """Returns whether legs of the volume share a host, and whether they share a drive."""
    overlaps = []
    for segment in volume.active_segments():
        locations = context.locations(leg.extent for leg in segment.legs)
        overlaps.append([count < len(locations) for count in separation(locations)])
    return any(host for host, _ in overlaps), any(drive for _, drive in overlaps)


def _storage_hosts(context: PlanningContext) -> list[NodeId]:
    """Returns the hosts whose disks can hold legs."""
    nodes = {disk.node for disk in context.records.disks.values() if disk.state in SERVING}
    return sorted(node for node in nodes if Role.STORAGE in context.records.nodes[node].roles)


def _shared_hosts(
    context: PlanningContext, together: list[Volume], hosts: list[NodeId]
) -> list[str]:
    if not together:
        return []
    if len(hosts) <= 1:
        where = f"on one host, {hosts[0]}" if hosts else "on one host"
        return [f"the legs of all volumes are {where}: they are lost with it"]
    spaces = context.free_spaces()
    outlooks = [(volume, _outlook(context, volume, spaces)) for volume in together]
    return [
        f"the legs of {listed(volumes)} share hosts{outlook}"
        + (wiping_note(context) if outlook is Outlook.STUCK else "")
        for outlook in dict.fromkeys((*Outlook, *(its for _, its in outlooks)))
        if (volumes := [volume for volume, its in outlooks if its == outlook])
    ]


class Outlook(StrEnum):
    MOVING = ", and are being moved apart"
    IDLE = "; they are moved apart once it is attached"
    STUCK = ", and no other host has space for them: enrol disks there"


def _outlook(context: PlanningContext, volume: Volume, spaces: Sequence[FreeSpace]) -> str:
    if not is_attached(volume) or volume.user_attachment() is None:
        return Outlook.IDLE
    shortage = ""
    for segment in volume.active_segments():
        if len(segment.legs) > volume.copies_of(segment) or (segment.parity and segment.change):
            return Outlook.MOVING
        if not shares_hardware(context, volume, segment):
            continue
        if place_farther_apart(context, volume, segment, spaces) is not None:
            return Outlook.MOVING
        shortage = shortage or host_shortage(context, volume, 1, segment.legs, FailureDomain.HOST)
    return f", and {shortage}" if shortage else Outlook.STUCK


def _shared_drives(context: PlanningContext, copied: list[Volume]) -> list[str]:
    """Returns a note for legs in files on one drive, which are allowed for trials."""
    sharing = [volume for volume in copied if _overlaps(context, volume)[1]]
    if not sharing:
        return []
    return [f"legs of {listed(sharing)} are in files on one drive: they are lost with it"]
