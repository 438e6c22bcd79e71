"""Defines how a volume is served to machines outside the cluster: over iSCSI, or mounted for NFS,
SMB and other services that follow it from head to head."""

from collections.abc import Mapping
from typing import ClassVar, Final

from vastskyd.model.record import SparseRecord

MOUNT_ROOT: Final = "/srv/vastsky"
"""A served volume is mounted below this directory, under its name."""


class Mount(SparseRecord):
    """The head mounts the volume's file system."""

    create: bool = False
    """Whether to create an ext4 file system if the volume has no signature. The manager clears this
    after the first mount, so that a damaged file system is never overwritten."""
    owner: str = ""
    """The user who owns the mount point on every head, whatever its uid is there."""


class NfsNetwork(SparseRecord):
    """NFS clients that may mount a share."""

    network: str
    """In canonical form, with a prefix length."""
    read_only: bool = False
    root_squash: bool = True


class ShareUser(SparseRecord):
    """An SMB account that exists only in one share."""

    name: str
    uid: int
    nt_hash: str
    """32 hexadecimal digits. It is as secret as the password."""


class Share(SparseRecord):
    """The file servers of a mounted volume."""

    nfs: tuple[NfsNetwork, ...] = ()
    smb: bool = False
    users: tuple[ShareUser, ...] = ()


class Serving(SparseRecord):
    """The services of a volume. Without `mount`, it is served over iSCSI."""

    ADDED: ClassVar[Mapping[str, int]] = {"gateway": 2, "mount": 2, "units": 2, "share": 2}

    initiators: tuple[str, ...]
    """The IQNs of the allowed iSCSI initiators."""
    user: str
    secret: str
    """The CHAP secret for `user`."""
    address: str = ""
    """The floating address with its prefix length, which moves with the volume from head to head.
    Empty if clients use the head's own addresses.
    """
    gateway: str = ""
    """The default gateway of a mounted volume's services. Empty: the head's in that network."""
    mount: Mount | None = None
    units: tuple[str, ...] = ()
    """The systemd services that run while the volume is mounted."""
    share: Share | None = None
