"""Defines what a manager's host reports about its etcd member."""

from enum import StrEnum

from vastskyd.model.record import Duration, SparseRecord


class MemberCondition(StrEnum):
    """The condition of a manager's etcd member, as observed by its host."""

    WORKING = "working"  # it votes, and has the majority's latest commit
    STARTING = "starting"  # it does not answer, but for no longer than a restart takes
    FAILED = "failed"
    DAMAGED = "damaged"  # its data is corrupt or missing, so it has to be rebuilt
    JOINING = "joining"  # it is new, and does not vote yet


class MemberReport(SparseRecord):
    condition: MemberCondition
    message: str = ""
    delay_s: Duration = 0.0
    """The median duration of its recent answers, rounded down."""

    @property
    def has_failed(self) -> bool:
        """Whether the member has been out of service for longer than a restart takes."""
        return self.condition not in (MemberCondition.WORKING, MemberCondition.STARTING)
