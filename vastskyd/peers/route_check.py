"""Tests the network path to a TCP port. The other host's kernel gives all answers, so the result
depends neither on its release nor on its load, and ICMP may be filtered."""

import asyncio
import errno
import fcntl
import socket
import struct
import termios
from collections.abc import Callable
from contextlib import suppress

from vastskyd.model.state.route_faults import Finding, Symptom

# Polls are counted instead of seconds, so that a stall of this host does not count.
POLL_S, _POLLS = 0.05, 40
# The last three come from routes of the types unreachable, prohibit and blackhole (ip-route(8)).
_NO_ROUTE = (errno.ENETUNREACH, errno.EHOSTUNREACH, errno.EACCES, errno.EINVAL)
# A TLS server waits for the rest of this handshake record, and discards it without a complaint.
_RECORD_BYTES = 16384
_RECORD_HEADER = b"\x16\x03\x01" + _RECORD_BYTES.to_bytes(2, "big")
_IP_MTU, _IPV6_MTU = 14, 24
_IP_RECVERR, _IPV6_RECVERR = 11, 25


async def check_route(source: str, address: str, port: int, *, large: bool) -> Finding | None:
    """See ports.Peers. A local error, such as a lack of descriptors, shows no fault."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with suppress(OSError), socket.socket(family) as probe:
        probe.setblocking(False)
        if source:
            probe.bind((source, 0))
            _prepare_for_data_port(probe)
        if symptom := await _connect(probe, (address, port)):
            return Symptom.BLOCKED if source and _is_rejected(probe, symptom) else symptom, 0
        if large and (packet_bytes := await _lost_bytes(probe)):
            # The host may have failed since it accepted the connection.
            gone = await check_route(source, address, port, large=False)
            return gone or (Symptom.LOSES_LARGE, packet_bytes)
    return None


def _prepare_for_data_port(probe: socket.socket) -> None:
    """Export servers log a connection that sends nothing. So the handshake's last ACK is delayed,
    for 200 ms (tcp_rcv_synsent_state_process), and `close` sends a reset instead."""
    probe.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, 1)
    probe.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    if probe.family == socket.AF_INET6:
        probe.setsockopt(socket.IPPROTO_IPV6, _IPV6_RECVERR, 1)
    else:
        probe.setsockopt(socket.IPPROTO_IP, _IP_RECVERR, 1)


def _is_rejected(probe: socket.socket, symptom: Symptom) -> bool:
    """A firewall refuses with an ICMP error, and a port without a server with a reset."""
    try:
        probe.recv(1, socket.MSG_ERRQUEUE)
    except BlockingIOError:
        return False
    return symptom is Symptom.REFUSED


async def _connect(probe: socket.socket, where: tuple[str, int]) -> Symptom | None:
    code = probe.connect_ex(where)
    if code not in (0, errno.EINPROGRESS, errno.ECONNREFUSED):
        if code in _NO_ROUTE:
            return Symptom.NO_ROUTE
        raise OSError(code, "connect")
    for _ in range(_POLLS):
        if code not in (errno.EINPROGRESS, errno.EALREADY):
            break
        await asyncio.sleep(POLL_S)
        code = probe.connect_ex(where)
    if code in (0, errno.EISCONN, errno.ECONNRESET):
        return None
    # firewalld's rejection has the same error as an unanswered ARP request.
    return Symptom.REFUSED if code == errno.ECONNREFUSED else Symptom.SILENT


async def _lost_bytes(probe: socket.socket) -> int:
    """Returns the path's MTU if a small segment is acknowledged and a full one is not, else 0."""

    def is_acknowledged() -> bool:
        if code := probe.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, "send")
        return not any(fcntl.ioctl(probe, termios.TIOCOUTQ, bytes(4)))

    probe.send(_RECORD_HEADER)
    if not await _soon(is_acknowledged):
        return 0
    # Exactly one segment: virtual links pass several as one offloaded packet, whatever their MTU.
    segment_bytes = probe.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG)
    probe.send(bytes(min(segment_bytes, _RECORD_BYTES - 1)))
    if await _soon(is_acknowledged):
        return 0
    probe.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1)  # ends the retransmissions
    if probe.family == socket.AF_INET6:
        return probe.getsockopt(socket.IPPROTO_IPV6, _IPV6_MTU)
    return probe.getsockopt(socket.IPPROTO_IP, _IP_MTU)


async def _soon(condition: Callable[[], bool]) -> bool:
    for _ in range(_POLLS):
        await asyncio.sleep(POLL_S)
        if condition():
            return True
    return False
