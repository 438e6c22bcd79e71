"""Defines how a head relies on a host that is shutting down, and how long that host waits."""

from enum import StrEnum
from typing import NamedTuple

from vastskyd.model.record import Record

# For a head that is shutting down too, and whose programs are still stopping.
CLOSING_HEAD_S = 600.0
# For a running head whose I/O would block. Its shutdown may begin soon, or a resync may end.
RUNNING_HEAD_S = 120.0
# For a head that only has to drop a leg, or to remove its closed volumes.
RELEASE_S = 45.0
# A single reboot always interrupts a volume without redundancy. The host waits only for as long as
# the hosts of one UPS usually take to receive its signal.
ONLY_COPY_S = 5.0
# A host that powers off waits this long for the notices of the others; twice if one has arrived.
SIGNALS_S = ONLY_COPY_S + 1.0
# When all hosts have closed their volumes: for the resync of dropped legs, and for the whole stop.
RESYNC_S, JOINT_STOP_S = 30.0, 45.0


class Stage(StrEnum):
    RUNNING = "running"
    CLOSING = "closing"  # the host is shutting down, and programs may still use its volumes
    CLOSED = "closed"


class Need(StrEnum):
    LEG = "leg"  # a volume uses a leg on the host
    LEAVING_LEG = "leaving-leg"  # it is about to drop one
    OPEN_LEG = "open-leg"  # it is open, and has enough other legs, which may be out of sync
    ONLY_COPY = "only-copy"  # it is open, and can never do without the host
    EXPORT = "export"  # the host is the head of an open shared volume
    MANAGER = "manager"  # an open volume may need an extension of its pool, or another head


class Reliance(Record):
    """`needs` are values of Need; a later release may add others."""

    stage: Stage
    needs: tuple[str, ...] = ()


class Situation(NamedTuple):
    """What a host that is shutting down knows about the cluster."""

    is_joint: bool
    """Another host is shutting down too."""
    has_managers: bool
    """A majority of the managers is reachable."""
    is_only_manager: bool
    is_last_vote: bool
    """Several managers would lose their majority without the hosts that are shutting down."""


def wait_limit_s(head: Reliance, situation: Situation) -> float:
    """Returns how long the host serves the head's programs after closing its own volumes."""
    if head.stage is not Stage.RUNNING:
        return CLOSING_HEAD_S if head.stage is Stage.CLOSING and head.needs else 0.0
    is_ordinary = not (situation.is_joint or situation.is_last_vote)
    ends_management = situation.is_last_vote or (situation.is_joint and situation.is_only_manager)
    limits_s: dict[str, float] = {
        Need.OPEN_LEG: RUNNING_HEAD_S,
        Need.ONLY_COPY: ONLY_COPY_S if is_ordinary else RUNNING_HEAD_S,
        Need.LEAVING_LEG: RELEASE_S if situation.has_managers else 0.0,
        Need.MANAGER: RUNNING_HEAD_S if ends_management else 0.0,
        # Otherwise the volume fails over, which can begin only when the host has left.
        Need.EXPORT: ONLY_COPY_S if situation.is_joint or situation.is_only_manager else 0.0,
    }
    return max((limits_s.get(need, 0.0) for need in head.needs), default=0.0)
