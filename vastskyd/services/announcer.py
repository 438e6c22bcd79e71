"""Announces the floating addresses for as long as this head has them.

A former head whose vastskyd is stopped keeps its addresses, and its ARP requests claim them again.
Only vastskyd repeats the announcements, with each poll, so that such a head sends none.
"""

import asyncio
import logging
from ipaddress import ip_address
from itertools import pairwise

from vastskyd.services import neighbours
from vastskyd.services.directory import SettingsDirectory

log = logging.getLogger(__name__)


class Announcement:
    """An address that is not local is in a volume's namespace, where tickle.py sends the first
    rounds."""

    def __init__(self, directory: SettingsDirectory, ip: str, *, is_local: bool) -> None:
        self._directory = directory
        self.ip = ip
        self._is_local = is_local
        self._rounds: asyncio.Task[None] | None = None
        self.problem = ""

    def begin(self) -> None:
        """Sends the first packet at once, because clients wait for it, and the others in a task."""
        if self._is_local and self._rounds is None:
            self.send()
            self._rounds = asyncio.create_task(self._repeat(), name=f"announce {self.ip}")

    def end(self) -> None:
        if self._rounds is not None:
            self._rounds.cancel()

    async def _repeat(self) -> None:
        for previous_s, due_s in pairwise(neighbours.ROUNDS_S):
            await asyncio.sleep(due_s - previous_s)
            self.send()

    def send(self) -> None:
        problem = ""
        try:
            if link := self._directory.announced_link():
                if not neighbours.has_carrier(link):
                    raise OSError(f"{link} is down")
                neighbours.announce(link, ip_address(self.ip).packed, is_local=self._is_local)
        except OSError as error:
            problem = f"cannot announce the address {self.ip}: {error.strerror or error}"
            if problem != self.problem:
                log.warning("%s", problem)
        self.problem = problem
