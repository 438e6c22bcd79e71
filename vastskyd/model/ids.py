"""Defines the id types and validates user-chosen names.

Each id is a string with its own type, so that mypy distinguishes a disk id from a volume id. Users
name nodes after their hosts; all other ids are random.
"""

import re
from typing import NewType

from vastskyd.model.errors import InvalidError

NodeId = NewType("NodeId", str)
ClusterId = NewType("ClusterId", str)
DiskId = NewType("DiskId", str)
ExtentId = NewType("ExtentId", str)
VolumeId = NewType("VolumeId", str)
JobId = NewType("JobId", str)

# md's array UUID is 128 bits: 96 bits of volume and 32 bits of segment number.
VOLUME_ID_DIGITS = 24
SHORT_ID_DIGITS = 16

# The directory in /dev/vastsky that has a link for each volume's id.
BY_ID = "by-id"

# Among standby heads, all suitable heads; unless a node has this name.
ANY_HEAD = NodeId("any")

_VOLUME_ID = re.compile(rf"[0-9a-f]{{{VOLUME_ID_DIGITS}}}")
_NODE = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")
# With the longest volume name it fits the 127 bytes of a device-mapper name.
_SNAPSHOT_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,39}")
_SNAPSHOT_CONTENT = re.compile(rf"[0-9a-f]{{{VOLUME_ID_DIGITS}}}\.[0-9]{{1,8}}")
_CLASS_NAME = re.compile(r"[a-z0-9][a-z0-9-]{0,31}")
_VOLUME_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")


def node_id(text: str) -> NodeId:
    """Returns the text as a node's name: a host name label with at most 63 lower-case characters.

    >>> node_id("store1")
    'store1'
    """
    if not _NODE.fullmatch(text):
        raise InvalidError(
            f"{text!r} is not a node name",
            hint="use 1 to 63 lower-case letters, digits and inner hyphens, as in a host name",
        )
    return NodeId(text)


def is_volume_id(text: str) -> bool:
    return _VOLUME_ID.fullmatch(text) is not None


def volume_name(text: str) -> str:
    """Returns the text as a volume's name, which is also its name in /dev/vastsky."""
    if text == BY_ID:
        raise InvalidError(
            f"a volume cannot be named {text}: /dev/vastsky/{text} is reserved for the links by id",
            hint="choose another name",
        )
    if is_volume_id(text):
        raise InvalidError(
            f"a volume cannot be named {text}: the name has the form of a volume id",
            hint="choose another name",
        )
    if not _VOLUME_NAME.fullmatch(text):
        raise InvalidError(
            f"{text!r} is not a volume name",
            hint="use 1 to 64 letters (a to z), digits, dots, underscores and hyphens; begin with"
            " a letter or a digit",
        )
    return text


def class_name(text: str, of: str = "class") -> str:
    if not _CLASS_NAME.fullmatch(text):
        raise InvalidError(
            f"{text!r} is not a {of} name",
            hint="use 1 to 32 lower-case letters, digits and hyphens; begin with a letter or a"
            " digit",
        )
    return text


def check_rack(text: str) -> None:
    if not re.fullmatch(r"[A-Za-z0-9._-]{0,63}", text):
        raise InvalidError("a rack's name has at most 63 letters, digits and ._-")


def snapshot_name(text: str) -> str:
    """Validates a snapshot name, which is the part after the @ in VOLUME@SNAPSHOT."""
    if not _SNAPSHOT_NAME.fullmatch(text):
        raise InvalidError(
            f"{text!r} is not a snapshot name",
            hint="use 1 to 40 letters (a to z), digits, dots, underscores and hyphens; begin with a"
            " letter or a digit",
        )
    return text


def snapshot_content(text: str) -> str:
    """Validates a snapshot's content id: a volume id, a dot and the snapshot's number in that
    volume.
    """
    if not _SNAPSHOT_CONTENT.fullmatch(text):
        raise InvalidError(
            f"{text!r} is not a snapshot content id",
            hint="`vastskyctl volume show NAME@SNAPSHOT --json` shows it",
        )
    return text
