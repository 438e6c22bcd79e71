"""Defines the port through which a head serves volumes to clients outside the cluster.

A volume's steps start in this order and stop in reverse: mount, network namespace, services,
floating address. iSCSI has only the last two. A user's units start after the address. While they
are paused, they stay bound to the mount, but are neither started nor part of the status.
"""

from collections.abc import Sequence
from typing import Final, Protocol

import msgspec

from vastskyd.model.api.views.shares import ShareSession
from vastskyd.model.cluster.luns import Lun
from vastskyd.model.cluster.objects.services import GatewayReport, LocatedVersion, ObjectService
from vastskyd.model.cluster.serving import Serving, Share
from vastskyd.model.errors import DeviceError
from vastskyd.model.export_names import served_target
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.needs import (
    Account,
    GuardReport,
    MountPointState,
    Need,
    UnitCondition,
    Unmet,
)

WITHDRAWAL_S: Final = 50.0
"""As in vastsky-withdraw.timer."""


class PreviousVersion(msgspec.Struct, frozen=True):
    """A snapshot that SMB clients can browse."""

    name: str
    """Its time in UTC, as %Y%m%d-%H%M%S."""
    device: str


class Follower(msgspec.Struct, frozen=True):
    """Another volume that a volume's units use, or that its servers or its target export."""

    volume: VolumeId
    epoch: int | None = None
    """That of its attachment; None if it is not attached to this head, or is leaving."""
    mount_point: str = ""
    """Empty if the units use its device."""
    name: str = ""
    share: Share | None = None
    """Both are set for a further export of a share."""
    device: str = ""
    lun: Lun = Lun()
    discards: bool = False
    """These three are set for a LUN of an iSCSI target, once initiators may use its device."""


class ServedVolume(msgspec.Struct, frozen=True):
    """A volume's device and its services. `name` to `cipher_device` are set only for a mount."""

    volume: VolumeId
    device: str
    serving: Serving
    name: str = ""
    size_bytes: int = 0
    """The size of the device, to which the file system is grown."""
    history: str = ""
    """Differs in a clone, and after a rollback or adoption: clients must not reclaim NFS locks."""
    versions: tuple[PreviousVersion, ...] = ()
    objects: ObjectService | None = None
    """Set for a volume of an object store. Its floating address is in the host's namespace."""
    encrypted: bool = False
    """If so, unwritten blocks do not read as zeros."""
    cipher_device: str = ""
    """The device below dm-crypt, while `Mount.if_blank` needs it."""
    discards: bool = False
    """Whether iSCSI initiators may trim the volume."""
    followers: tuple[Follower, ...] = ()
    """Empty if it is only mounted. Its services stop before a follower is unmounted."""
    may_fail_over: bool = False
    """If so, the host withdraws the address once vastskyd has been away for WITHDRAWAL_S."""
    lun: Lun = Lun()

    @property
    def mount_point(self) -> str:
        """Empty for iSCSI."""
        return self.serving.mount_point(self.name)

    def ends_blank_check(self, old: "ServedVolume") -> bool:
        """Whether the volume is now to be formatted without the check that `old` may still run."""
        before, now = old.serving.mount, self.serving.mount
        return bool(before and now and before.if_blank and now.create and not now.if_blank)

    @property
    def exports(self) -> tuple[tuple[Follower, Share], ...]:
        """The further exports of a share."""
        return tuple((each, each.share) for each in self.followers if each.share is not None)

    @property
    def target(self) -> str:
        """The name of its iSCSI target; empty for a mount."""
        return "" if self.serving.mount else self.serving.target or served_target(self.volume)

    @property
    def disks(self) -> tuple[Follower, ...]:
        """The LUNs of its iSCSI target, beginning with its own; empty for a mount."""
        own = Follower(self.volume, device=self.device, lun=self.lun, discards=self.discards)
        return () if self.serving.mount else (own, *(e for e in self.followers if e.device))

    def continues_target(self, old: "ServedVolume") -> bool:
        """Whether both are one iSCSI target, whose sessions can continue. A LUN that initiators
        still expect must not vanish, because their commands would fail instead of waiting."""
        before = {each.volume: (each.device, each.lun) for each in old.disks}
        return (
            bool(old.serving.initiators)  # a target that is only partly set up has none
            and (old.target, old.serving.address) == (self.target, self.serving.address)
            and all(before.get(e.volume) in (None, (e.device, e.lun)) for e in self.disks)
            and not self.loses_follower(old)
        )

    def has_follower(self, volume: VolumeId) -> bool:
        return any(each.volume == volume for each in self.followers)

    def has_smb_export(self, volume: VolumeId) -> bool:
        return any(each.volume == volume and share.smb for each, share in self.exports)

    def differs_only_in_followers(self, other: "ServedVolume") -> bool:
        return msgspec.structs.replace(other, followers=self.followers) == self

    def loses_follower(self, old: "ServedVolume") -> bool:
        """Whether the attachment that `old` uses has ended for a volume that still follows."""
        used = {each.volume: each.epoch for each in old.followers if each.epoch is not None}
        return any(used.get(each.volume, each.epoch) != each.epoch for each in self.followers)


