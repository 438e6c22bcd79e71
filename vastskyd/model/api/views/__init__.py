"""Defines the answers to the requests of model.api.requests, as `--json` and D-Bus show them.

`python -m tools.docgen` copies each member's docstring into docs/reference/json.md, the D-Bus
manual page and the D-Bus XML.
"""

from vastskyd.model.api.views.backups import (
    BackupStatus,
    BackupTargetList,
    BackupTargetView,
    VolumeBackup,
    VolumeBackupList,
)
from vastskyd.model.api.views.cluster import (
    ClusterStatus,
    DiskStates,
    EventList,
    JobList,
    NodeStates,
    Problem,
    SubjectType,
    VolumeHealths,
)
from vastskyd.model.api.views.local import Initialised, LocalView, LocalVolume
from vastskyd.model.api.views.nodes import (
    DiskList,
    DiskVerdict,
    DiskView,
    NodeList,
    NodeView,
    Placement,
    SmartView,
)
from vastskyd.model.api.views.recovery import RecoveredVolume, RecoveryView
from vastskyd.model.api.views.shares import (
    NfsAccess,
    ShareList,
    ShareUserList,
    ShareUserView,
    ShareView,
)
from vastskyd.model.api.views.volumes import (
    ChangedRange,
    ChangeList,
    LegView,
    ListedSnapshot,
    SegmentView,
    ServedAt,
    ServiceView,
    SnapshotList,
    SnapshotView,
    VolumeCopy,
    VolumeCounts,
    VolumeList,
    VolumeView,
)

__all__ = [
    "BackupStatus",
    "BackupTargetList",
    "BackupTargetView",
    "ChangeList",
    "ChangedRange",
    "ClusterStatus",
    "DiskList",
    "DiskStates",
    "DiskVerdict",
    "DiskView",
    "EventList",
    "Initialised",
    "JobList",
    "LegView",
    "ListedSnapshot",
    "LocalView",
    "LocalVolume",
    "NfsAccess",
    "NodeList",
    "NodeStates",
    "NodeView",
    "Placement",
    "Problem",
    "RecoveredVolume",
    "RecoveryView",
    "SegmentView",
    "ServedAt",
    "ServiceView",
    "ShareList",
    "ShareUserList",
    "ShareUserView",
    "ShareView",
    "SmartView",
    "SnapshotList",
    "SnapshotView",
    "SubjectType",
    "VolumeBackup",
    "VolumeBackupList",
    "VolumeCopy",
    "VolumeCounts",
    "VolumeHealths",
    "VolumeList",
    "VolumeView",
]
