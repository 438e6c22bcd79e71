"""Aborts the connections of iSCSI sessions, on request or when their target is silent.

The kernel then fails their commands without iscsid, because `replacement_timeout` is 0
(iscsi_conn_error_event in drivers/scsi/scsi_transport_iscsi.c). This runs in the call worker.
"""

import fcntl
import os
import struct
import threading
import time
from collections.abc import Iterable
from contextlib import suppress

from vastskyd.kernel import sysfs, tcp_connections
from vastskyd.model.cluster.network import ISCSI_PORT
from vastskyd.model.errors import DeviceError
from vastskyd.transports import silence
from vastskyd.transports.iscsi.sessions import Session, Sessions

# SG_SCSI_RESET with SG_SCSI_RESET_DEVICE and SG_SCSI_RESET_NO_ESCALATE (include/scsi/sg.h).
_RESET, _ONLY_DEVICE = 0x2284, struct.pack("i", 0x101)
_NOTICE_S, _POLL_S = 0.5, 0.05


def abort(*sessions: Session) -> None:
    """Fails the sessions' requests.

    A kernel may lack CONFIG_INET_DIAG_DESTROY, and the driver overlooks a closed socket that holds
    out-of-order data (iscsi_sw_sk_state_check). These sessions get a reset instead.
    """
    for session in sessions:
        with suppress(OSError, DeviceError):
            _destroy_socket(session)
    end_s = time.monotonic() + _NOTICE_S
    while (left := [each for each in sessions if each.is_connected()]) and time.monotonic() < end_s:
        time.sleep(_POLL_S)
    for session in left:
        reset(session)


def reset(session: Session) -> None:
    """Sends a LUN reset. Its timeout is 0, so the driver closes the connection unless the target
    answers at once (iscsi_eh_device_reset in drivers/scsi/libiscsi.c)."""
    with suppress(OSError):
        disk = os.open(session.device, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        try:
            if sysfs.exists(session.disk_directory):  # else another disk has got its name
                fcntl.ioctl(disk, _RESET, _ONLY_DEVICE)
        finally:
            os.close(disk)


def _ends(session: Session) -> tuple[int, tcp_connections.Address] | None:
    """Returns the local port and the target's address, if the session has a socket."""
    port, address = map(session.connection_attribute, ("local_port", "address"))
    return (int(port), tcp_connections.parse_address(address)) if port and address else None


def _destroy_socket(session: Session) -> None:
    if ends := _ends(session):
        for each in tcp_connections.connections(local_port=ends[0], remote_port=ISCSI_PORT):
            if (each.local[1], each.remote[0]) == ends:
                tcp_connections.abort(each)


class Watcher:
    """Polls the connections to the targets of legs, while there are sessions."""

    def __init__(self) -> None:
        self._sessions = Sessions()
        self._watched: dict[bytes, silence.Watched] = {}
        self._wanted = threading.Event()
        self._is_started = threading.Lock()

    def start(self) -> None:
        if self._is_started.acquire(blocking=False):
            threading.Thread(target=self._run, daemon=True).start()
        self._wanted.set()

    def _run(self) -> None:
        while self._wanted.wait():
            time.sleep(silence.POLL_S)
            self._wanted.clear()
            with suppress(OSError, DeviceError, MemoryError):  # the next poll tries again
                abort(*self.poll())
                if not (self._watched or self._sessions()):
                    continue
            self._wanted.set()

    def poll(self) -> Iterable[Session]:
        """Returns the sessions to abort."""
        before, self._watched, ends = self._watched, {}, {}
        for each in tcp_connections.connections(remote_port=ISCSI_PORT):
            watched = before.get(each.identifier) or silence.Watched(server=each.remote)
            watched.update(each.info)
            self._watched[each.identifier], ends[watched] = watched, (each.local[1], each.remote[0])
        silent = {ends[each] for each in silence.to_cut(list(ends))}
        return [each for each in self._sessions() if _ends(each) in silent] if silent else ()


_WATCHER = Watcher()


def watch() -> None:
    _WATCHER.start()
