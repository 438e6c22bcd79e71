"""Detects at once when an export server exits, through its pidfd (pidfd_open(2))."""

import asyncio
import os

from vastskyd.model.ids import NodeId


class ExitWatcher:
    """Watches the process of each export server that has answered."""

    def __init__(self) -> None:
        self._watched: dict[NodeId, tuple[int, int]] = {}
        self._ended: dict[NodeId, None] = {}
        self._changed = asyncio.Event()

    def watch(self, head: NodeId, pid: int) -> None:
        if self._watched.get(head, (0, -1))[0] == pid:
            return
        self.forget(head)
        try:
            pidfd = os.pidfd_open(pid)
        except ProcessLookupError:
            self._notify(head)
            return
        self._watched[head] = (pid, pidfd)
        asyncio.get_running_loop().add_reader(pidfd, self._gone, head)

    def forget(self, head: NodeId) -> None:
        """Stops watching the head's server, which is about to be stopped or has ended."""
        _, pidfd = self._watched.pop(head, (0, -1))
        if pidfd >= 0:
            asyncio.get_running_loop().remove_reader(pidfd)
            os.close(pidfd)

    async def next(self) -> NodeId:
        """Waits until a server ends, and returns its head."""
        while not self._ended:
            self._changed.clear()
            await self._changed.wait()
        head = next(iter(self._ended))
        del self._ended[head]
        return head

    def _gone(self, head: NodeId) -> None:
        self.forget(head)
        self._notify(head)

    def _notify(self, head: NodeId) -> None:
        self._ended[head] = None
        self._changed.set()
