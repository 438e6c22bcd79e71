"""Builds the commands for an export server, and decodes its answers.

A running server keeps all that a restarted vastskyd has to know about it: an export's id contains
its epoch and name, the name of its node contains the extent, and a small object has the server's
settings. QEMU allows letters, digits and "-._" in ids, and 31 bytes in names of nodes.
"""

import re
from pathlib import Path
from typing import Any

import msgspec

from vastskyd.model.cluster.records import Encryption
from vastskyd.model.errors import DECODE_ERRORS, DamagedError, InvalidError
from vastskyd.model.export_names import write_back_name
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.record import Record
from vastskyd.ports.transport import Export, ExportServer
from vastskyd.transports.nbd.handshake import WRITE_THROUGH

SETTINGS_ID = "vastsky-settings"
_TLS_ID = "vastsky-tls"
_AUTHZ_ID = "vastsky-authz"
# Marks the settings of a server on a Unix socket.
_ON_SOCKET = "unix:"

# Linux AIO, not io_uring: some distributions and administrators switch io_uring off
# (kernel.io_uring_disabled), and with cache.direct both keep the queue full.
AIO = "native"

# QEMU's own default is 100 in newer versions. A head has a connection per extent and network.
_CONNECTIONS_MAX = 8192

_EXPORT_ID = re.compile(r"e-(\d{1,19})-([A-Za-z0-9._-]{1,200})")
_EXTENT = re.compile(r"[0-9a-f]{16}")

Command = tuple[str, dict[str, Any]]


class _Settings(Record):
    port: int
    addresses: tuple[str, ...]
    encryption: Encryption


def start_server(server: ExportServer, tls_dir: Path, socket: Path | None) -> tuple[Command, ...]:
    """Returns the commands that make an idle daemon the head's server. With `socket`, it listens
    only there, without TLS. The settings come last, so a server that has them was set up
    completely."""
    inet = {"host": listen_host(server.addresses), "port": str(server.port)}
    options = {"max-connections": _CONNECTIONS_MAX, "addr": {"type": "inet", "data": inet}}
    commands: list[Command] = []
    if socket:
        options["addr"] = {"type": "unix", "data": {"path": str(socket)}}
    elif server.encryption is Encryption.TLS:
        commands = [_credentials(tls_dir), _authorization(server.client or server.head)]
        options |= {"tls-creds": _TLS_ID, "tls-authz": _AUTHZ_ID}
    commands.append(("object-add", {"qom-type": "authz-list", "id": WRITE_THROUGH}))
    settings = write_settings(server, on_socket=socket is not None)
    return (*commands, ("nbd-server-start", options), settings)


def _credentials(tls_dir: Path) -> Command:
    """Returns the command that loads the certificates in `tls_dir`: ca-cert.pem, server-cert.pem
    and server-key.pem, as QEMU names them.
    """
    return "object-add", {
        "qom-type": "tls-creds-x509",
        "id": _TLS_ID,
        "dir": str(tls_dir),
        "endpoint": "server",
        "verify-peer": True,
        # With TLS 1.3, a session ticket would follow the handshake, and reach the kernel's NBD.
        "priority": "NORMAL:%NO_TICKETS",
    }


def _authorization(head: NodeId) -> Command:
    rule = {"match": f"CN={head}", "policy": "allow", "format": "exact"}
    return "object-add", {
        "qom-type": "authz-list",
        "id": _AUTHZ_ID,
        "policy": "deny",
        "rules": [rule],
    }


def listen_host(addresses: tuple[str, ...]) -> str:
    """Returns the wildcard address to listen on. With an empty one, QEMU also listens on IPv6."""
    return "" if any(":" in address for address in addresses) else "0.0.0.0"  # noqa: S104


def write_settings(server: ExportServer, *, on_socket: bool) -> Command:
    settings = _Settings(port=server.port, addresses=server.addresses, encryption=server.encryption)
    return "object-add", {
        "qom-type": "authz-simple",
        "id": SETTINGS_ID,
        "identity": _ON_SOCKET * on_socket + msgspec.json.encode(settings).decode(),
    }


def read_settings(head: NodeId, text: object) -> ExportServer:
    """Returns the server's settings. Raises DamagedError if write_settings did not write them."""
    try:
        settings = msgspec.json.decode(str(text).removeprefix(_ON_SOCKET), type=_Settings)
    except DECODE_ERRORS as error:
        raise DamagedError(f"the settings of the export server for {head}: {error}") from error
    return ExportServer(head, settings.port, settings.addresses, settings.encryption)


def node_name(extent: ExtentId) -> str:
    return f"x-{extent}"


def export_id(export: Export) -> str:
    """Returns the id of the export in the server. Raises InvalidError if the name cannot be read
    back from it."""
    text = f"e-{export.epoch}-{export.name}"
    if not (_EXPORT_ID.fullmatch(text) and _EXTENT.fullmatch(export.extent)):
        raise InvalidError(f"an export cannot be named {export.extent!r}, {export.name!r}")
    return text


