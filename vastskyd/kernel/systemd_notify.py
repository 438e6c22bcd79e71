"""Sends notifications and file descriptors to systemd: sd_notify(3) and sd_listen_fds(3)."""

import logging
import os
import socket
from collections.abc import Sequence

log = logging.getLogger(__name__)

_TIMEOUT_S = 30.0
_FIRST_FD = 3


def notify(state: str, descriptors: Sequence[int] = ()) -> None:
    """Sends a message. A failure is only logged."""
    address = os.environ.get("NOTIFY_SOCKET")
    if not address:
        return
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
            channel.settimeout(_TIMEOUT_S)
            channel.connect(f"\0{address[1:]}" if address.startswith("@") else address)
            socket.send_fds(channel, [state.encode(errors="replace")], descriptors)
    except OSError as error:
        log.warning("cannot notify systemd at %s: %s", address, error)


def stored_descriptors() -> list[tuple[int, str]]:
    """Returns the descriptors that earlier processes have stored, with their names."""
    names = os.environ.pop("LISTEN_FDNAMES", "")
    is_ours = names and os.environ.get("LISTEN_PID") == str(os.getpid())
    return list(enumerate(names.split(":"), _FIRST_FD)) if is_ours else []
