"""Tracks the exports and export servers that keep failing, so that `status` names the cause."""

from collections.abc import Collection
from typing import Final

import msgspec

from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.ports.host import Clock

# Shorter failures are normal, for example while an export server restarts.
LASTING_S: Final = 30.0

Subject = tuple[NodeId, ExtentId | None]
"""A head and the extent of its export, or None for its export server."""


class _Failure(msgspec.Struct, frozen=True):
    """The start of a subject's first failed attempt, and the end and the error of its latest."""

    since_s: float
    ended_s: float
    text: str


class ExportFailures:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._failures: dict[Subject, _Failure] = {}  # ordered by their latest attempts

    @property
    def problem(self) -> str:
        """The latest error if attempts have kept failing; otherwise empty. All subjects count
        together, because each waits long for its second attempt if many fail slowly."""
        if not (failures := list(self._failures.values())):
            return ""
        lasted_s = failures[-1].ended_s - min(each.since_s for each in failures)
        return failures[-1].text if lasted_s >= LASTING_S else ""

    def turns(self) -> dict[Subject, int]:
        """Numbers the failing subjects, beginning with the one that has waited longest."""
        return {subject: turn for turn, subject in enumerate(self._failures)}

    def note(self, subject: Subject, what: str, error: VastskyError, began_s: float) -> None:
        """Notes a failed attempt that has just ended."""
        earlier = self._failures.pop(subject, None)
        text = "; ".join(filter(None, (error.message, error.hint)))
        self._failures[subject] = _Failure(
            earlier.since_s if earlier else began_s, self._clock.monotonic_s(), f"{what}: {text}"
        )

    def forget(self, subject: Subject) -> None:
        self._failures.pop(subject, None)

    def keep(self, subjects: Collection[Subject]) -> None:
        """Forgets all other subjects: they exist now, or are no longer attempted."""
        self._failures = {each: kept for each, kept in self._failures.items() if each in subjects}
