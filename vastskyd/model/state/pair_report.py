"""Defines what the manager and its standby manager report about each other."""

from enum import StrEnum

from vastskyd.model.record import SparseRecord


class CopyCondition(StrEnum):
    """The state of the standby manager's copy of the records."""

    SYNCHRONIZED = "synchronized"  # it has every commit
    COPYING = "copying"
    OUTDATED = "outdated"


class PairReport(SparseRecord):
    copy: CopyCondition | None = None
    """Set by the manager only."""
    cause: str = ""
    """Why the standby manager has given up its copy, if it has."""
    waits_after_boot: bool = False
    """The manager would not start again without hearing from its standby."""
    fence_faults: tuple[str, ...] = ()
    """The errors of the other host's fence devices."""
    can_fence: bool = False
    """A tested step of these devices has no error."""
