"""Defines the actions by which a head changes its devices. Each is safe to repeat."""

import logging
from contextlib import suppress

import msgspec

from vastskyd.model.cluster.records import Encryption
from vastskyd.model.device_names import (
    ChangeName,
    CipherName,
    LegName,
    MaskName,
    MirrorName,
    PathName,
    PoolName,
    SplitName,
    VolumeDeviceName,
    array_uuid,
)
from vastskyd.model.errors import BusyError, DeviceError, NotFoundError, VastskyError
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.ranges import Range
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.ports.devicemapper import LinearTarget, MirrorTable
from vastskyd.ports.host import Kernel

log = logging.getLogger(__name__)


class Connect(msgspec.Struct, frozen=True):
    """Connects a leg through the first of the `endpoints` that answers, after the storage host
    `server` has closed the earlier connections. `port` is its vastskyd's (0: same as here).

    `Connections` runs this in the background: an unresponsive host must not delay other legs.

    `cached` are the earlier write-back connections. If the disk has lost the cache of one, the leg
    is not connected. `is_member`: an array has used the leg over an earlier connection.
    """

    extent: ExtentId
    epoch: int
    turn: int
    endpoints: tuple[Endpoint, ...]
    export_name: str
    encryption: Encryption
    server: NodeId
    port: int = 0
    write_back: bool = False
    cached: tuple[PathName, ...] = ()
    is_member: bool = False


class DeviceAction(msgspec.Struct, frozen=True):
    """An action that needs nothing but this host's kernel."""

    async def run(self, kernel: Kernel) -> None:
        raise NotImplementedError


Action = Connect | DeviceAction


class Disconnect(DeviceAction, frozen=True):
    device: str
    split: SplitName | None = None

    async def run(self, kernel: Kernel) -> None:
        await kernel.initiator.disconnect(self.device)
        if self.split is not None:
            await kernel.dm.remove(self.split.dm_name())


# --- legs ---------------------------------------------------------------------------------


class SetUpMultipath(DeviceAction, frozen=True):
    """With `split`, the leg reads from the device `extent`, if the kernel has dm-delay."""

    name: LegName
    paths: tuple[str, ...]
    size_bytes: int
    split: SplitName | None = None
    extent: str = ""
    mask: tuple[Range, ...] = ()
    stops: tuple[LegName, ...] = ()
    """Other legs, whose I/O must fail before the mask takes effect."""
    uncached: bool = False
    retry: bool = False
    """Reinstates the path, even if the leg has it already."""

    async def run(self, kernel: Kernel) -> None:
        dm, paths, size_bytes = kernel.dm, self.paths, self.size_bytes
        if self.split is not None:
            try:
                paths = (await dm.ensure_split(self.split, self.extent, paths[0], size_bytes),)
            except DeviceError as error:
                log.warning("leg %s is read through its export server: %s", self.name.extent, error)
        if self.mask:
            paths = (await dm.ensure_mask(MaskName.of(self.name), paths[0], self.mask, size_bytes),)
        for other in self.stops:
            await dm.replace_with_error(other.dm_name())
        await dm.ensure_leg(self.name, paths, size_bytes, self.uncached)
        if self.retry:
            await dm.retry_leg(self.name)


class StopQueueing(DeviceAction, frozen=True):
    """Fails the leg's held I/O. The other fields are set for a member of a raid1 array."""

    name: LegName
    array: str = ""
    leg: str = ""
    stale: bool = False

    async def run(self, kernel: Kernel) -> None:
        if self.array:
            with suppress(DeviceError, NotFoundError):
                await kernel.md.prepare_release(self.array, self.leg, stale=self.stale)
        await kernel.dm.stop_queueing(self.name)


class HoldLegIo(DeviceAction, frozen=True):
    """Makes the leg queue all I/O, as if it had no path."""

    name: LegName

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.hold_leg(self.name)


class FailLegIo(DeviceAction, frozen=True):
    """Makes all I/O of the leg fail from now on, including queued I/O."""

    name: LegName

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.replace_with_error(self.name.dm_name())


