"""Tracks the exports and export servers that keep failing, so that `status` names the cause."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from typing import Final

from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.ports.host import Clock

# Shorter failures are normal, for example while an export server restarts.
LASTING_S: Final = 30.0

Subject = tuple[NodeId | None, ExtentId | None]
"""A head and the extent of its export, or None for its export server."""


class ExportFailures:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._since_s: dict[Subject, float] = {}
        self._lasting: dict[Subject, str] = {}

    @property
    def problem(self) -> str:
        """The latest error of a subject that has kept failing; empty if there is none."""
        return next(reversed(self._lasting.values()), "")

    def keep(self, missing: Collection[Subject]) -> None:
        """Forgets the subjects that exist now, or are no longer wanted."""
        self._since_s = {each: at_s for each, at_s in self._since_s.items() if each in missing}
        self._lasting = {each: text for each, text in self._lasting.items() if each in missing}

    @contextmanager
    def attempt(self, what: str, subject: Subject) -> Iterator[None]:
        began_s = self._clock.monotonic_s()
        try:
            yield
        except VastskyError as error:
            self._lasting.pop(subject, None)
            if self._clock.monotonic_s() - self._since_s.setdefault(subject, began_s) >= LASTING_S:
                text = "; ".join(filter(None, (error.message, error.hint)))
                self._lasting[subject] = f"{what}: {text}"
            raise
        self._since_s.pop(subject, None)
        self._lasting.pop(subject, None)
