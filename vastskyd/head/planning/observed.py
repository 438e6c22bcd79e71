"""Describes the devices that a head has for its volumes."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

import msgspec

from vastskyd.model.cluster.parity import array_number, split_array_number
from vastskyd.model.cluster.records import LegState, Transport
from vastskyd.model.device_names import (
    ChangeName,
    LegName,
    MaskName,
    MirrorName,
    PoolName,
    SplitName,
    UseName,
    is_base,
)
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.ranges import Range
from vastskyd.model.state.desired_state import SegmentSpec
from vastskyd.model.state.reported_state import LegCondition, LegStatus, SegmentStatus
from vastskyd.ports.devicemapper import CopyStatus, DmDevice, MirrorStatus
from vastskyd.ports.md import MdArray, MemberState
from vastskyd.ports.thin_pools import PoolStatus
from vastskyd.ports.transport import LegPath


class ObservedLeg(msgspec.Struct, frozen=True):
    """A leg's multipath device. `paths` has the kernel names of its paths, `failed` those that
    device-mapper no longer uses. `masked` are the ranges of the leg that its mask covers. The
    last two fields are those of MultipathStatus."""

    name: LegName
    device: str
    paths: tuple[str, ...]
    failed: frozenset[str]
    queues_io: bool
    size_bytes: int = 0
    suspended: bool = False
    masked: tuple[Range, ...] = ()
    lacks_adapter: bool = False
    ignores_flush_errors: bool = False


class ObservedVolume(msgspec.Struct, frozen=True):
    """A volume's device.

    `broken_off`: it was abandoned while in use, so all of its I/O fails. `named`: its link in
    /dev/vastsky exists. `below` holds the kernel names of its underlying devices. `suspended`: its
    writes wait. `misses_flushes` and `lacks_gate` are as in DmDevice.
    """

    dm_name: str
    device: str
    volume: VolumeId
    epoch: int
    open_count: int
    broken_off: bool = False
    named: bool = True
    below: tuple[str, ...] = ()
    size_bytes: int = 0
    suspended: bool = False
    for_guest: bool = False
    misses_flushes: bool = False
    lacks_gate: bool = False

    @property
    def is_base(self) -> bool:
        """Whether it is the hidden device of a shared volume."""
        return is_base(self.dm_name)

    @property
    def usable(self) -> bool:
        """Whether programs use the volume, or can open it under its name."""
        return self.named or self.open_count > 0 or self.broken_off


class ObservedLink(msgspec.Struct, frozen=True):
    """A use's multipath device. `path` is a kernel name; it is empty if all I/O fails."""

    device: str
    path: str
    failed: bool
    queues_io: bool
    size_bytes: int
    suspended: bool = False
    misses_flushes: bool = False

    def uses(self, device: str) -> bool:
        return self.path == kernel_name(device)

    def works_through(self, device: str) -> bool:
        return self.uses(device) and not (self.failed or self.suspended)


class ObservedUse(msgspec.Struct, frozen=True):
    """The devices and connections of a shared volume on a host that uses it."""

    name: UseName
    top: ObservedVolume | None = None
    link: ObservedLink | None = None
    paths: tuple[LegPath, ...] = ()


class ObservedMirror(msgspec.Struct, frozen=True):
    """A segment with layout mirror."""

    name: MirrorName
    status: MirrorStatus

    @property
    def legs(self) -> tuple[str, ...]:
        """The kernel names of all legs, including the one that is being rebuilt."""
        return (*self.status.legs, *([self.status.filled] if self.status.filled else []))

    @property
    def copying(self) -> bool:
        return self.status.equal_bytes < self.status.size_bytes

    @property
    def whole_legs(self) -> tuple[str, ...]:
        """The legs that have every acknowledged write. If all of them failed, the first one counts,
        since none would be left otherwise."""
        legs = self.status.legs
        return tuple(leg for leg in legs if leg not in self.status.failed) or legs[:1]


class ObservedPool(msgspec.Struct, frozen=True):
    """A volume's thin pool, which may be only partly created."""

    name: PoolName
    status: PoolStatus

    @property
    def made(self) -> bool:
        return bool(self.status.device)


