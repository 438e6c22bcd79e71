"""Asks iscsid to log out of a session, as `iscsiadm -m session -u` does.

A process for each session of a failed host would take the CPU just when its legs must be released.
The part of usr/mgmt_ipc.h that is used here is the same from open-iscsi 2.0.873 to 2.1.11.
"""

import socket
import struct
from contextlib import suppress

_ADDRESS = "\0ISCSIADM_ABSTRACT_NAMESPACE"
_LOGOUT = 2
_REQUEST = struct.Struct("=iIi")  # the command, the length of a payload, and the session
_RESPONSE = struct.Struct("=ii")  # the command and its status
# iscsid reads a whole iscsiadm_req_t, whose size depends on its version, and ignores the rest.
_REQUEST_BYTES = 1 << 16


def log_out(session: int, timeout_s: float) -> int | None:
    """Returns the status with which iscsiadm would exit, or None without a valid answer. It blocks:
    call it through `call_client.py`."""
    with suppress(OSError, struct.error), socket.socket(socket.AF_UNIX) as iscsid:
        iscsid.connect(_ADDRESS)  # with a timeout, it would not wait for a full backlog
        iscsid.settimeout(timeout_s)
        with suppress(ConnectionError):  # it may have answered already
            iscsid.sendall(_REQUEST.pack(_LOGOUT, 0, session).ljust(_REQUEST_BYTES, b"\0"))
            iscsid.shutdown(socket.SHUT_WR)
        command, status = _RESPONSE.unpack_from(iscsid.recv(_REQUEST_BYTES))
        return int(status) if command == _LOGOUT else None
    return None
