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
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from vastskyd.kernel.systemd_notify import store_descriptor, stored_descriptors
from vastskyd.transports.silence import POLL_S, SILENT_S, TCP_INFO, Watched, to_cut

# While a server answers, a poll reads only one in so many of its connections.
_TURNS = 8
_DISCONNECT_S = 0.2
UNWATCHED_TIMEOUT_S = 3
_SEND_TIMEOUT = struct.pack("ll", UNWATCHED_TIMEOUT_S, 0)


@dataclass(eq=False)
class _Kept(Watched):
    """`server` is None for a Unix socket."""

    connection: socket.socket

    def read(self) -> None:
        self.update(self.connection.getsockopt(socket.SOL_TCP, socket.TCP_INFO, TCP_INFO.size))

    def cut(self) -> None:
        with suppress(OSError):
            if self.server is not None:  # or TCP would keep retransmitting the queued writes
                self.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1)
            self.connection.shutdown(socket.SHUT_RDWR)


class Sockets:
    """The sockets by the kernel names of their devices."""

    def __init__(self) -> None:
        self._kept: dict[str, _Kept] = {}
        self._hangups = select.poll()
        self._turn = 0
        self._lock = threading.Lock()
        self._is_watched = False

    @contextmanager
    def inherited(self) -> Iterator[None]:
        """Passes the sockets of earlier daemons to the worker that is forked in this context."""
        for descriptor, device in stored_descriptors():
            self._add(device, socket.socket(fileno=descriptor))
        yield
        for device in list(self._kept):
            self._close(device)

    def keep(self, device: str, descriptor: int) -> None:
        with self._lock:
            self._add(device, socket.socket(fileno=os.dup(descriptor)))
        self.watch()
        store_descriptor(descriptor, device)

    def _add(self, device: str, connection: socket.socket) -> None:
        with suppress(OSError):
            server = None if connection.family == socket.AF_UNIX else connection.getpeername()
            alone = select.poll()
            alone.register(connection, 0)
            if not _ended(alone):
                self._close(device)
                self._hangups.register(connection, 0)
                self._kept[device] = _Kept(connection, server=server)
                return
        connection.close()

    def _close(self, device: str) -> None:
        if kept := self._kept.pop(device, None):
            self._hangups.unregister(kept.connection)
            kept.connection.close()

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
        if ended := _ended(self._hangups):
            for device in [d for d, k in self._kept.items() if k.connection.fileno() in ended]:
                self._close(device)
        by_server = defaultdict(list)
        for kept in self._kept.values():
            by_server[kept.server].append(kept)
        by_server.pop(None, None)
        self._turn = (self._turn + 1) % _TURNS
        for connections in by_server.values():
            for kept in to_cut(_read_enough(connections, self._turn)):
                kept.cut()


def _read_enough(connections: list[_Kept], turn: int) -> list[_Kept]:
    """Reads and returns some connections to one server, or all unless these show a packet since the
    last poll. A silence thus goes uncounted for one poll, which does not delay its verdict."""
    some = {*connections[turn::_TURNS], *(each for each in connections if each.unanswered)}
    for each in some:
        each.read()
    if any(each.quiet_s < POLL_S for each in some):
        return list(some)
    for each in set(connections) - some:
        each.read()
    return connections


def _ended(poll: "select.poll") -> set[int]:
    """Returns the descriptors of the sockets that were shut down or reset."""
    return {descriptor for descriptor, events in poll.poll(0) if events & select.POLLHUP}


SOCKETS = Sockets()
