"""Connects this host to exports with the kernel's NBD driver: one device per leg and network.

The handshake is done here. After that the socket belongs to the kernel, and I/O continues without
vastskyd. sysfs shows which devices are connected, but not that a connection has died (measured on
6.12); the driver reports that by multicast. Connections of an earlier vastskyd are checked by
reading a block.
"""

import asyncio
import errno
import math
import os
import re
import socket
import ssl
import time
from collections.abc import Callable, Container, Iterable, Mapping
from contextlib import suppress
from functools import partial
from itertools import compress
from pathlib import Path

import msgspec

from vastskyd.kernel import direct_io, flushes, queue_settings, sysfs
from vastskyd.kernel.call_client import Calls
from vastskyd.kernel.queries import QUERY_TIMEOUT_S, Queries
from vastskyd.model.changes import without
from vastskyd.model.cluster.records import Encryption, Transport
from vastskyd.model.device_names import PathName, UseName
from vastskyd.model.errors import DeviceError, NotFoundError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.ports.host import ALL_DEVICES
from vastskyd.ports.transport import REQUEST_TIMEOUT_S, LegPath
from vastskyd.transports.nbd import netlink, tls
from vastskyd.transports.nbd.backend_identifier import format_path, parse_path
from vastskyd.transports.nbd.handshake import Negotiated, negotiate
from vastskyd.transports.nbd.netlink import Family
from vastskyd.transports.nbd.sockets import SOCKETS

# A dead device fails its I/O at once, and dm-multipath queues it. Waiting would not help, since the
# device never gets another socket (drivers/block/nbd.c, wait_for_reconnect).
DEAD_TIMEOUT_S = 0

# The probes let sockets.py detect a silent server on an idle connection too.
_KEEPALIVE = (
    (socket.IPPROTO_TCP, socket.TCP_NODELAY, 1),
    (socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, REQUEST_TIMEOUT_S * 1000),
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
    (socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1),
    (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1),
)

STEP_TIMEOUT_S = 5.0  # of each wait within the handshake
CALL_TIMEOUT_S = 20.0
PROBE_WAIT_S = 5.0
# Only a call that has timed out, or whose vastskyd was killed, connects a device unannounced.
_LIST_AGAIN_S = 1.0
_GONE_TRIES = 40
_GONE_RETRY_S = 0.05

_INDEX = re.compile(r"\bnbd(\d+)\b")
_SECTOR_MIN_BYTES = 512
_SECTOR_MAX_BYTES = 4096


