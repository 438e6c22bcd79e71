"""XML-RPC methods for volumes."""

import contextlib
import errno
import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Final

from vastskyd.model.api import requests, views
from vastskyd.model.cluster.parity import journal_copies
from vastskyd.model.cluster.records import AttachmentState, LegState, Role
from vastskyd.model.id_numbers import numbered
from vastskyd.model.state.reported_state import LegCondition
from vastskyd.model.units import GIB
from vastskyd.xmlrpc.arguments import Arguments
from vastskyd.xmlrpc.cluster import Cluster, StillRunningError
from vastskyd.xmlrpc.faults import FaultError
from vastskyd.xmlrpc.servers import node_is_online

_COPIES = 3
_COPIES_MIN, _COPIES_MAX = 2, 9
_CAPACITY_MAX_GIB = 1024 * 1024
_ID = re.compile(r"lvol-[0-9A-Fa-f]+")

# Component types in the response of showLogicalVolume.
_VOLUME, _LINEAR, _MIRROR, _EXTENT, _SNAPSHOT_ORIGIN = 0, 1, 2, 3, 6
_IN_SYNC, _SPARE, _FAULTY = 2, 3, 4
_NOT_IN_USE = (LegCondition.HELD, LegCondition.OUT)
_LEG_STATUS: Final[Mapping[LegState, int]] = {
    LegState.IN_SYNC: _IN_SYNC,
    LegState.JOINING: _SPARE,
    LegState.BEHIND: _SPARE,
    LegState.REBUILDING: _SPARE,
    LegState.FAILED: _FAULTY,
}
# The (bind_status, bind_event) pair for each attachment state.
_UNBOUND, _BOUND, _BINDING, _UNBINDING, _BROKEN = (0, 0), (1, 0), (1, 1), (1, 2), (2, 0)
_BIND: Final[Mapping[AttachmentState | None, tuple[int, int]]] = {
    None: _UNBOUND,
    AttachmentState.FENCING: _BINDING,
    AttachmentState.ATTACHING: _BINDING,
    AttachmentState.ATTACHED: _BOUND,
    AttachmentState.DETACHING: _UNBINDING,
    AttachmentState.UNFENCED: _BROKEN,
}