class ObservedCopy(msgspec.Struct, frozen=True):
    """The copy device between a volume and a segment during a layout change."""

    name: ChangeName
    status: CopyStatus


@dataclass(frozen=True, eq=False)
class ObservedDevices:
    """The devices of volumes on this host: all, or those of the volumes and extents in `scope`.

    Compared by identity, since a deep comparison is slow.
    """

    legs: Mapping[ExtentId, ObservedLeg] = field(default_factory=dict)
    arrays: Mapping[tuple[VolumeId, int], MdArray] = field(default_factory=dict)
    """By volume and `array_number`."""
    volumes: Mapping[VolumeId, ObservedVolume] = field(default_factory=dict)
    paths: tuple[LegPath, ...] = ()
    stale_devices: tuple[ObservedVolume, ...] = ()
    mirrors: Mapping[tuple[VolumeId, int], ObservedMirror] = field(default_factory=dict)
    copies: Mapping[tuple[VolumeId, int], ObservedCopy] = field(default_factory=dict)
    pools: Mapping[VolumeId, ObservedPool] = field(default_factory=dict)
    snapshots: Mapping[VolumeId, Mapping[int, str]] = field(default_factory=dict)
    """The device-mapper names of snapshot devices, by thin device id."""
    clone_sources: Mapping[VolumeId, Mapping[str, int]] = field(default_factory=dict)
    """The epochs of the devices from which a volume's clones are copied, by their device-mapper
    names. Those on top come first."""
    snapshot_devices: Mapping[str, str] = field(default_factory=dict)
    """The device file of each name in `snapshots`."""
    uses: Mapping[UseName, ObservedUse] = field(default_factory=dict)
    ciphers: Mapping[VolumeId, Mapping[int | None, ObservedVolume]] = field(default_factory=dict)
    """The devices below dm-crypt: a volume's by None, and its snapshots' by thin device id."""
    splits: Mapping[SplitName, DmDevice] = field(default_factory=dict)
    masks: frozenset[MaskName] = frozenset()
    suspended_above: Mapping[VolumeId, str] = field(default_factory=dict)
    """An array of the volume whose users are suspended for a rewrite."""
    scope: Collection[str] | None = None

    def covers(self, key: str) -> bool:
        return self.scope is None or key in self.scope

    def volume_ids(self) -> tuple[VolumeId, ...]:
        """Returns all volumes that have any device here, in a fixed order."""
        ids = {leg.name.volume for leg in self.legs.values()}
        ids |= {volume for volume, _ in (*self.arrays, *self.mirrors, *self.copies)}
        ids |= {*self.volumes, *self.pools, *self.snapshots, *self.clone_sources, *self.ciphers}
        return tuple(sorted(ids))

    def use_of(self, base: ObservedVolume) -> UseName | None:
        """Returns the use whose link has this base as its path."""
        links = ((name, use.link) for name, use in self.uses.items())
        return next((name for name, link in links if link and link.uses(base.device)), None)

    def base(self, volume: VolumeId) -> ObservedVolume | None:
        """Returns the device that maps the volume's segments or its thin device."""
        return self.ciphers.get(volume, {}).get(None) or self.volumes.get(volume)

    def leg(self, extent: ExtentId, epoch: int) -> ObservedLeg | None:
        """Returns the extent's leg, unless it is of another epoch."""
        found = self.legs.get(extent)
        return found if found is not None and found.name.epoch == epoch else None

    def array(self, volume: VolumeId, segment: SegmentSpec) -> MdArray | None:
        """Returns the md array of the segment's own legs, even if it does not run."""
        return self.arrays.get((volume, array_number(segment.index, segment.parity)))

    def array_with(self, leg: ObservedLeg) -> MdArray | None:
        return self._arrays_by_member.get(kernel_name(leg.device))

    def parity_arrays(self, volume: VolumeId) -> dict[int, MdArray]:
        """Returns the volume's parity arrays, by the index of their journals."""
        return {
            journal: array
            for (owner, number), array in self.arrays.items()
            if owner == volume and (journal := split_array_number(number)[1])
        }

    def epochs(self, volume: VolumeId) -> frozenset[int]:
        seen = {leg.name.epoch for leg in self._legs_by_volume.get(volume, ())}
        seen |= {each.name.epoch for (of, _), each in self.mirrors.items() if of == volume}
        seen |= {each.name.epoch for (of, _), each in self.copies.items() if of == volume}
        if volume in self.volumes:
            seen.add(self.volumes[volume].epoch)
        if volume in self.pools:
            seen.add(self.pools[volume].name.epoch)
        seen |= set(self.clone_sources.get(volume, {}).values())
        seen |= {each.epoch for each in self.ciphers.get(volume, {}).values()}
        return frozenset(seen)

    def stands_on(self, volume: VolumeId) -> frozenset[str]:
        """Returns the kernel names of the devices that the volume's other devices are
        stacked on."""
        found = {
            name for (of, _), each in self.arrays.items() if of == volume for name in each.members
        }
        found |= {
            name for (of, _), each in self.mirrors.items() if of == volume for name in each.legs
        }
        for (of, _), copy in self.copies.items():
            found |= {copy.status.source, copy.status.target} if of == volume else set()
        return frozenset(found | self.below_volume(volume))

    def below_volume(self, volume: VolumeId) -> frozenset[str]:
        """Returns the kernel names of the devices directly below the volume's device
        and its pool."""
        seen, pool = self.base(volume), self.pools.get(volume)
        found = frozenset(() if seen is None else seen.below)
        return found if pool is None else found | pool.status.below

    def live_paths(self, extent: ExtentId, epoch: int) -> tuple[LegPath, ...]:
        paths = self.paths_to(extent)
        return tuple(path for path in paths if path.alive and path.name.epoch in (epoch, -1))

    def paths_to(self, extent: ExtentId) -> Sequence[LegPath]:
        return self._paths_by_extent.get(extent, ())

    def paths_of(self, leg: ObservedLeg) -> list[LegPath]:
        return [self._paths_by_name[name] for name in leg.paths if name in self._paths_by_name]

    def members(self, array: MdArray) -> list[ObservedLeg]:
        legs = self._legs_by_name
        return [legs[name] for name in sorted(array.members) if name in legs]

    def works(self, leg: ObservedLeg) -> bool:
        """Returns whether the leg has a live path that device-mapper uses."""
        return not self._alive.isdisjoint(set(leg.paths) - leg.failed)

    def is_disconnected(self, leg: ObservedLeg) -> bool:
        return self._alive.isdisjoint(leg.paths)

    def may_fail_read_ahead(self, volume: VolumeId) -> bool:
        """Returns whether a leg in use is suspended, or may be so before the next observation."""
        legs = (leg for leg in self._legs_by_volume.get(volume, ()) if leg.queues_io)
        idle = {kernel_name(x.device) for x in legs if x.suspended or self.is_disconnected(x)}
        return bool(idle and idle & self.stands_on(volume)) or volume in self.suspended_above

    def is_local(self, leg: ObservedLeg) -> bool:
        return any(path.name.network < 0 for path in self.paths_of(leg))

    def is_cached(self, leg: ObservedLeg) -> bool:
        """Returns whether the leg's connection is write-back, or was until it ended."""
        return any(path.name.is_cached for path in self.paths_of(leg))

    def transport(self, leg: ObservedLeg) -> Transport:
        return next((path.transport for path in self.paths_of(leg)), Transport.NBD)

    # Indexes: planning looks up each leg, and a large volume has hundreds.

    @cached_property
    def unused_paths(self) -> Sequence[LegPath]:
        used = {name for leg in self.legs.values() for name in leg.paths}
        return [path for path in self.paths if kernel_name(path.device) not in used]

    @cached_property
    def with_bad_blocks(self) -> frozenset[VolumeId]:
        logged = (volume for (volume, _), array in self.arrays.items() if array.bad_blocks)
        return frozenset((*logged, *(leg.name.volume for leg in self.legs.values() if leg.masked)))

    @cached_property
    def _legs_by_volume(self) -> Mapping[VolumeId, Sequence[ObservedLeg]]:
        found: dict[VolumeId, list[ObservedLeg]] = {}
        for leg in self.legs.values():
            found.setdefault(leg.name.volume, []).append(leg)
        return found

    @cached_property
    def _paths_by_extent(self) -> Mapping[ExtentId, Sequence[LegPath]]:
        found: dict[ExtentId, list[LegPath]] = {}
        for path in self.paths:
            found.setdefault(path.name.extent, []).append(path)
        return found

    @cached_property
    def _paths_by_name(self) -> Mapping[str, LegPath]:
        return {kernel_name(path.device): path for path in self.paths}

    @cached_property
    def _legs_by_name(self) -> Mapping[str, ObservedLeg]:
        return {kernel_name(leg.device): leg for leg in self.legs.values()}

    @cached_property
    def _arrays_by_member(self) -> Mapping[str, MdArray]:
        return {name: array for array in self.arrays.values() for name in array.members}

    @cached_property
    def _alive(self) -> frozenset[str]:
        return frozenset(kernel_name(path.device) for path in self.paths if path.alive)

    def members_without_io(self, array: MdArray) -> frozenset[str]:
        """Returns array members whose I/O fails immediately: all paths are down and queueing is
        off. Empty if the array cannot continue without them."""
        cut = {
            kernel_name(leg.device)
            for leg in self.members(array)
            if not leg.queues_io and not self.works(leg)
        }
        whole = {name for name, state in array.members.items() if state is MemberState.IN_SYNC}
        return frozenset(cut) if len(whole - cut) >= needed_members(array) else frozenset()


