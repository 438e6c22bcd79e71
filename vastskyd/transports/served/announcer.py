"""Announces the floating addresses that are in the host's network namespace.

vastskyd does this itself, because clients would have to wait for another program to start.
"""

import asyncio
import logging
from ipaddress import ip_address
from itertools import pairwise
from typing import Final

from vastskyd.transports.served import neighbours
from vastskyd.transports.served.directory import SettingsDirectory

log = logging.getLogger(__name__)

_RETRY_S: Final = 1.0


class Announcement:
    """Sends the first packet at once, and the others in a task. A round that fails is repeated
    for as long as the head has the address."""

    def __init__(self, directory: SettingsDirectory, ip: str) -> None:
        self._directory = directory
        self._ip = ip
        self.problem = ""
        self._send()
        self.task = asyncio.create_task(self._repeat(), name=f"announce {ip}")

    async def _repeat(self) -> None:
        for previous_s, due_s in pairwise(neighbours.ROUNDS_S):
            await asyncio.sleep(due_s - previous_s)
            while not self._send():  # noqa: ASYNC110
                await asyncio.sleep(_RETRY_S)

    def _send(self) -> bool:
        """Returns whether the round is done."""
        problem = ""
        try:
            if link := self._directory.announced_link():
                if not neighbours.has_carrier(link):
                    raise OSError(f"{link} is down")
                neighbours.announce(link, ip_address(self._ip).packed)
        except OSError as error:
            problem = f"cannot announce the address {self._ip}: {error.strerror or error}"
            if problem != self.problem:
                log.warning("%s", problem)
        self.problem = problem
        return not problem
