"""Defines the policies for new volumes. A setting that is None is left to other policies."""

from typing import Any, Final

from vastskyd.model.cluster.backups import KEEP_MEMBERS
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Duration, Record

NO_POLICY: Final = "no-policy"
"""The label of volumes to which no policy applies."""


class VolumePolicy(Record):
    """Settings for new volumes. Those that it omits come from other policies."""

    name: str
    """The policy's name."""
    labels: tuple[str, ...] = ()
    """Apply only to volumes with this label: `KEY=VALUE`, or `KEY` for any value."""
    snapshot_every_s: Duration | None = None
    """The interval between scheduled snapshots; 0 for no schedule."""
    snapshot_keep: int = 24
    """The number of scheduled snapshots to keep."""
    backup_every_s: Duration | None = None
    """The interval between scheduled backups; 0 for no schedule."""
    target: str = ""
    """The target of the backups. API: Empty for the cluster's only target."""
    at: str = ""
    """The time of the backups, as HH:MM, or as `Sun 02:00` if the interval is whole weeks."""
    time_zone: str = ""
    """The time zone of that time, such as `Europe/Berlin`. API: Empty for UTC."""
    keep_last: int = 0
    """The number of latest backups to keep."""
    keep_hourly: int = 0
    """The number of hourly backups to keep."""
    keep_daily: int = 0
    """The number of daily backups to keep."""
    keep_weekly: int = 0
    """The number of weekly backups to keep."""
    keep_monthly: int = 0
    """The number of monthly backups to keep."""
    keep_yearly: int = 0
    """The number of yearly backups to keep."""
    standby: tuple[NodeId, ...] | None = None
    """Heads to fail over to, in order of preference; `any` for all suitable heads."""
    protected: bool | None = None
    """Whether the volumes are protected against deletion."""

    def backup_schedule(self) -> dict[str, Any]:
        """Returns the members of `SetBackupSchedule` and `BackupStatus`."""
        names = ("target", "at", "time_zone", *KEEP_MEMBERS)
        return {name: getattr(self, name) for name in names} | {"every_s": self.backup_every_s}


class PolicySetting(Record):
    """A setting that a volume has received from a policy, or should have."""

    setting: str
    """`snapshots`, `backups`, `standby` or `protected`."""
    policy: str
    """The policy's name."""
    error: str = ""
    """Why the setting was not applied, or only in part; otherwise empty."""

    def __str__(self) -> str:
        return f"{self.setting} by policy {self.policy}{self.error and f' refused: {self.error}'}"
