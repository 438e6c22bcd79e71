"""Sends notifications and file descriptors to systemd: sd_notify(3) and sd_listen_fds(3)."""

import logging
import os
import socket
import struct
from contextlib import suppress

log = logging.getLogger(__name__)

_TIMEOUT_S = 30.0
_FIRST_FD = 3


def notify(state: str, *ancillary: tuple[int, int, bytes]) -> None:
    """Sends a message. A failure is only logged."""
    address = os.environ.get("NOTIFY_SOCKET")
    if not address:
        return
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
            channel.settimeout(_TIMEOUT_S)
            channel.connect(f"\0{address[1:]}" if address.startswith("@") else address)
            message = [state.encode(errors="replace")]
            with suppress(PermissionError):  # naming another sender needs CAP_SYS_ADMIN
                channel.sendmsg(message, ancillary)
                return
            channel.sendmsg(message, [a for a in ancillary if a[1] != socket.SCM_CREDENTIALS])
    except OSError as error:
        log.warning("cannot notify systemd at %s: %s", address, error)


def store_descriptor(descriptor: int, name: str) -> None:
    """Stores it on behalf of the parent, the service's main process, like sd_pid_notify(3)."""
    sender = struct.pack("iII", os.getppid(), os.getuid(), os.getgid())
    notify(
        f"FDSTORE=1\nFDNAME={name}",
        (socket.SOL_SOCKET, socket.SCM_RIGHTS, struct.pack("i", descriptor)),
        (socket.SOL_SOCKET, socket.SCM_CREDENTIALS, sender),
    )


def stored_descriptors() -> list[tuple[int, str]]:
    """Returns the descriptors that earlier processes have stored, with their names."""
    names = os.environ.pop("LISTEN_FDNAMES", "")
    is_ours = names and os.environ.get("LISTEN_PID") == str(os.getpid())
    return list(enumerate(names.split(":"), _FIRST_FD)) if is_ours else []
