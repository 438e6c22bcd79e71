"""Defines the port that runs backup work on a head, outside vastskyd."""

from typing import Protocol

from vastskyd.model.state.backup_state import RunInput, RunStatus


class BackupRunner(Protocol):
    """Runs and their results outlive vastskyd, but not a reboot."""

    async def statuses(self) -> tuple[RunStatus, ...]:
        """Returns the runs that have not been removed, without blocking. One whose process has died
        without a result has ended with an error."""

    async def start(self, run: str, given: RunInput) -> None:
        """Starts a run, or raises a VastskyError. A start that was interrupted can be repeated."""

    async def remove(self, run: str) -> None:
        """Stops the run if necessary, and forgets it. Its devices are closed afterwards."""
