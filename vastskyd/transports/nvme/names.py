"""Names NVMe subsystems and hosts, and derives the authentication keys of both sides.

Each extent has its own subsystem. Its name contains the epoch, so a fenced head no longer finds it.
"""

import base64
import hashlib
import re
import uuid
import zlib

from vastskyd.model.export_names import LONG_EXPORT_KEY_DIGITS, NQN_PREFIX, export_key, export_name
from vastskyd.model.ids import ExtentId, NodeId

_SUBSYSTEM = re.compile(re.escape(NQN_PREFIX) + r"extent\.([0-9a-f]{16})\.(\d{1,10})")
_HOST = re.compile(
    re.escape(NQN_PREFIX) + r"head\.([a-z0-9-]{1,63})(?:\.[0-9a-f]{32})?\.[0-9a-f]{16}\.\d{1,10}"
)
# The form of a key in NVMe Base Specification 2.0, 8.13.5.8. 00: it is used as it is.
_KEY = "DHHC-1:00:{}:"
_CHECKSUM_BYTES = 4


def subsystem_name(extent: ExtentId, epoch: int) -> str:
    return f"{NQN_PREFIX}extent.{extent}.{epoch}"


def parse_subsystem(name: str) -> tuple[ExtentId, int] | None:
    """Returns the extent and the epoch, None if the subsystem is not vastskyd's."""
    match = _SUBSYSTEM.fullmatch(name)
    return None if match is None else (ExtentId(match[1]), int(match[2]))


def host_name(head: NodeId, extent: ExtentId, epoch: int, secret: str = "") -> str:
    """Returns the head's NQN for the extent. Keys belong to NQNs, so each extent has its own."""
    return ".".join(filter(None, (f"{NQN_PREFIX}head", head, secret, extent, str(epoch))))


def secret_host_name(head: NodeId, extent: ExtentId, epoch: int, name: str) -> str:
    """Returns the head's NQN for the export `name`.

    Newer kernels authenticate only the admin queue, and accept an I/O queue from anyone who knows
    both NQNs (drivers/nvme/target/auth.c, nvmet_check_auth_status). So it contains a secret.
    """
    if len(export_key(extent, name)) < LONG_EXPORT_KEY_DIGITS:  # stored in an old attachment
        return host_name(head, extent, epoch)
    return host_name(head, extent, epoch, hashlib.sha256(f"host {name}".encode()).hexdigest()[:32])


def parse_host(name: str) -> NodeId | None:
    match = _HOST.fullmatch(name)
    return None if match is None else NodeId(match[1])


def is_host_of(name: str, extent: ExtentId, epoch: int) -> bool:
    return parse_host(name) is not None and name.endswith(f".{extent}.{epoch}")


def host_id(name: str) -> str:
    """Returns a host id for the host NQN. The kernel refuses two NQNs with the same id."""
    return str(uuid.uuid5(uuid.NAMESPACE_URL, name))


def head_key(extent: ExtentId, name: str) -> str:
    """Returns the key with which the head proves that it knows the export's name.

    >>> head_key(ExtentId("1" * 16), f"{'1' * 16}-{'a' * 32}")
    'DHHC-1:00:YWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWF3F7HK:'
    """
    return _format_key(export_key(extent, name).encode())


def target_key(name: str) -> str:
    """Returns the key with which the storage host authenticates itself."""
    return _format_key(hashlib.sha256(f"target {name}".encode()).digest())


def parse_export_name(extent: ExtentId, key: str) -> str:
    """Returns the export's name, from the head's key; empty if it is no such key.

    >>> parse_export_name(ExtentId("1" * 16), head_key(ExtentId("1" * 16), f"{'1' * 16}-key"))
    '1111111111111111-key'
    """
    encoded = key.removeprefix("DHHC-1:00:").removesuffix(":")
    secret = base64.b64decode(encoded)[:-_CHECKSUM_BYTES].decode("ascii", "replace")
    return export_name(extent, secret) if secret else ""


def _format_key(secret: bytes) -> str:
    checksum = zlib.crc32(secret).to_bytes(_CHECKSUM_BYTES, "little")
    return _KEY.format(base64.b64encode(secret + checksum).decode())
