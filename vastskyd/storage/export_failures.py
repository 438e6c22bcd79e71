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
        """The error of one subject that has kept failing; empty if there is none."""
        return next(iter(self._lasting.values()), "")

    def keep(self, missing: Collection[Subject]) -> None:
        """Forgets the subjects that exist now, or are no longer wanted."""
        self._since_s = {each: at_s for each, at_s in self._since_s.items() if each in missing}
        self._lasting = {each: text for each, text in self._lasting.items() if each in missing}

    @contextmanager
    def attempt(self, head: NodeId, extent: ExtentId | None = None) -> Iterator[None]:
        try:
            yield
        except VastskyError as error:
            now_s = self._clock.monotonic_s()
            if now_s - self._since_s.setdefault((head, extent), now_s) >= LASTING_S:
                self._lasting[head, extent] = "; ".join(filter(None, (error.message, error.hint)))
            raise