class Interruption(msgspec.Struct, frozen=True):
    """A step that has ended, or that systemd has restarted."""

    unit: str = ""
    """Empty if another program has undone a step, as by removing the iSCSI target."""
    restarts: int = 0
    """How often systemd has restarted it since anything else last started it. `serve` may reset
    this."""
    running: bool = False
    cause: str = ""
    """How it has ended; empty if it runs or is starting."""


class PendingStep(msgspec.Struct, frozen=True):
    """A unit that systemd is starting, reloading or stopping."""

    unit: str
    is_mount: bool = False
    """Whether it is the step that checks, creates, grows and mounts the file system."""
    is_stopping: bool = False


class ServiceStatus(msgspec.Struct, frozen=True):
    mounted: bool = False
    ready: bool = False
    """Whether all steps have started, and clients can reach the address."""
    problem: str = ""
    """Which step has failed, and why. Empty while steps are only starting."""
    disconnected: bool = False
    """Whether `disconnect` was called since the last `stop`, or the iSCSI target was changed."""
    gateway: GatewayReport | None = None
    """Set while the volume's gateway runs."""
    space: tuple[int, int] = (0, 0)
    """The used and available bytes of a mounted file system, except an object store's."""
    old_acls: bool = False
    """Whether 0.7.0 has created this share in a domain, and its ACLs have not been reset."""
    starting: bool = False
    """Whether a step is still starting, as during a file system check or a database's recovery."""
    stopped: bool = False
    """Whether a step has failed or ended, for a reason other than the volume's contents."""
    interruptions: tuple[Interruption, ...] = ()
    idle: str = ""
    """Why a user's units serve nobody although they have started. It is only reported, because
    neither a restart nor another head would help."""
    address_warning: str = ""
    """A fault of the floating address that leaves its clients served, and is only reported."""

    @property
    def restarts(self) -> int:
        """How often systemd itself has restarted the running steps."""
        return sum(each.restarts for each in self.interruptions if each.running)


class CommonFaultError(DeviceError):
    """The services would presumably have the same fault on every head."""


class NotGrownError(CommonFaultError):
    """A volume without servers is mounted and usable, but its file system was not grown, or its
    previous versions were not mounted."""


