"""Defines what an attachment remembers of a volume's earlier heads."""

from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.record import PointInTime, SparseRecord


class FailedAttempt(SparseRecord):
    """The last time that a head could not run the volume or its services."""

    head: NodeId
    epoch: int
    error: str
    time_s: PointInTime
    count: int = 1
    boot_id: str = ""
    was_unready: bool = False
    """The head's own checks had found an obstacle."""
    had_device: bool = True
    was_listed: bool = False
    """It was a named standby head. If it no longer is, the volume does not return to it."""
    first_s: PointInTime | None = None
    """The time of the first of these failures, if there were several."""


class Silence(SparseRecord):
    """The last failover from an unreachable head."""

    head: NodeId
    boot_id: str
    time_s: PointInTime
    false_alarms: tuple[NodeId, ...] = ()
    """The heads before this one that have returned from such a failover without a reboot."""


class Home(SparseRecord):
    """The head that an administrator has chosen last, and that the volume has left since."""

    head: NodeId
    was_listed: bool = False
    """It was a named standby head. If it no longer is, it has ceased to be the home."""


class LastMove(SparseRecord):
    """How the volume has come to its head."""

    source: NodeId
    epoch: int
    """That of the attachment with which the move has ended."""
    cause: str
    """A clause that can follow "because"."""
    time_s: PointInTime


class MoveHistory(SparseRecord):
    """Passes from each attachment to the next, until the volume is detached. It only guides the
    choice of heads, and explains and limits events, so the previous release may drop members."""

    attempts: tuple[FailedAttempt, ...] = ()
    """In the order of the heads' first failures. They are forgotten after a stable run."""
    silence: Silence | None = None
    working_settings: str = ""
    """The digest of the settings with which the services have last run."""
    refused_s: PointInTime | None = None
    """When the volume could not leave its head, because it was in use."""
    restarted_s: PointInTime | None = None
    """The time of the last restart of its services that has become an event."""
    refused_by: str = ""
    """The users that were found at `refused_s`."""
    fault: str = ""
    """Why the volume is to leave its head, until it is known whether it can."""
    has_left: bool = False
    has_stayed: bool = False
    """Whether a warning has said that the volume has left a head after a fault, or that it stays on
    one. Each is sent once, until `attempts` are forgotten."""
    companions: tuple[VolumeId, ...] = ()
    """The mounts that it may need, or the services that may need it, on the heads that it has left
    after a fault. Each is forgotten when both run on one head again."""
    home: Home | None = None
    """None while the volume is at its home."""
    last_move: LastMove | None = None
    cause: str = ""
    """While the volume leaves its head: the cause of that move."""
    chosen: NodeId | None = None
    """The target of an administrator's move. It becomes the home once the volume runs there."""
    failbacks: int = 0
    """The automatic returns to the home since the last one that has lasted."""

    @property
    def has_failures(self) -> bool:
        return bool(self.attempts or self.has_left or self.has_stayed)