class UnmapLeg(DeviceAction, frozen=True):
    name: LegName

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.remove(self.name.dm_name())


# --- arrays -------------------------------------------------------------------------------


def _array_names(volume: VolumeId, segment: int) -> tuple[str, str]:
    return array_uuid(volume, segment), f"{volume}-{segment}"


async def former_members(kernel: Kernel, uuid: str, legs: tuple[str, ...]) -> tuple[str, ...]:
    """Returns the legs that carry the array's superblock."""
    superblocks = {leg: await kernel.md.superblock(leg) for leg in legs}
    return tuple(leg for leg, found in superblocks.items() if found and found.array_uuid == uuid)


class CreateArray(DeviceAction, frozen=True):
    volume: VolumeId
    segment: int
    legs: tuple[str, ...]
    copies: int
    size_bytes: int

    async def run(self, kernel: Kernel) -> None:
        uuid, name = _array_names(self.volume, self.segment)
        await kernel.md.create(uuid, name, self.legs, self.copies, self.size_bytes)


class SetArrayUuid(DeviceAction, frozen=True):
    volume: VolumeId
    number: int
    legs: tuple[str, ...]

    async def run(self, kernel: Kernel) -> None:
        await kernel.md.set_uuid(array_uuid(self.volume, self.number), self.legs)


class AssembleArray(DeviceAction, frozen=True):
    """`crashed` and `doubtful` are as in Md.merge_bitmaps."""

    volume: VolumeId
    segment: int
    legs: tuple[str, ...]
    crashed: bool = False
    doubtful: tuple[str, ...] = ()

    async def run(self, kernel: Kernel) -> None:
        uuid, name = _array_names(self.volume, self.segment)
        legs = await kernel.md.merge_bitmaps(uuid, self.legs, self.doubtful, crashed=self.crashed)
        if not legs:
            raise DeviceError(f"no leg of segment {self.segment} has a readable md superblock")
        await kernel.md.assemble(uuid, name, legs)


class FindArray(CreateArray, frozen=True):
    """Assembles the array from the legs that carry its superblock, or creates it if none does. For
    a segment whose records do not say whether its array was ever created."""

    async def run(self, kernel: Kernel) -> None:
        if legs := await former_members(kernel, array_uuid(self.volume, self.segment), self.legs):
            await AssembleArray(self.volume, self.segment, legs).run(kernel)
        else:
            await super().run(kernel)


class MakeWritable(DeviceAction, frozen=True):
    array: str

    async def run(self, kernel: Kernel) -> None:
        await kernel.md.make_writable(self.array)


class AddMember(DeviceAction, frozen=True):
    """Adds a leg to the array.

    It gets a full resync unless it was a member of this array before, and the array has a bitmap.
    `cached`: it may have lost writes that it had acknowledged. `source`: the only in-sync leg.
    """

    array: str
    leg: str
    extent: ExtentId
    volume: VolumeId
    number: int
    cached: bool = False
    source: str = ""

    async def run(self, kernel: Kernel) -> None:
        uuid = array_uuid(self.volume, self.number)
        fresh = not await former_members(kernel, uuid, (self.leg,))
        if self.source and not fresh:
            # md marks the leg as incomplete at once, even if the idle source has died unnoticed.
            await kernel.md.superblock(self.source)
        if self.cached and not fresh:
            fresh = not await kernel.md.adopt_bitmap(self.array, self.leg)
        await kernel.md.add(self.array, self.leg, fresh=fresh)


class FailMember(DeviceAction, frozen=True):
    array: str
    leg: str

    async def run(self, kernel: Kernel) -> None:
        await kernel.md.fail(self.array, self.leg)


class RemoveMember(DeviceAction, frozen=True):
    """If the leg returns, it also gets the regions that are now dirty on the member `survivor`."""

    array: str
    leg: str
    survivor: str = ""

    async def run(self, kernel: Kernel) -> None:
        if self.survivor:
            await kernel.md.adopt_bitmap(self.array, self.survivor)
        await kernel.md.remove(self.array, self.leg)