class LinuxNbd:
    """`died` is called with each device whose connection has died, or with ALL_DEVICES. `sockets`
    are the Unix sockets of servers, which are used instead of TCP if they exist."""

    def __init__(
        self,
        calls: Calls,
        tls_dir: Path,
        died: Callable[[str], None],
        sockets: Mapping[NodeId, Path] | None = None,
    ) -> None:
        self._sockets = sockets or {}
        self._died = died
        self._calls = calls
        self._tls_dir = tls_dir
        self._family: Family | None = None
        self._multicast: socket.socket | None = None
        # Devices by index. A device may be connected again, with another backend identifier.
        self._dead: set[int] = set()
        self._alive: dict[int, str] = {}
        self._owners: dict[int, str] = {}
        self._listed_s = -math.inf
        self._probes = Queries()

    def close(self) -> None:
        if self._multicast is not None:
            self._multicast.close()
            self._multicast = None

    def transports(self) -> tuple[Transport, ...]:
        return (Transport.NBD,)

    async def paths(self, owners: Container[str] | None = None) -> tuple[LegPath, ...]:
        self.take_events()
        known = self._owners
        asked = (
            None if owners is None else compress(known, map(owners.__contains__, known.values()))
        )
        others = without(known, asked)
        found = _connected(self._indexes(must_list=owners is None).difference(others))
        self._owners = others | {index: path.owner for index, _, path in found}
        # A new connection may reuse the index of an earlier one, and show up before `connect` has
        # returned.
        self._dead.intersection_update(self._owners)
        probes = [
            self._probes.run((index, name), partial(self._probe, index, name), PROBE_WAIT_S)
            for index, name, _ in found
            if index not in self._dead and self._alive.get(index) != name
        ]
        await asyncio.gather(*probes)
        self.take_events()
        devices = []
        for index, _, path in found:
            is_use = UseName.of_path(path) is not None
            size_bytes = sysfs.size_bytes(f"{sysfs.BLOCK}/nbd{index}") if is_use else 0
            alive = index not in self._dead
            devices.append(LegPath(f"/dev/nbd{index}", path, alive, size_bytes=size_bytes))
        return tuple(devices)

    def _indexes(self, *, must_list: bool) -> set[int]:
        """Lists the host's block devices only now and then, not for each of many connections."""
        if not must_list and time.monotonic() < self._listed_s + _LIST_AGAIN_S:
            return set(self._owners)
        self._listed_s = time.monotonic()
        return _all_indexes()

    async def connect(
        self,
        path: PathName,
        endpoint: Endpoint,
        export_name: str,
        encryption: Encryption,
        server: NodeId,
        source_address: str,
        timeout_s: int = REQUEST_TIMEOUT_S,
    ) -> str:
        for device in await self.paths({path.owner}):
            if device.name == path and device.alive:
                return device.device
        files = self._tls_dir, self._sockets.get(server)
        to = _To(endpoint, export_name, encryption, server, source_address, timeout_s, *files)
        act = partial(_connect, self._ready(), path, to)
        what = f"connect {format_path(path)} to {endpoint.address}:{endpoint.port}"
        translated = partial(_translate_errors, what, act)
        try:
            index = await self._calls.call(translated, CALL_TIMEOUT_S, what)
        except BaseException:
            self._listed_s = -math.inf  # it may have left a device
            raise
        self._dead.discard(index)
        self._alive[index], self._owners[index] = format_path(path), path.owner
        return f"/dev/nbd{index}"

    async def disconnect(self, device: str, *, at_once: bool = False) -> None:
        index = int(os.path.basename(device).removeprefix("nbd"))
        if _backend(index) is None:
            return
        what = f"disconnect {device}"
        act = partial(_translate_errors, what, partial(_disconnect, self._ready(), index))
        self._dead.add(index)  # or its failing requests would look like errors of the disk
        await self._calls.call(act, CALL_TIMEOUT_S, what, exclusive_key=f"nbd{index}")
        # The kernel shows the device as long as it is open, as by a leg's multipath device.
        self._dead.add(index)
        for _ in range(_GONE_TRIES):
            if _backend(index) is None or _held(index):
                return
            await asyncio.sleep(_GONE_RETRY_S)

    def event_fd(self) -> int | None:
        if self._multicast is None:
            try:
                self._family = netlink.family()
            except OSError:
                return None
            if self._family is None:
                return None
            self._multicast = netlink.listen(self._family)
            # Connections that died before are not reported again, so check each of them once.
            self._alive.clear()
        return self._multicast.fileno()

    def take_events(self) -> None:
        if self.event_fd() is None or self._multicast is None:
            return
        while True:
            try:
                datagram = self._multicast.recv(65536)
            except BlockingIOError:
                return
            except OSError as error:
                self._died(ALL_DEVICES)
                if error.errno != errno.ENOBUFS:
                    self._multicast.close()
                    self._multicast = None  # the next call reopens it
                    raise DeviceError(f"the NBD driver's multicast failed: {error}") from error
                self._alive.clear()  # events were lost: check every connection again
                continue
            for index in netlink.dead_links(datagram):
                self._dead.add(index)
                self._alive.pop(index, None)
                self._died(f"/dev/nbd{index}")

    def _ready(self) -> Family:
        if self.event_fd() is None or self._family is None:
            # The kernel loads the module automatically when the family is requested.
            raise DeviceError(
                "the kernel has no NBD driver",
                hint="`modprobe nbd` says why; it comes with the distribution's kernel",
            )
        return self._family

    async def _probe(self, index: int, name: str) -> None:
        """Finds out whether a connection works by reading a block. Only a failed read shows that it
        is dead: a slow one may wait for a slow disk, or for a shared volume's legs."""
        what = f"read from nbd{index}"
        try:
            works = await self._calls.call(
                partial(_is_readable, index), QUERY_TIMEOUT_S, what, exclusive_key=what
            )
        except (NotFoundError, DeviceError):
            return  # nothing was read; the next call of `paths` tries again
        if _backend(index) != name:
            return
        if works:
            self._alive[index] = name
        else:
            self._dead.add(index)
            self._died(f"/dev/nbd{index}")


def shorten_timeouts(timeout_s: int) -> None:
    """Sets the request timeout of all devices. Call it through `call_client.py`."""
    SOCKETS.leave_to_kernel()
    for index, _, _ in _connected(_all_indexes()):
        with suppress(OSError):
            queue_settings.write(f"nbd{index}", "io_timeout", 1000 * timeout_s)