class VolumeTarget(Protocol):
    async def served(self) -> tuple[ServedVolume, ...]:
        """Returns the served volumes, including those of an earlier vastskyd. A volume whose steps
        were interrupted is included, and differs from any that could be wanted or is not ready."""

    async def status(self, volume: VolumeId) -> ServiceStatus:
        """Returns the state of a served volume, and announces its address again. This does not
        access the volume, except once to record that its owner's group was renumbered."""

    async def pending(self, volume: VolumeId) -> PendingStep | None:
        """Returns the unit that a `serve` or `stop` in progress waits for, if any. This changes
        nothing, and does not access the volume."""

    async def initiators(self, volume: VolumeId) -> tuple[str, ...]:
        """Returns the connected clients: iSCSI initiator names, or the addresses that have a TCP
        connection to a mounted volume's floating address."""

    async def locate(self, volume: VolumeId, bucket: str, key: str) -> tuple[LocatedVersion, ...]:
        """Asks the volume's gateway for the versions of an object, for at most 10 s. Raises
        NotFoundError for a missing bucket, and DeviceError if there is no answer."""

    async def sessions(self, volume: VolumeId) -> list[tuple[int, ShareSession]]:
        """Returns the SMB sessions, each with the server process of its connection. Raises
        DeviceError if the server does not answer."""

    async def end_sessions(self, volume: VolumeId, processes: set[int]) -> None:
        """Closes these connections, and returns when their files are free. Raises DeviceError if
        that takes too long, as while the volume's I/O is held."""

    async def missing_packages(self) -> dict[str, str]:
        """Maps each name of `Serving.servers` that is not installed to the package's name.
        Heads call this every few seconds, so it must not start a process."""

    async def networks(self) -> tuple[str, ...]:
        """Returns the networks in which this host can add a floating address; none if they are not
        known. It is called as often as `missing_packages`."""

    async def linked_networks(self) -> tuple[str, ...] | None:
        """Returns those of `networks` whose interface has a carrier; None if that is unknown."""

    async def address_holder(self, address: str) -> str:
        """Asks the address's network whether a machine has it, for less than a second. Returns its
        link-layer address, "localhost" for this host, or "" if none answers or none can be asked.
        `address` has a prefix length."""

    async def unmet(self, needs: Sequence[Need], mount_points: Sequence[str] = ()) -> list[Unmet]:
        """Returns the units, accounts, programs, files and kernel modules that this host is known
        to lack, except at `mount_points`. This starts no unit, and accesses no volume."""

    async def accounts(self, needs: Sequence[Need]) -> list[Account]:
        """Returns the ids of the units' users and groups, and of the users among the needs. It
        returns none if there are no units, or if the ids cannot be determined."""

    async def inspect_mount_points(self, paths: Sequence[str]) -> list[MountPointState]:
        """Returns the state of those paths that overlap no served volume. It accesses no volume."""

    async def conditions(self) -> tuple[UnitCondition, ...]:
        """Returns the conditions that `guard` has given to units. They survive a reboot."""

    async def sealed(self) -> tuple[str, ...]:
        """Returns the paths that `guard` has sealed, or `serve` for a mount without units."""

    async def guard(
        self, conditions: Sequence[UnitCondition], sealed: Sequence[str]
    ) -> GuardReport:
        """Gives units exactly these conditions, and makes the unused default mount points refuse
        writes. So do exactly the `sealed` paths, unless they have files. Nothing keeps `serve` from
        starting a unit. Heads call this every few seconds, so it starts a process only for a
        change. It accesses no volume."""

    async def serve(self, volume: ServedVolume) -> str:
        """Starts the steps that are not running, and then returns `ServiceStatus.idle`.

        A running iSCSI target may differ as far as `continues_target` allows. It raises BusyError
        if a further LUN is in use on the head, after it has applied the other changes.

        The settings of a mounted volume may differ from the present ones, except for `device`: only
        the affected steps are reloaded or restarted. The followers' mounts must be served already;
        a change of followers restarts nothing. Raises DeviceError if a step fails."""

    async def withdraw_address(self, volume: VolumeId) -> None:
        """Stops answering for the floating address until the next `serve`. Connections stay open.
        Does nothing if the volume has no address."""

    async def disconnect(self, volume: VolumeId) -> None:
        """Cuts all clients off, without waiting for I/O in flight. When it returns, no client can
        learn how a request ended; units without an address have been killed. Does nothing if the
        volume is not served. A volume that has it as a follower is disconnected too.

        It may be called during `stop`, and after a `serve` that was cancelled or whose vastskyd
        died. Until `stop`, neither that `serve`, a later one nor systemd may undo it."""

    async def stop(self, volume: ServedVolume) -> None:
        """Stops all steps and releases the device. Returns when all requests have completed.
        The units that have its mount as a follower stop first.

        Raises BusyError if another program still uses the mount. After `disconnect`, such a mount
        is detached instead."""
