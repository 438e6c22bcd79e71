"""Converts between object paths and the ids or names of nodes, disks, volumes and jobs."""

import re
from enum import StrEnum

import msgspec

from vastskyd.model.api.views import DiskView, LocalVolume, NodeView, VolumeView
from vastskyd.model.cluster.jobs import Job
from vastskyd.model.record import Record

BUS_NAME = "org.vastsky.Vastsky1"
ROOT = "/org/vastsky/Vastsky1"
NO_OBJECT = "/"  # stands for "no path": D-Bus has no empty paths

_PLAIN = re.compile(r"[A-Za-z0-9]")
_ELEMENT = re.compile(r"(?:[A-Za-z0-9]|_[0-9a-f]{2})+")
_ESCAPED = re.compile(rb"_([0-9a-f]{2})")


class Kind(StrEnum):
    """The kinds of objects. The values are the directories below the root path."""

    NODE = "nodes"
    DISK = "disks"
    VOLUME = "volumes"
    ATTACHMENT = "attachments"
    JOB = "jobs"


class ObjectRef(msgspec.Struct, frozen=True):
    """Identifies a D-Bus object by its kind and its id or name."""

    kind: Kind
    name: str

    @property
    def path(self) -> str:
        return f"{ROOT}/{self.kind}/{encode(self.name)}"

    @staticmethod
    def parse(path: str) -> "ObjectRef | None":
        directory, _, element = path.removeprefix(f"{ROOT}/").partition("/")
        if not path.startswith(f"{ROOT}/") or directory not in tuple(Kind):
            return None
        name = decode(element)
        return None if name is None else ObjectRef(Kind(directory), name)


def encode(name: str) -> str:
    """Returns the name as a path element.

    >>> encode("store1:/dev/sdb")
    'store1_3a_2fdev_2fsdb'
    """
    return "".join(
        char if _PLAIN.fullmatch(char) else "".join(f"_{byte:02x}" for byte in char.encode())
        for char in name
    )


def decode(element: str) -> str | None:
    """Returns the name that `encode` turned into this path element, or None if there is none."""
    if not _ELEMENT.fullmatch(element):
        return None
    decoded = _ESCAPED.sub(lambda match: bytes.fromhex(match[1].decode()), element.encode())
    try:
        name = decoded.decode()
    except UnicodeDecodeError:
        return None
    return name if encode(name) == element else None


def ref_of(record: Record) -> ObjectRef | None:
    match record:
        case NodeView():
            return ObjectRef(Kind.NODE, record.id)
        case DiskView():
            return ObjectRef(Kind.DISK, record.id or f"{record.node}:{record.path}")
        case VolumeView():
            return ObjectRef(Kind.VOLUME, record.id)
        case LocalVolume():
            return ObjectRef(Kind.ATTACHMENT, record.id)
        case Job():
            return ObjectRef(Kind.JOB, record.id)
    return None


def display_name(record: Record) -> str:
    match record:
        case NodeView():
            return record.id
        case DiskView():
            return f"{record.node}:{record.path}"
        case VolumeView() | LocalVolume():
            return record.name
        case Job():
            return record.about
    return ""