class ResizeArray(DeviceAction, frozen=True):
    """Changes the array's number of slots (raid devices)."""

    array: str
    places: int

    async def run(self, kernel: Kernel) -> None:
        await kernel.md.resize(self.array, self.places)


class RenewBitmap(DeviceAction, frozen=True):
    array: str

    async def run(self, kernel: Kernel) -> None:
        await kernel.md.renew_bitmap(self.array)


class SetWriteMostly(DeviceAction, frozen=True):
    array: str
    leg: str
    on: bool

    async def run(self, kernel: Kernel) -> None:
        await kernel.md.set_write_mostly(self.array, self.leg, on=self.on)


class ThawArray(DeviceAction, frozen=True):
    array: str

    async def run(self, kernel: Kernel) -> None:
        await kernel.md.thaw(self.array)


class ReleaseWrites(DeviceAction, frozen=True):
    """Releases the writes that md holds. They fail if every leg has failed by then."""

    array: str

    async def run(self, kernel: Kernel) -> None:
        await kernel.md.release_writes(self.array)


class StopArray(DeviceAction, frozen=True):
    array: str

    async def run(self, kernel: Kernel) -> None:
        await kernel.md.stop(self.array)


# --- mirrors ------------------------------------------------------------------------------


class SetUpMirror(DeviceAction, frozen=True):
    """Creates a mirror, or changes its legs."""

    name: MirrorName
    table: MirrorTable

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.ensure_mirror(self.name, self.table)


class FindMirror(SetUpMirror, frozen=True):
    """Creates a mirror from the legs that have every acknowledged write, for a segment whose
    records do not say which legs these are.
    """

    async def run(self, kernel: Kernel) -> None:
        newest = await kernel.dm.newest_legs(self.table.legs)
        table = self.table
        if newest != table.legs:
            log = table.log if table.log in newest else newest[0]
            table = msgspec.structs.replace(table, legs=newest, log=log, writable=False)
        await kernel.dm.ensure_mirror(self.name, table)


class FillMirror(SetUpMirror, frozen=True):
    """Adds a leg to a mirror, and resyncs it from the others."""

    extent: ExtentId

    @property
    def leg(self) -> str:
        return self.table.filled

    async def run(self, kernel: Kernel) -> None:
        # An idle source may have died unnoticed. This read is a call of its own, so that nothing
        # follows it after a timeout, when the leg's name may belong to another device.
        await kernel.dm.newest_legs(self.table.legs)
        await super().run(kernel)


class FailMirrorIo(DeviceAction, frozen=True):
    """Makes all I/O of the mirror fail from now on, including held I/O."""

    name: MirrorName

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.fail_mirror(self.name)


class RemoveMirror(DeviceAction, frozen=True):
    name: MirrorName

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.remove_mirror(self.name)


# --- changes of layout --------------------------------------------------------------------


class CopySegment(DeviceAction, frozen=True):
    """Copies a segment's device to one of another layout, and sends writes to both.

    Without a target, only the source is used.
    """

    name: ChangeName
    source: str
    target: str
    size_bytes: int

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.ensure_copy(self.name, self.source, self.target, self.size_bytes)


class FailCopy(DeviceAction, frozen=True):
    """Makes all I/O of the copy device fail from now on, including held I/O."""

    name: ChangeName

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.replace_with_error(self.name.dm_name())


class RemoveCopy(DeviceAction, frozen=True):
    """Removes the device that copied a segment. The copies stay."""

    name: ChangeName

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.remove(self.name.dm_name())


# --- volumes ------------------------------------------------------------------------------


class MoveVolume(DeviceAction, frozen=True):
    """Remaps the volume's device onto other devices online.

    `parts` are the segments in order, without their guards.
    """

    name: VolumeDeviceName | CipherName
    dm_name: str
    parts: tuple[LinearTarget, ...]

    async def run(self, kernel: Kernel) -> None:
        public = isinstance(self.name, VolumeDeviceName)
        await kernel.dm.ensure_linear(self.dm_name, self.name.dm_uuid(), self.parts, public=public)


class MapVolume(MoveVolume, frozen=True):
    """Creates the volume's device."""


