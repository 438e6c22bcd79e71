"""Keeps a copy of each socket that the NBD driver has, and shuts it down if its peer is silent.

TCP_USER_TIMEOUT cannot do that: it also expires while a busy server keeps its receive window closed
(tcp_probe_timer in net/ipv4/tcp_timer.c). The driver cannot even disconnect then, because it waits
for the blocked sender (send_disconnects in drivers/block/nbd.c).

This runs in the call worker. systemd's file descriptor store passes the copies on to the next
vastskyd, and drops each one when it is shut down.
"""

import os
import select
import socket
import struct
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from vastskyd.kernel.systemd_notify import store_descriptor, stored_descriptors
from vastskyd.transports.silence import POLL_S, SILENT_S, TCP_INFO, Watched, to_cut

_DISCONNECT_S = 0.2
UNWATCHED_TIMEOUT_S = 3
_SEND_TIMEOUT = struct.pack("ll", UNWATCHED_TIMEOUT_S, 0)


@dataclass(eq=False)
class _Kept(Watched):
    """`server` is None for a Unix socket."""

    connection: socket.socket

    def cut(self) -> None:
        with suppress(OSError):
            if self.server is not None:  # or TCP would keep retransmitting the queued writes
                self.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1)
            self.connection.shutdown(socket.SHUT_RDWR)


class Sockets:
    """The sockets by the kernel names of their devices."""

    def __init__(self) -> None:
        self._kept: dict[str, _Kept] = {}
        self._lock = threading.Lock()
        self._is_watched = False

    @contextmanager
    def inherited(self) -> Iterator[None]:
        """Passes the sockets of earlier daemons to the worker that is forked in this context."""
        for descriptor, device in stored_descriptors():
            self._add(device, socket.socket(fileno=descriptor))
        yield
        while self._kept:
            self._kept.popitem()[1].connection.close()

    def keep(self, device: str, descriptor: int) -> None:
        with self._lock:
            self._add(device, socket.socket(fileno=os.dup(descriptor)))
        self.watch()
        store_descriptor(descriptor, device)

    def _add(self, device: str, connection: socket.socket) -> None:
        with suppress(OSError):
            server = None if connection.family == socket.AF_UNIX else connection.getpeername()
            if not _ended([connection]):
                if device in self._kept:
                    self._kept[device].connection.close()
                self._kept[device] = _Kept(connection, server=server)
                return
        connection.close()

    @contextmanager
    def disconnecting(self, device: str) -> Iterator[None]:
        """Shuts the device's socket down if the context does not end promptly."""
        kept = self._kept.get(device)

        def cut() -> None:
            with self._lock:
                if kept is not None:
                    kept.cut()

        timer = threading.Timer(_DISCONNECT_S, cut)
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
            cut()

    def leave_to_kernel(self) -> None:
        """Lets the sockets time out quickly without vastskyd."""
        with self._lock:
            for each in (kept.connection for kept in self._kept.values()):
                each.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, _SEND_TIMEOUT)
                if each.family != socket.AF_UNIX:
                    each.setsockopt(socket.SOL_TCP, socket.TCP_USER_TIMEOUT, int(SILENT_S * 1000))

    def watch(self) -> None:
        """Starts a thread that polls the sockets until none is left."""
        with self._lock:
            if self._kept and not self._is_watched:
                threading.Thread(target=self._run, daemon=True).start()
                self._is_watched = True

    def _run(self) -> None:
        while True:
            time.sleep(POLL_S)
            with self._lock, suppress(OSError, MemoryError):  # the next poll tries again
                self._poll()
                if not self._kept:
                    self._is_watched = False
                    return

    def _poll(self) -> None:
        if ended := _ended([kept.connection for kept in self._kept.values()]):
            for device in [
                d for d, kept in self._kept.items() if kept.connection.fileno() in ended
            ]:
                self._kept.pop(device).connection.close()
        remote = [kept for kept in self._kept.values() if kept.server is not None]
        for kept in remote:
            kept.update(kept.connection.getsockopt(socket.SOL_TCP, socket.TCP_INFO, TCP_INFO.size))
        for kept in to_cut(remote):
            kept.cut()


def _ended(connections: list[socket.socket]) -> set[int]:
    """Returns the descriptors of those that were shut down or reset."""
    poll = select.poll()
    for connection in connections:
        poll.register(connection, 0)
    return {descriptor for descriptor, events in poll.poll(0) if events & select.POLLHUP}


SOCKETS = Sockets()
