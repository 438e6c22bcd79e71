"""Defines the condition under which the only manager of a pair may lead."""

from typing import Protocol


class Gate(Protocol):
    """Keeps a manager from leading while its standby manager may have taken over."""

    async def await_lead(self) -> bool:
        """Waits until it may lead. Returns whether it must still look for a later history."""

    def check_leading(self) -> None:
        """Raises UnreachableError while it may not."""
