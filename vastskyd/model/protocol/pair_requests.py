"""Defines the requests and the time limits of a pair (docs/internals/safety.md).

The limits are part of the protocol: each host relies on the other's.
"""

from typing import Final

from vastskyd.model.ages import Terms
from vastskyd.model.api.methods import Methods
from vastskyd.model.api.requests import Done
from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.record import Record

POLL_S: Final = 1.0
"""The manager answers a poll within this time, even without a change."""
PATIENCE_S: Final = 3.0
"""After a poll, the manager does not continue alone for this long."""
HOLD_S: Final = 45.0
"""The same after a poll with `may_fence`, unless the standby's power-off is confirmed."""
WINDOW_S: Final = 40.0
"""The standby relies on such a poll for this long. The hosts' clocks may run at different rates."""
SILENT_S: Final = 3.5
"""A host counts as silent after this time, in which TCP repeats a lost connection request twice."""
POWER_OFF_S: Final = 6.0
"""A fence device must cut the power within this time, before the other host has its turn."""
CONFIRM_S: Final = 11.0
"""It must confirm that within this time, which the window leaves after a hang of the manager."""

Change = tuple[str, str, bytes | None]
"""A record's kind, key and content, which is None if the record was deleted."""


class StandbyRequest(Record, kw_only=True):
    """`sequence` orders the requests of one run of the standby's services, which `life` names."""

    life: str
    sequence: int


class FollowRecords(StandbyRequest):
    """Standby to manager: its copy has the commits of `term` up to `number`. With `offset`, it asks
    for the rest of `batch`. With `may_fence`, it may switch the manager off and take over within
    WINDOW_S. Answer: RecordChanges."""

    term: str = ""
    number: int = 0
    batch: int = 0
    offset: int = 0
    may_fence: bool = False


class RecordChanges(Record):
    """One page of a batch. The standby stores all pages in one transaction."""

    term: str
    number: int
    batch: int
    changes: tuple[Change, ...] = ()
    next_offset: int = 0
    """0 for the last page."""
    is_complete: bool = False
    """The batch has all records, and replaces the copy."""
    is_synchronous: bool = False
    """Nothing acts on a later commit until the standby has confirmed it, or its hold has ended."""
    handed_over: bool = False
    """The manager has stopped, and does not lead again until the standby has a new copy."""
    announces_stop: bool = False
    """If the manager's vastskyd stops cleanly, its last answer lacks this. Until then, the standby
    takes a vastskyd that is gone for hung."""
    refusal: str = ""
    """Why the manager asks the standby to withdraw instead. The poll has not renewed the hold."""


class Withdraw(StandbyRequest):
    """Standby to manager: continue alone. It takes over only with force until it has a new copy.
    Answer: Done."""

    cause: str = ""
    allows_start: bool = False
    """A manager that has booted may lead now."""
    is_final: bool = False
    """The standby shuts down, and has recorded that. The manager may also lead after a boot."""


class CheckManager(Record):
    """Standby to any other host, before a takeover with these records; or a waiting manager to its
    standby. Answer: ManagerChecked."""

    terms: Terms


class ManagerChecked(Record):
    history: int
    is_silent: bool
    """The manager's host answers on none of this host's networks."""
    knows_later: bool
    """This host has seen a commit that the records lack."""
    is_in_pair: bool = False


class CheckFenceDevices(Record):
    """Manager to standby: can you use these devices? Answer: Done."""

    devices: tuple[FenceDevice, ...]


PAIR_METHODS: Final[Methods] = {
    "follow_records": (FollowRecords, RecordChanges),
    "withdraw": (Withdraw, Done),
    "check_manager": (CheckManager, ManagerChecked),
    "check_fence_devices": (CheckFenceDevices, Done),
}