class MapThinVolume(DeviceAction, frozen=True):
    """Maps the volume's device onto its thin pool, even while it is in use."""

    name: VolumeDeviceName | CipherName
    dm_name: str
    pool: PoolName
    device: int
    size_bytes: int

    async def run(self, kernel: Kernel) -> None:
        await kernel.pools.ensure_thin(
            self.dm_name,
            self.name.dm_uuid(),
            self.pool,
            self.device,
            self.size_bytes,
            writable=True,
        )


class RenameVolume(DeviceAction, frozen=True):
    """Renames the volume's device online."""

    dm_name: str
    new_name: str

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.rename(self.dm_name, self.new_name)


class UnmapVolume(DeviceAction, frozen=True):
    """Removes the volume's device.

    If it is in use, `force` makes its I/O fail; otherwise BusyError is raised.
    """

    dm_name: str
    force: bool

    async def run(self, kernel: Kernel) -> None:
        try:
            await kernel.dm.remove(self.dm_name)
        except BusyError:
            if not self.force:
                raise
            await kernel.dm.abandon(self.dm_name)
            log.error("%s is removed while in use: its users get I/O errors", self.dm_name)


# --- pools and snapshots ------------------------------------------------------------------


class UnmapSnapshot(UnmapVolume, frozen=True):
    """Removes the device of a snapshot. Its volume stays in use."""


class UnmapCloneSource(DeviceAction, frozen=True):
    """Removes the devices from which clones were copied, topmost first.

    An export server that still has one open is killed, and its head's other legs reconnect. With
    `force` it is killed first, so that no clone relies on a write that is about to fail.
    """

    dm_names: tuple[str, ...]
    force: bool

    async def run(self, kernel: Kernel) -> None:
        for name in self.dm_names:
            if self.force:
                await EndWriters(name).run(kernel)
            try:
                await kernel.dm.remove(name)
            except BusyError:
                await EndWriters(name).run(kernel)
                await kernel.dm.remove(name)


class FailPool(DeviceAction, frozen=True):
    """Makes all I/O of the pool fail from now on, including queued I/O."""

    name: PoolName

    async def run(self, kernel: Kernel) -> None:
        await kernel.pools.fail_pool(self.name)


class RemovePool(DeviceAction, frozen=True):
    name: PoolName

    async def run(self, kernel: Kernel) -> None:
        await kernel.pools.remove_pool(self.name)


# --- forced removal -----------------------------------------------------------------------


class DisconnectInitiators(DeviceAction, frozen=True):
    """Cuts off the clients of a served volume, as EndWriters kills local programs.

    The clients resend their unanswered requests to the next head.
    """

    volume: VolumeId

    async def run(self, kernel: Kernel) -> None:
        try:
            await kernel.volume_target.disconnect(self.volume)
        except NotFoundError as error:  # from other actions, it means that nothing is left to do
            raise DeviceError(error.message, hint=error.hint) from error


class CloseGates(DeviceAction, frozen=True):
    """Fails all later flushes of a volume whose queued I/O is about to fail. md may then
    acknowledge a write that only one leg has, and no user may take that for durable."""

    devices: tuple[str, ...]

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.close_gates(self.devices)


class EndWriters(DeviceAction, frozen=True):
    """Kills the programs that write to a volume whose queued I/O is about to fail, as far as they
    are found. `local` are the legs on this host's disks, whose extents it has to fence and export
    for the next head meanwhile.
    """

    dm_name: str
    local: tuple[LegName, ...] = ()

    async def run(self, kernel: Kernel) -> None:
        try:
            killed = await kernel.dm.end_writers(self.dm_name)
        except NotFoundError:
            return
        except VastskyError as error:
            log.warning("%s; the remaining writers get I/O errors", error.message)
            return
        if killed:
            log.error("%s is removed while in use: killed %s", self.dm_name, ", ".join(killed))


class RemoveStaleDevice(DeviceAction, frozen=True):
    """Removes a fenced volume's abandoned device, which programs had kept open."""

    dm_name: str

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.remove(self.dm_name)
