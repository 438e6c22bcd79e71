"""Defines what a host reports to a manager that has lost its records.

All of it comes from the host's kernel, its disks and its own identity.
"""

from collections.abc import Mapping

import msgspec

from vastskyd.model.ages import Generations
from vastskyd.model.cluster.records import Encryption, Role, Transport
from vastskyd.model.cluster.serving import Share
from vastskyd.model.ids import DiskId, ExtentId, NodeId, VolumeId
from vastskyd.model.ondisk.disk_metadata import DiskDescription
from vastskyd.model.record import SparseRecord


class DiskInventory(SparseRecord):
    """An enrolled disk. `generation` counts metadata changes; `failed` is an error message."""

    id: DiskId
    path: str
    serial: str
    size_bytes: int
    generation: int
    failed: str = ""


class ExportServerInventory(SparseRecord):
    head: NodeId
    port: int
    addresses: tuple[str, ...]
    encryption: Encryption


class ExportInventory(SparseRecord):
    """An export. `export_key` is the secret part of its name."""

    head: NodeId
    extent: ExtentId
    epoch: int
    export_key: str
    transport: Transport = Transport.NBD


class SegmentInventory(SparseRecord):
    """A segment's array.

    `in_sync` lists the legs that md reads and writes. During a layout change the `others` also
    receive all writes; they count only if the disk metadata lists them.
    """

    index: int
    in_sync: tuple[ExtentId, ...]
    others: tuple[ExtentId, ...] = ()


class StackInventory(SparseRecord):
    """A volume's device stack on a head. `exposed`: the top device exists and is writable."""

    volume: VolumeId
    epoch: int
    exposed: bool
    segments: tuple[SegmentInventory, ...] = ()
    share: Share | None = None
    """The settings with which the head serves the volume as a share."""
    grants: tuple[str, ...] | None = None
    """`ObjectService.grants` of its gateway, if it has one."""


class HostInventory(SparseRecord):
    """A host's complete inventory.

    `revision` identifies its last desired state, or is 0 if it has received none since its daemon
    started. `unreadable` describes enrolled disks that cannot be read.
    """

    node: NodeId
    roles: tuple[Role, ...]
    addresses: tuple[str, ...]
    port: int
    rack: str
    revision: int
    disks: tuple[DiskInventory, ...] = ()
    unreadable: tuple[str, ...] = ()
    servers: tuple[ExportServerInventory, ...] = ()
    exports: tuple[ExportInventory, ...] = ()
    stacks: tuple[StackInventory, ...] = ()
    key_ids: tuple[str, ...] = ()
    witnessed: Generations = ()
    leader: NodeId | None = None
    """The sender of its desired state, while it has a session with that manager."""
    has_copy: bool = False
    """Whether it is a standby manager with a copy of the manager's records."""


class ArrayMember(SparseRecord):
    """A leg's device number in its md superblock, and those of the array's working members."""

    number: int
    working: tuple[int, ...]


class InventoriedHost(msgspec.Struct, frozen=True):
    """A host's inventory, with the metadata of its disks. `members` has the readable superblocks
    of the legs that a forced attach has omitted."""

    inventory: HostInventory
    descriptions: Mapping[DiskId, DiskDescription] = {}
    members: Mapping[ExtentId, ArrayMember] = {}