def add_aio_node(export: Export, device: str) -> Command:
    """Returns the command that opens the device for Linux AIO. Without free AIO requests, QEMU
    silently falls back to its thread pool, where only `add_node` is safe.

    It ignores discards: some disks return arbitrary data for discarded blocks, so the legs of a
    segment would differ, and every scrub would report it.
    """
    return "blockdev-add", {
        "driver": "raw",
        "node-name": node_name(export.extent),
        "discard": "ignore",
        "detect-zeroes": "off",
        "cache": {"direct": True, "no-flush": False},
        "file": {
            "driver": "host_device",
            "filename": device,
            "aio": AIO,
            "cache": {"direct": True, "no-flush": False},
        },
    }


def add_node(export: Export, device: str) -> Command:
    """Returns the command that opens the device for QEMU's thread pool, which is slower.

    Devices on a volume need that: submitting a write to md blocks while a leg queues I/O, which
    would stall the whole server. QEMU also uses the pool for writes to parts of a sector.

    In the pool, QEMU 10.0 skips the flush of a FUA write if no other write has completed since the
    last flush (block/file-posix.c, raw_co_prw). Above a driver without FUA, the generic layer
    flushes instead, and does so correctly (block/io.c, bdrv_driver_pwritev). blklogwrites is such a
    driver, and passes all other requests on. Its log is discarded.
    """
    name, node = add_aio_node(export, device)
    without_fua = {"driver": "blklogwrites", "log": {"driver": "null-co"}}
    return name, node | without_fua | {"file": node["file"] | {"aio": "threads"}}


def read_devices(nodes: list[Any]) -> dict[ExtentId, str]:
    """Decodes query-named-block-nodes, and returns the device that is open for each extent."""
    named = ((str(item.get("node-name")), item) for item in nodes if isinstance(item, dict))
    return {
        ExtentId(name.removeprefix("x-")): device_of(str(item.get("file")))
        for name, item in named
        if name.startswith("x-")
    }


def device_of(filename: str) -> str:
    """Decodes a node's file name. For a threaded node, QEMU reports its options instead."""
    if not filename.startswith("json:"):
        return filename
    return str(msgspec.json.decode(filename.removeprefix("json:")).get("file", {}).get("filename"))


def add_volume_node(export: Export, device: str) -> Command:
    """Returns the command that opens a shared volume.

    It passes discards on, which only a thin device accepts. Image locking would keep the servers of
    other users from opening the device.
    """
    name, node = add_node(export, device)
    return name, node | {"discard": "unmap", "file": node["file"] | {"locking": "off"}}


def add_export(export: Export, *, write_back: bool = False) -> Command:
    """Returns the command that adds the export.

    Only a head that checks for lost caches may get `write_back`. A storage host or disk that lost
    power might return without its cached writes before its leg was dropped. Nothing else would
    restore these writes, and the head's next flush would succeed.
    """
    return "block-export-add", {
        "type": "nbd",
        "id": export_id(export),
        "node-name": node_name(export.extent),
        "name": write_back_name(export.name) if write_back else export.name,
        "writable": True,
        "writethrough": not write_back,
    }


def with_promise(add: Command, objects: object) -> Command:
    """Returns the command so that a write-through export tells its head to omit flushes.

    `objects` is qom-list of /objects. Servers that 0.4.0 started lack the marker from
    start_server; they can acknowledge a write before its flush (see add_node).
    """
    name, arguments = add
    items = objects if isinstance(objects, list) else []
    if arguments["writethrough"] and any(item.get("name") == WRITE_THROUGH for item in items):
        return name, arguments | {"description": WRITE_THROUGH}
    return add


def read_exports(head: NodeId, answer: object) -> tuple[Export, ...]:
    """Decodes query-block-exports. This includes exports that are being removed, since they still
    reach the device.

    Raises DamagedError if the server has an export that vastskyd did not name.
    """
    if not isinstance(answer, list):
        raise DamagedError(f"the export server for {head} did not answer with a list")
    return tuple(_read_export(head, item) for item in answer)


def _read_export(head: NodeId, item: object) -> Export:
    members = item if isinstance(item, dict) else {}
    match = _EXPORT_ID.fullmatch(str(members.get("id")))
    extent = str(members.get("node-name")).removeprefix("x-")
    if match is None or not _EXTENT.fullmatch(extent):
        raise DamagedError(f"the export server for {head} serves something unknown: {item}")
    return Export(head, ExtentId(extent), int(match[1]), match[2])


def major_version(answer: object) -> int:
    """Decodes query-version. Returns 0 if it is not understood."""
    match answer:
        case {"qemu": {"major": int(major)}}:
            return major
    return 0


def draining_exports(head: NodeId, answer: list[Any]) -> tuple[Export, ...]:
    """Returns the exports that query-block-exports shows as being removed."""
    return read_exports(head, [item for item in answer if item.get("shutting-down") is True])
