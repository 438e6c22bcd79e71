"""Marks the important warnings of releases before 0.9.0, which send only their text."""

from typing import Final

from msgspec.structs import replace

from vastskyd.model.api.requests import Done, JobStarted
from vastskyd.model.record import Record

# What vastskyctl 0.8.0 prints on standard error. These releases cannot change their wording.
_IMPORTANT: Final = (
    " to bad sectors",
    "do not erase ",
    "its kept legs are wiped",
    " by policy ",
    "no standby head is left for ",
    " was removed: mount its folder ",
    " is in maintenance, and may be switched off",
    ", which is in maintenance",
    "too few heads remain: ",
    " must close ",
    "the folder of backup target ",
    "no head can replace ",
    "the job may have to wait: ",
)


def with_marked_warnings(answer: Record, level: int) -> Record:
    """Returns the answer of a peer of this level as this release would have sent it."""
    if level >= Done.ADDED["important_warnings"] or not isinstance(answer, Done | JobStarted):
        return answer
    marked = (each for each in answer.warnings if any(part in each for part in _IMPORTANT))
    return replace(answer, important_warnings=tuple(marked))
