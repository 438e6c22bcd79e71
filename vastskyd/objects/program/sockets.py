"""Opens the listening sockets, notifies systemd, and loads the S3 endpoint's certificate."""

import errno
import logging
import os
import socket
import ssl
from pathlib import Path
from typing import Final, NoReturn

from vastskyd.objects.errors import ConfigError
from vastskyd.objects.program.plan import Address

BACKLOG: Final = 1024
# ip(7): allows an address that the host does not have yet. It applies to IPv6 sockets too.
_IP_FREEBIND: Final = 15

log = logging.getLogger(__name__)


def listen(address: Address, option: str, count: int = 1) -> list[socket.socket]:
    """Returns `count` sockets among which the kernel distributes the address's connections."""
    sockets: list[socket.socket] = []
    try:
        family, _, _, _, resolved = socket.getaddrinfo(*address, type=socket.SOCK_STREAM)[0]
        for _ in range(count):
            listener = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            # The first bind is exclusive, so that it cannot join another gateway's sockets.
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, bool(sockets))
            listener.bind(sockets[0].getsockname() if sockets else resolved)
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, count > 1)
            listener.listen(BACKLOG)
            sockets.append(listener)
    except UnicodeError as error:
        raise ConfigError(f"{option}: {address.host} is not a valid host name") from error
    except OSError as error:
        reason = "the port is in use" if error.errno == errno.EADDRINUSE else error.strerror
        raise ConfigError(
            f"cannot listen on {address}: {reason}; choose another address with {option}"
        ) from error
    return sockets


def listen_everywhere(floating: str, port: int) -> list[socket.socket]:
    """Listens on a floating address, or else on all addresses. Port 0 means not at all."""
    sockets: list[socket.socket] = []
    for host in (floating,) if floating else ("0.0.0.0", "::"):  # noqa: S104
        try:
            if port:
                sockets.append(_listen_freely(Address(host, port)))
        except OSError as error:
            if floating or error.errno != errno.EAFNOSUPPORT:
                raise ConfigError(
                    f"cannot listen on {Address(host, port)}: {error.strerror}"
                ) from error
    return sockets


def share(listener: socket.socket) -> socket.socket:
    """Returns another socket for the connections of one from `listen_everywhere`. That was bound
    exclusively, so it cannot have joined another gateway's sockets."""
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
    return _listen_freely(address_of(listener), shared=True)


def _listen_freely(address: Address, *, shared: bool = False) -> socket.socket:
    family = socket.AF_INET6 if ":" in address.host else socket.AF_INET
    listener = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, shared)
    listener.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
    if family == socket.AF_INET6:
        listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
    listener.bind(address)
    listener.listen(BACKLOG)
    return listener


def address_of(listener: socket.socket) -> Address:
    return Address(*listener.getsockname()[:2])


def notify(state: str) -> None:
    """Sends a message of the sd_notify(3) protocol."""
    if address := os.environ.get("NOTIFY_SOCKET"):
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
                channel.settimeout(5)
                channel.connect(f"\0{address[1:]}" if address.startswith("@") else address)
                channel.send(state.encode())
        except OSError as error:
            log.warning("cannot notify systemd at %s: %s", address, error)


def load_certificate(certificate: Path, key: Path) -> ssl.SSLContext:
    def refuse_password() -> NoReturn:
        raise ConfigError(f"{key} is encrypted; provide a key without a passphrase")

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    try:
        context.load_cert_chain(certificate, key, refuse_password)
    except OSError as error:
        raise ConfigError(
            f"{certificate} and {key} are not a PEM certificate and its key: {error.strerror}"
        ) from error
    return context