def _is_readable(index: int) -> bool:
    SOCKETS.watch()  # its socket may be inherited
    try:
        direct_io.read(f"/dev/nbd{index}", 0, direct_io.BLOCK_BYTES)
    except DeviceError:
        return False
    return True


class _To(msgspec.Struct, frozen=True):
    endpoint: Endpoint
    export_name: str
    encryption: Encryption
    server: NodeId
    source_address: str
    timeout_s: int
    tls_dir: Path
    socket: Path | None


def _connect(family: Family, path: PathName, to: _To) -> int:
    """Returns the index of the connected device."""
    connection, negotiated = _handshake(to)
    with connection:
        index = _hand_over(family, connection, negotiated, path, to)
        SOCKETS.keep(f"nbd{index}", connection.fileno())
    # A path that asked for write-back may replace a local disk, whose cache is still unflushed.
    if negotiated.write_through and not path.cache:
        flushes.omit(f"nbd{index}")
    return index


def _disconnect(family: Family, index: int) -> None:
    try:
        with SOCKETS.disconnecting(f"nbd{index}"):
            netlink.disconnect(family, index)
    except OSError as error:
        if error.errno != errno.EINVAL:  # nothing is connected there any more
            raise


def _handshake(to: _To) -> tuple[socket.socket, Negotiated]:
    start_tls: Callable[[socket.socket], ssl.SSLSocket] | None = None
    if to.socket and to.socket.exists():
        connection = _dial_socket(to.socket)
    else:
        if to.encryption is Encryption.TLS:
            start_tls = partial(tls.start, tls.client_context(to.tls_dir), server=to.server)
        connection = _dial(to.endpoint, to.source_address)
    try:
        connection, negotiated = negotiate(connection, to.export_name, start_tls)
        if isinstance(connection, ssl.SSLSocket):
            tls.require_kernel_tls(connection)
    except BaseException:
        connection.close()
        raise
    return connection, negotiated


def _dial_socket(path: Path) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(STEP_TIMEOUT_S)
    try:
        connection.connect(str(path))
    except OSError as error:
        connection.close()
        raise UnreachableError(f"no connection to {path}: {error}") from error
    return connection


def _dial(endpoint: Endpoint, source_address: str) -> socket.socket:
    where = (endpoint.address, endpoint.port)
    source = (source_address, 0) if source_address else None
    try:
        connection = socket.create_connection(where, STEP_TIMEOUT_S, source)
    except OSError as error:  # TimeoutError is one
        raise UnreachableError(
            f"no connection from {source_address or 'here'} to {where[0]}:{where[1]}: {error}"
        ) from error
    for level, option, value in _KEEPALIVE:
        connection.setsockopt(level, option, value)
    return connection


def _hand_over(
    family: Family,
    connection: socket.socket,
    negotiated: Negotiated,
    path: PathName,
    to: _To,
) -> int:
    connection.settimeout(None)
    least = max(negotiated.minimum_block_bytes, to.endpoint.sector_bytes, _SECTOR_MIN_BYTES)
    block = min(least, _SECTOR_MAX_BYTES)
    return netlink.connect(
        family,
        netlink.Connection(
            socket_fd=connection.fileno(),
            size_bytes=negotiated.size_bytes,
            block_bytes=block,
            server_flags=negotiated.flags,
            timeout_s=to.timeout_s,
            dead_timeout_s=DEAD_TIMEOUT_S,
            backend_identifier=format_path(path),
        ),
    )


def _all_indexes() -> set[int]:
    return set(map(int, _INDEX.findall(" ".join(sysfs.names(sysfs.BLOCK)))))


def _connected(indexes: Iterable[int]) -> list[tuple[int, str, PathName]]:
    """Returns the index, backend identifier and name of each device that vastskyd connected."""
    backends = ((index, _backend(index)) for index in sorted(indexes))
    return [(index, text, path) for index, text in backends if text and (path := parse_path(text))]


def _backend(index: int) -> str | None:
    return sysfs.attribute(f"{sysfs.BLOCK}/nbd{index}/backend") or None


def _held(index: int) -> bool:
    return bool(sysfs.names(sysfs.BLOCK / f"nbd{index}" / "holders"))


def _translate_errors[T](what: str, act: Callable[[], T]) -> T:
    try:
        return act()
    except OSError as error:
        raise DeviceError(f"NBD: {what}: {error.strerror or error}") from error
