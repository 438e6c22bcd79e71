"""Forms and parses the names of exports, their servers and their targets."""

import hashlib

from vastskyd.model.ids import ExtentId, NodeId, VolumeId

IQN_PREFIX = "iqn.2026-01.org.vastsky:"
NQN_PREFIX = "nqn.2026-01.org.vastsky:"
LONG_EXPORT_KEY_DIGITS = 48
"""A key of this length tells an NVMe target that the head uses a secret NQN. DH-HMAC-CHAP accepts
keys of 32, 48 and 64 bytes."""


def export_name(extent: ExtentId, export_key: str) -> str:
    return f"{extent}-{export_key}"


def write_back_name(name: str) -> str:
    """Returns the name of an export while it is in write-back mode. A head therefore cannot connect
    to it unknowingly."""
    return f"{name}.write-back"


def export_key(extent: ExtentId, name: str) -> str:
    """Returns the key contained in an export's name.

    >>> export_key(ExtentId("e1"), export_name(ExtentId("e1"), "key"))
    'key'
    """
    return name.removeprefix(f"{extent}-")


def served_target(volume: VolumeId) -> str:
    """Returns the name of the iSCSI target that serves a volume to external initiators."""
    return f"{IQN_PREFIX}volume.{volume}"


def use_server_name(volume: VolumeId, user: NodeId) -> str:
    """Returns the name of the server that exports a shared volume to a host. It is part of a
    socket's path, which has no space for a long host name."""
    return f"{volume}.{hashlib.sha256(user.encode()).hexdigest()[:16]}"


def is_use_server(name: str) -> bool:
    """Tells these servers from those of extents, which have the name of a head."""
    return "." in name


def use_server_volume(name: str) -> VolumeId:
    return VolumeId(name.partition(".")[0])


def export_unit(head: NodeId) -> str:
    return f"vastsky-export@{head}.service"