def gib_up(size_bytes: int) -> int:
    """Returns the size in GiB, rounded up so that a volume never appears smaller than it is."""
    return -(-size_bytes // GIB)


async def create_volume(cluster: Cluster, arguments: Arguments) -> int:
    """Returns the new volume's id, even if its extents are still being zeroed. It cannot be
    attached yet, but a client that received a fault would create a second volume."""
    name = arguments.text("lvolname")
    capacity = arguments.number("capacity")
    copies = arguments.number("redundancy", _COPIES)
    if _ID.fullmatch(name):
        raise FaultError(errno.EINVAL, f"{name} looks like a volume's id")
    if not 1 <= capacity <= _CAPACITY_MAX_GIB:
        raise FaultError(errno.EINVAL, f"capacity must be 1 to {_CAPACITY_MAX_GIB} GiB")
    if not _COPIES_MIN <= copies <= _COPIES_MAX:
        raise FaultError(errno.EINVAL, f"redundancy must be {_COPIES_MIN} to {_COPIES_MAX}")
    request = requests.CreateVolume(name=name, size_bytes=capacity * GIB, copies=copies)
    with contextlib.suppress(StillRunningError):
        await cluster.do(request)
    number, _ = await cluster.volume_named(name)
    return number


async def delete_volume(cluster: Cluster, arguments: Arguments) -> int:
    _, volume = await cluster.volume(arguments)
    if volume.attachment is not None:
        raise FaultError(errno.EBUSY, f"volume {volume.name} is attached to {volume.head}")
    await cluster.do(requests.DeleteVolume(volume=volume.id))
    return 0


async def attach_volume(cluster: Cluster, arguments: Arguments) -> int:
    """Attaches a volume that is detached or whose head is unreachable."""
    _, volume = await cluster.volume(arguments)
    heads = await cluster.nodes(Role.HEAD)
    head = heads.get(arguments.identifier("hsvrid"))
    if head is None:
        raise FaultError(errno.EINVAL, "there is no such head server")
    online = any(each.id == volume.head and node_is_online(each) for each in heads.values())
    if volume.attachment is not None and (online or volume.head == head.id):
        raise FaultError(errno.EBUSY, f"volume {volume.name} is attached to {volume.head}")
    await cluster.do(requests.AttachVolume(volume=volume.id, head=head.id))
    return 0


async def detach_volume(cluster: Cluster, arguments: Arguments) -> int:
    _, volume = await cluster.volume(arguments)
    if volume.attachment is not None:
        await cluster.do(requests.DetachVolume(volume=volume.id))
    return 0


async def create_snapshot(cluster: Cluster, arguments: Arguments) -> int:
    _, volume = await cluster.volume(arguments, prefix="origin_")
    arguments.text("snapshot_lvolname")
    raise FaultError(
        errno.EOPNOTSUPP,
        f"snapshots are not volumes; use `vastskyctl snapshot create {volume.name}`",
    )


async def list_volumes(cluster: Cluster, arguments: Arguments) -> list[dict[str, Any]]:
    if "lvolid" in arguments or "lvolname" in arguments:
        number, volume = await cluster.volume(arguments)
        volumes = {number: volume}
    else:
        volumes = await cluster.volumes()
    heads = {head.id: number for number, head in (await cluster.nodes(Role.HEAD)).items()}
    return [_listed(number, volume, heads) for number, volume in volumes.items()]


def _listed(number: int, volume: views.VolumeView, heads: Mapping[Any, int]) -> dict[str, Any]:
    status, event = _BIND[volume.attachment]
    return {
        "hsvrid": heads.get(volume.head, 0),
        "lvolid": number,
        "lvolname": volume.name,
        "redundancy": _redundancy(volume),
        "capacity": gib_up(volume.size_bytes),
        "associated_to": [],
        "associated_from": [],
        "fault": _lacks_legs(volume),
        "bind_status": status,
        "bind_event": event,
        "ctime": _created(volume),
    }


def _redundancy(volume: views.VolumeView) -> int:
    """Returns the number of copies; with parity, how many give the same protection."""
    return volume.parity_legs + 1 if volume.parity_legs else volume.copies


def _lacks_legs(volume: views.VolumeView) -> bool:
    journals = {journal.index: journal for journal in volume.journals}
    wanted = []
    for segment in volume.segments:
        wanted.append((segment, segment.data_legs + segment.parity_legs or _redundancy(volume)))
        if journal := journals.get(segment.journal):
            wanted.append((journal, journal_copies(segment.parity_legs)))
    return any([*map(_leg_status, each.legs)].count(_IN_SYNC) < legs for each, legs in wanted)


def _leg_status(leg: views.LegView) -> int:
    """Returns an extent's mirror status. An in-sync leg is reported as needing a resync if its head
    does not use it, or if no head reports it and it is unreachable."""
    unseen = leg.condition in ("", LegCondition.ABSENT)
    if leg.condition in _NOT_IN_USE or (unseen and not leg.reachable):
        return max(_SPARE, _LEG_STATUS[leg.state])
    return _LEG_STATUS[leg.state]


def _created(volume: views.VolumeView) -> str:
    return datetime.fromtimestamp(volume.created_s, UTC).strftime("%Y-%m-%dT%H:%M:%S")


async def show_volume(cluster: Cluster, arguments: Arguments) -> dict[str, Any]:
    """Returns the tree that VastSky's clients expect: volume, snapshot origin, linear device,
    mirrors, extents."""
    number, volume = await cluster.volume(arguments)
    disks = {(disk.node, disk.path): number for number, disk in (await cluster.disks()).items()}
    stores = {node.id: number for number, node in (await cluster.nodes(Role.STORAGE)).items()}
    capacity = _capacities(volume)

    def extent(segment: views.SegmentView, leg: views.LegView) -> dict[str, Any]:
        spec = {
            "pdskid": disks.get((leg.node, leg.disk_path), 0),
            "offset": leg.offset_bytes // GIB,
            "ssvrid": stores.get(leg.node, 0),
            "iscsi_path": ["", ""],
        }
        share = -(-capacity[segment.index] // (segment.data_legs or 1))
        part = _part(extent_number(volume, segment, leg), _EXTENT, share, (), spec)
        return part | {"mirror_status": _leg_status(leg)}

    mirrors = [
        _part(
            _number(volume, str(segment.index)),
            _MIRROR,
            capacity[segment.index],
            [extent(segment, leg) for leg in segment.legs],
        )
        for segment in volume.segments
    ]
    whole = gib_up(volume.size_bytes)
    linear = _part(_number(volume, "linear"), _LINEAR, whole, mirrors)
    origin = _part(_number(volume, "origin"), _SNAPSHOT_ORIGIN, whole, [linear])
    spec = {
        "lvolname": volume.name,
        "redundancy": _redundancy(volume),
        "assoc": [],
        "ctime": _created(volume),
    }
    labels = [volume.name, f"lvol-{number:08x}"]
    return _part(number, _VOLUME, whole, [origin], spec) | {"labels": labels}


def _capacities(volume: views.VolumeView) -> dict[int, int]:
    """Returns the length of each segment in GiB, rounded so that their sum is the volume's."""
    capacities, end_bytes = {}, 0
    for segment in volume.segments:
        start_bytes, end_bytes = end_bytes, end_bytes + segment.length_bytes
        capacities[segment.index] = gib_up(end_bytes) - gib_up(start_bytes)
    return capacities


def extent_number(volume: views.VolumeView, segment: views.SegmentView, leg: views.LegView) -> int:
    return _number(volume, f"{segment.index}/{leg.node}:{leg.disk_path}")


def _number(volume: views.VolumeView, part: str) -> int:
    name = f"{volume.id}/{part}"
    return numbered([name])[name]


def _part(
    number: int,
    kind: int,
    capacity: int,
    parts: Sequence[dict[str, Any]],
    spec: Mapping[str, Any] | None = None,
) -> dict[str, Any]:
    return {
        "lvolid": number,
        "lvoltype": kind,
        "capacity": capacity,
        "mirror_status": 0,
        "lvolspec": dict(spec or {}),
        "labels": [],
        "components": list(parts),
    }
