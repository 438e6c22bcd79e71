"""Defines the requests that list and count volumes."""

from enum import StrEnum

from vastskyd.model.api import views
from vastskyd.model.api.requests.base import Paged, UserRequest


class VolumeOrder(StrEnum):
    """The sort key of a volume list. Volumes with equal keys are sorted by name."""

    NAME = "name"
    HEALTH = "health"
    SIZE = "size"
    COPIES = "copies"
    HEAD = "head"
    CREATED = "created"


class ListVolumes(Paged):
    """Returns a page of the volumes, or one volume."""

    ANSWER = views.VolumeList
    volume: str = ""
    """Select the volume with this name or id."""
    match: str = ""
    """List only volumes whose name contains this text (case-insensitive)."""
    head: str = ""
    """List only volumes attached to this node."""
    unwell: bool = False
    """List only volumes that are not redundant, or have errors such as lost blocks."""
    attached: bool = False
    """List only attached volumes."""
    detached: bool = False
    """List only detached volumes."""
    unwell_first: bool = False
    """List degraded and unavailable volumes first."""
    brief: bool = False
    """Omit segments and snapshots."""
    sort: VolumeOrder = VolumeOrder.NAME
    """The sort key; `health` sorts the worst first. API: Excludes `unwell_first`."""
    descending: bool = False
    """Reverse the sort order."""
    with_backups: bool = False
    """List only volumes that have a backup schedule or result."""
    labels: tuple[str, ...] = ()
    """List only volumes with this label: `KEY=VALUE`, or `KEY` for any value. All must match."""
    snapshot: str = ""
    """List only volumes that have a snapshot with this name, other than a scheduled one."""
    served: bool = False
    """List only volumes that are served: as a mount, a share, an iSCSI export or a part of an
    object store."""
    away: bool = False
    """List only the main volumes of services that are away from their home."""


class ListVolumeNames(Paged):
    """Returns a page of the volumes' names and sizes. Much faster than ListVolumes."""

    ANSWER = views.VolumeNames

    prefix: str = ""
    """List only volumes whose name begins with this text."""
    labels: tuple[str, ...] = ()
    """List only volumes with this label: `KEY=VALUE`, or `KEY` for any value. All must match."""
    with_snapshots: bool = False
    """Include the names of their snapshots."""


class LoadOrder(StrEnum):
    IOPS = "iops"
    THROUGHPUT = "throughput"
    LATENCY = "latency"


class ShowLoad(UserRequest):
    """Measures the I/O load of all volumes, disks and nodes for one second."""

    ANSWER = views.ClusterLoad

    sort: LoadOrder = LoadOrder.IOPS
    """Sort by this measure of load, highest first."""


class CountVolumes(UserRequest):
    """Returns the numbers of all, unhealthy, attached and detached volumes."""

    ANSWER = views.VolumeCounts

    match: str = ""
    """Count only volumes whose name contains this text (case-insensitive)."""
    head: str = ""
    """Count only volumes attached to this node."""
