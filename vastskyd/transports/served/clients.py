"""Lists the TCP clients of a network namespace, from /proc/PID/net/tcp (proc_net_tcp.rst)."""

import ipaddress
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

_ESTABLISHED, _LISTEN = "01", "0A"
_TABLE_MAX_BYTES = 1024 * 1024


def of_process(pid: int) -> tuple[str, ...]:
    """Returns the clients in the process's namespace; none if it has ended."""
    lines: list[str] = []
    for table in ("tcp", "tcp6"):
        with suppress(OSError), Path(f"/proc/{pid}/net/{table}").open(encoding="ascii") as file:
            lines += file.readlines(_TABLE_MAX_BYTES)[1:]
    return clients(lines)


def clients(lines: Iterable[str]) -> tuple[str, ...]:
    """Returns the remote addresses of the connections to listening ports."""
    sockets = [(*row[1].split(":"), row[2].split(":")[0], row[3]) for row in map(str.split, lines)]
    listening = {port for _, port, _, state in sockets if state == _LISTEN}
    remote = {
        _address(peer)
        for own, port, peer, state in sockets
        if state == _ESTABLISHED and port in listening and peer != own
    }
    return tuple(sorted(remote))


def _address(digits: str) -> str:
    words = (int(digits[at : at + 8], 16) for at in range(0, len(digits), 8))
    address = ipaddress.ip_address(b"".join(word.to_bytes(4, sys.byteorder) for word in words))
    return str(getattr(address, "ipv4_mapped", None) or address)
