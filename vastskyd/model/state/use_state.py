"""Defines the desired and the reported state of the uses of shared volumes."""

from enum import StrEnum

from vastskyd.model.cluster.records import Encryption
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.record import SparseRecord
from vastskyd.model.state.crypt_state import CryptSpec


class UserSpec(SparseRecord):
    """Another host that uses a volume, as its head knows it."""

    node: NodeId
    number: int
    addresses: tuple[str, ...] = ()
    revoked: bool = False
    """Stop its export server, and report `number` when that has ended."""
    port: int = 0
    """The port of the host's vastskyd."""


class UseSpec(SparseRecord):
    """The desired state of a shared volume on a host that uses it."""

    volume: VolumeId
    number: int
    name: str
    size_bytes: int
    attached: bool
    """If false, remove its devices unless they are in use."""
    head: NodeId
    epoch: int
    encryption: Encryption
    addresses: tuple[str, ...] = ()
    """The head's address in each data network; empty while it does not run the volume."""
    port: int = 0
    """The port of the head's vastskyd."""
    sector_bytes: int = 0
    for_guest: bool = False
    crypt: CryptSpec | None = None
    """If set, the sizes in this spec and in the host's report include the LUKS header."""


class UseCondition(StrEnum):
    ATTACHING = "attaching"  # it has no device yet
    ACTIVE = "active"
    WAITING = "waiting"  # its I/O is queued
    IN_USE = "in-use"  # should be detached, but is in use
    DETACHING = "detaching"
    GONE = "gone"


class UseStatus(SparseRecord):
    """A use, as its host sees it. `epoch` is that of the desired state."""

    volume: VolumeId
    number: int
    epoch: int
    condition: UseCondition
    size_bytes: int = 0
    users: tuple[str, ...] = ()
    """The programs and devices that keep it from being detached."""
    message: str = ""
    error_code: str = ""
    hint: str = ""
    name: str = ""
    """The name that its device has in /dev/vastsky; empty without one."""
