"""Sends NBD requests over a socket."""

import struct
from typing import Any

from tests.transports.nbd_client import NbdClient
from vastskyd.ports.transport import Export
from vastskyd.transports.nbd import qmp_commands


def over_socket(add_node: Any) -> Any:
    """Returns `add_node` changed so that the disk below the node is a server on a socket."""

    def command(export: Export, device: str) -> qmp_commands.Command:
        name, node = add_node(export, device)
        node["file"] = {"driver": "nbd", "server": {"type": "unix", "path": device}, "export": "d"}
        return name, node

    return command


def send_write(client: NbdClient, content: bytes) -> None:
    """Sends a write without waiting for the answer."""
    header = struct.pack(">IHHQQI", 0x25609513, 0, 1, 9, 0, len(content))
    client._socket.sendall(header + content)