class LegFailure(msgspec.Struct, frozen=True):
    """Why the head no longer waits for a leg. `broken`: its disk has a problem, not the network.
    `cache_lost`: it may lack writes that it has acknowledged, and must get no working path."""

    broken: bool
    message: str
    cache_lost: bool = False
    source_unreadable: bool = False


def needed_members(array: MdArray) -> int:
    """Returns how many members must be in sync for the array to work."""
    parity_legs = {5: 1, 6: 2}.get(array.level)
    return 1 if parity_legs is None else array.raid_devices - parity_legs


def member_state(array: MdArray, leg: ObservedLeg) -> MemberState | None:
    return array.members.get(kernel_name(leg.device))


def kernel_name(device: str) -> str:
    """Returns the name of a device file without its directory.

    >>> kernel_name("/dev/dm-3")
    'dm-3'
    """
    return device.rpartition("/")[2]


class ObservedSegment(msgspec.Struct, frozen=True):
    """A segment's observed devices and the status of its legs. `array` is None unless it runs."""

    spec: SegmentSpec
    array: MdArray | None
    statuses: Mapping[ExtentId, LegStatus]
    created: bool

    def in_state(self, *states: LegState) -> tuple[ExtentId, ...]:
        return tuple(leg.extent for leg in self.spec.legs if leg.state in states)

    def assembled_states(self) -> tuple[LegState, ...]:
        """Returns the states of legs from which the segment's array is first assembled. After a
        rebuild of the database this includes JOINING: such a leg may be the only current one, and
        md selects it by its event count."""
        return (LegState.IN_SYNC, LegState.JOINING) if self.spec.in_doubt else (LegState.IN_SYNC,)

    def active(self) -> tuple[ExtentId, ...]:
        return tuple(
            status.extent
            for status in self.statuses.values()
            if status.condition in (LegCondition.ACTIVE, LegCondition.HELD)
        )

    def working(self) -> tuple[ExtentId, ...]:
        """Returns the active legs that complete I/O now."""
        return tuple(
            status.extent
            for status in self.statuses.values()
            if status.condition is LegCondition.ACTIVE and not status.away
        )

    def status(self) -> SegmentStatus:
        return SegmentStatus(
            index=self.spec.index,
            created=self.created,
            legs=tuple(self.statuses.values()),
            cached=self.spec.cached,
        )


def with_transport(
    status: LegStatus, leg: ObservedLeg | None, observed: ObservedDevices
) -> LegStatus:
    transport = Transport.NBD if leg is None else observed.transport(leg)
    if transport is status.transport:
        return status
    return msgspec.structs.replace(status, transport=transport)
