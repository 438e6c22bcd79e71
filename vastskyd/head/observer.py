"""Reads the volumes' devices from the host's kernel."""

import asyncio
import math
from collections.abc import Callable, Collection
from contextlib import suppress
from itertools import batched

import msgspec
from msgspec.structs import replace

from vastskyd.head.planning.leg_paths import leg_keys
from vastskyd.head.planning.observed import (
    ObservedCopy,
    ObservedDevices,
    ObservedLeg,
    ObservedLink,
    ObservedMirror,
    ObservedPool,
    ObservedUse,
    ObservedVolume,
    kernel_name,
)
from vastskyd.head.planning.pool_fill import FillMeter
from vastskyd.head.planning.pools import volume_names
from vastskyd.model.changes import by_id, changed_keys
from vastskyd.model.cluster.parity import split_array_number
from vastskyd.model.cluster.pools import PoolCondition
from vastskyd.model.device_names import (
    GUEST_SUFFIX,
    BaseName,
    ChangeName,
    CipherName,
    CloneExtentName,
    LegName,
    LinkName,
    MaskName,
    MirrorName,
    PathName,
    PoolName,
    SnapshotDeviceName,
    SourceName,
    SplitName,
    UseName,
    VolumeDeviceName,
    is_abandoned,
    parse_array_uuid,
    parse_extent_uuid,
)
from vastskyd.model.errors import LateError, NotFoundError, VastskyError
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.memo import Memo
from vastskyd.model.protocol.host_inventory import SegmentInventory, StackInventory
from vastskyd.model.ranges import Range
from vastskyd.model.state.desired_state import HeadDesiredState, VolumeSpec
from vastskyd.model.state.reported_state import ALIGNMENT_CHECK, BAD_BLOCK_LOG
from vastskyd.model.units import GIB
from vastskyd.ports.device_changes import DeviceChanges
from vastskyd.ports.devicemapper import (
    CopyStatus,
    DmDevice,
    MirrorStatus,
    MultipathStatus,
    PathCondition,
)
from vastskyd.ports.host import ALL_DEVICES, Clock, DeviceActivity, Kernel
from vastskyd.ports.md import MdArray, MemberState
from vastskyd.ports.thin_pools import STATUS_WAIT_S, PoolStatus
from vastskyd.ports.transport import LegPath

# The network and epoch of a local extent. It is a path in every epoch, since this host fences it by
# removing its device.
LOCAL = -1
_POOL_PARTS = 128
# While a connection is dead, a pool's commit may be waiting for this very pass.
_URGENT_STATUS_WAIT_S = 0.1
_POLL_S = 5.0
# Few enough for the time limit of a kernel call on a busy host.
_LEGS_PER_CALL = 32


class _Shown(msgspec.Struct, frozen=True):
    """The raw kernel state. `legs` holds the multipath status of legs and links, by UUID."""

    devices: tuple[DmDevice, ...]
    paths: tuple[LegPath, ...]
    legs: dict[str, MultipathStatus]
    mirrors: dict[MirrorName, MirrorStatus]
    copies: dict[ChangeName, CopyStatus]
    arrays: tuple[MdArray, ...]
    pools: dict[PoolName, PoolStatus]
    masks: dict[str, tuple[Range, ...]]
    scope: Collection[str] | None


class Observer:
    """Reads the devices that may have changed. If none has, it returns the same object again."""

    def __init__(self, kernel: Kernel, clock: Clock) -> None:
        self._kernel = kernel
        self._clock = clock
        self._fill = FillMeter()
        self._measured: dict[VolumeId, PoolStatus] = {}  # when `snapshot_bytes` was last read
        self._combine = Memo(_combine)
        self._observed = ObservedDevices()
        self._desired = HeadDesiredState()
        self._pool_parts: set[str] = set()
        self.specs: dict[VolumeId, VolumeSpec] = {}
        self.changes = DeviceChanges(kernel, clock)
        self._poll_s = 0.0
        self._activity: dict[str, DeviceActivity] = {}
        self._busy: set[str] = set()  # had requests in flight, but had also completed some
        self._is_tested = False
        self.kernel_lacks: tuple[str, ...] = ()

    async def test_kernel(self) -> None:
        """Sets `kernel_lacks` once. After an error, the next call tries again."""
        with suppress(VastskyError):
            if not (self._is_tested or await self._kernel.dm.protect_alignment()):
                self.kernel_lacks = (ALIGNMENT_CHECK,)
            if not (self._is_tested or self._kernel.md.supports_bad_block_logs()):
                self.kernel_lacks += (BAD_BLOCK_LOG,)
            self._is_tested = True

    def follow(self, desired: HeadDesiredState) -> list[VolumeSpec]:
        """Marks what differs from the last desired state. Returns the replaced specs."""
        before, self._desired = self._desired, desired
        old, self.specs = self.specs, by_id(desired.volumes)
        changed = list(changed_keys(old, self.specs))
        self._narrow(changed)
        for volume in self._measured.keys() - self.specs.keys():
            del self._measured[volume]
        self.changes.marked.update(
            changed, (use.volume for use in {*before.uses} ^ {*desired.uses})
        )
        if replace(before, volumes=desired.volumes, uses=desired.uses) != desired:
            self.changes.marked.add(ALL_DEVICES)
        return [old[volume] for volume in changed if volume in old]

    def desired_for(self, observed: ObservedDevices) -> HeadDesiredState:
        """Returns the part of the desired state that the observation covers."""
        volumes = self._narrow(self.specs if observed.scope is None else observed.scope)
        uses = tuple(use for use in self._desired.uses if observed.covers(use.volume))
        return replace(self._desired, volumes=volumes, uses=uses)

    def _narrow(self, keys: Collection[str]) -> tuple[VolumeSpec, ...]:
        """Returns the specs among `keys`, and relates each to its extents."""
        specs = tuple(self.specs[volume] for volume in sorted(self.specs.keys() & keys))
        for spec in specs:
            self.changes.relate(spec.id, *(extent for extent, _ in leg_keys([spec])))
        return specs

    async def look(self, notice: Callable[[set[str]], None] | None = None) -> ObservedDevices:
        """`notice` gets the devices that have raised an event, before any is read."""
        await self._poll()
        scope = await self.changes.take()
        if notice is not None:
            notice(self.changes.signalled)
        if scope is None or scope:
            shown = await _read(self._kernel, await self.changes.devices(scope), scope)
            for path in shown.paths:
                self.changes.own(path.device, path.name.owner)
            for array in shown.arrays:
                self.changes.own(array.device, parse_array_uuid(array.uuid)[0])
            self._pool_parts -= {each.device for each in shown.devices}
            self._pool_parts |= {each.device for each in shown.devices if PoolName.parse(each.uuid)}
            pools = await self._with_snapshot_bytes(shown)
            pools = self._fill.look(pools, self._clock.monotonic_s(), scope)
            self._observed = self._combine(replace(shown, pools=pools))
        return self._observed

    async def _with_snapshot_bytes(self, shown: _Shown) -> dict[PoolName, PoolStatus]:
        """The query may wait for a commit. It is therefore made once for each rounded usage, and
        never while a commit may be waiting for this pass."""
        due = [name for name, status in shown.pools.items() if self._is_unmeasured(name, status)]
        if due and all(path.alive for path in shown.paths):
            await asyncio.gather(*(self._measure(name, shown.pools[name]) for name in due))
        return shown.pools | {
            name: replace(status, snapshot_bytes=last.snapshot_bytes)
            for name, status in shown.pools.items()
            if (last := self._measured.get(name.volume))
        }

    def _is_unmeasured(self, name: PoolName, status: PoolStatus) -> bool:
        spec, last = self.specs.get(name.volume), self._measured.get(name.volume)
        if spec is None or not (spec.attached and spec.exposed and spec.segments[0].map_bytes):
            return False  # a thick volume has its whole size in any case
        has_changed = last is None or last.used_bytes != status.used_bytes
        return has_changed and status.step > 0 and not status.outdated

    async def _measure(self, name: PoolName, status: PoolStatus) -> None:
        if (spec := self.specs.get(name.volume)) is None:
            return
        try:
            usage = await self._kernel.pools.usage(name, volume_names(spec)[1])
        except NotFoundError:
            return  # the volume's device follows its pool
        except VastskyError:
            usage = None
        known = usage or self._measured.get(name.volume, status)
        self._measured[name.volume] = replace(status, snapshot_bytes=known.snapshot_bytes)

    def next_s(self, now_s: float) -> float:
        return self._poll_s if self._poll_s > now_s else math.inf

    async def _poll(self) -> None:
        """Marks the devices that have requests but complete none, and the pools that were written
        to. A device that stays stuck is marked only once."""
        if self._clock.monotonic_s() < self._poll_s:
            return
        self._poll_s = self._clock.monotonic_s() + _POLL_S
        changed, marked = await self._kernel.device_activity(), self.changes.marked
        marked.update(self._busy - changed.keys())
        self._busy = set()
        for device, now in changed.items():
            before, self._activity[device] = self._activity.get(device), now
            has_written = before is None or now.writes != before.writes
            if device in self._pool_parts and has_written:
                marked.add(device)
            if now.in_flight:
                has_progress = before is not None and (has_written or now.reads != before.reads)
                (self._busy if has_progress else marked).add(device)


async def observe(kernel: Kernel) -> ObservedDevices:
    """Returns all devices of volumes on this host. Never waits for queued I/O."""
    return _combine(await _read(kernel, await kernel.dm.devices(), None))


async def _read(
    kernel: Kernel, devices: tuple[DmDevice, ...], scope: Collection[str] | None
) -> _Shown:
    legs: dict[str, MultipathStatus] = {}
    names = [n for each in devices if (n := LegName.parse(each.uuid) or LinkName.parse(each.uuid))]
    for batch in batched(names, _LEGS_PER_CALL):
        legs |= await kernel.dm.leg_statuses(batch)
    mirrors: dict[MirrorName, MirrorStatus] = {}
    copies: dict[ChangeName, CopyStatus] = {}
    masks: dict[str, tuple[Range, ...]] = {}  # by kernel name
    parts: dict[PoolName, list[DmDevice]] = {}
    for device in devices:
        mirror = MirrorName.parse(device.uuid)
        with suppress(NotFoundError):
            if mirror is not None and mirror not in mirrors:
                mirrors[mirror] = await kernel.dm.mirror_status(mirror)
            elif (change := ChangeName.parse(device.uuid)) is not None:
                copies[change] = await kernel.dm.copy_status(change)
            elif (pool := PoolName.parse(device.uuid)) is not None:
                parts.setdefault(pool, []).append(device)
            elif (mask := MaskName.parse(device.uuid)) and device.uuid == mask.dm_uuid():
                masks[kernel_name(device.device)] = await kernel.dm.masked_ranges(mask)
    volumes = {name.volume for name in names if isinstance(name, LegName)}
    arrays = await kernel.md.arrays(None if scope is None else volumes)
    # After the legs: a path that failed because its connection died must not appear alive, or its
    # server would seem to return I/O errors.
    found = await kernel.initiator.paths(scope)
    paths = tuple(path for path in found if scope is None or path.name.owner in scope)
    wait_s = STATUS_WAIT_S if all(path.alive for path in paths) else _URGENT_STATUS_WAIT_S
    queries = (_pool_status(kernel, name, parts[name], wait_s) for name in parts)
    pools = dict(zip(parts, await asyncio.gather(*queries), strict=True))
    return _Shown(devices, paths, legs, mirrors, copies, arrays, pools, masks, scope)


async def _pool_status(
    kernel: Kernel, name: PoolName, parts: list[DmDevice], wait_s: float
) -> PoolStatus:
    """Returns the pool's status. It has no device if the pool is only partly created or removed."""
    try:
        return _rounded(await kernel.pools.pool_status(name, wait_s))
    except NotFoundError:
        top = None
    except LateError:
        top = next((part for part in parts if part.uuid == name.dm_uuid() and part.slaves), None)
    below = frozenset(slave for part in parts if part is not top for slave in part.slaves)
    if top is None:
        return PoolStatus("", below, PoolCondition.DAMAGED)
    return PoolStatus(top.device, below, PoolCondition.WRITABLE, unknown=True)


def _rounded(status: PoolStatus) -> PoolStatus:
    """Returns the status with rounded usage.

    Otherwise it would change with every write, and make the head and the manager examine the volume
    again.
    """
    return replace(
        status,
        used_bytes=_rounded_up(status.used_bytes, status.size_bytes),
        map_used_bytes=_rounded_up(status.map_used_bytes, status.map_size_bytes),
    )


def _rounded_up(used_bytes: int, size_bytes: int) -> int:
    """Rounds the usage up to a whole fraction of the size, and more finely if little is free: a
    pool that seemed full would be extended although nothing is written.

    >>> _rounded_up(1000, 128 * 1024), _rounded_up(0, 0), _rounded_up(127_900, 128_000)
    (1024, 0, 127904)
    """
    free_part_bytes = (1 << (size_bytes - used_bytes).bit_length()) // 8
    part_bytes = max(1, min(size_bytes // _POOL_PARTS, GIB, free_part_bytes))
    return min(size_bytes, -(-used_bytes // part_bytes) * part_bytes)


def _combine(shown: _Shown) -> ObservedDevices:
    paths = [path for path in shown.paths if UseName.of_path(path.name) is None]
    splits = {split: each for each in shown.devices if (split := SplitName.parse(each.uuid))}
    masks = {each: mask for each in shown.devices if (mask := MaskName.parse(each.uuid))}
    connections = _connections(paths, splits, masks)
    legs: dict[ExtentId, ObservedLeg] = {}
    tops = _TopDevices()
    for device in shown.devices:
        if (extent := parse_extent_uuid(device.uuid)) is not None:
            paths.append(LegPath(device.device, PathName(extent, LOCAL, LOCAL), alive=True))
        elif device.uuid in shown.legs and (leg := LegName.parse(device.uuid)) is not None:
            legs[leg.extent] = _leg(leg, device, shown, connections)
        else:
            tops.add(device)
    return ObservedDevices(
        legs,
        {parse_array_uuid(array.uuid): array for array in shown.arrays},
        tops.volumes,
        tuple(paths),
        tuple(tops.stale),
        {(n.volume, n.segment): ObservedMirror(n, status) for n, status in shown.mirrors.items()},
        {(n.volume, n.segment): ObservedCopy(n, status) for n, status in shown.copies.items()},
        {name.volume: ObservedPool(name, status) for name, status in shown.pools.items()},
        tops.snapshots,
        _clone_sources(shown.devices),
        tops.snapshot_devices,
        uses=_uses(shown),
        ciphers=_ciphers(shown.devices),
        splits=splits,
        masks=frozenset(masks.values()),
        suspended_above=_suspended_above(shown),
        scope=shown.scope,
    )


class _TopDevices:
    """Collects the devices of volumes and snapshots, and the `stale` ones that await removal."""

    def __init__(self) -> None:
        self.volumes: dict[VolumeId, ObservedVolume] = {}
        self.stale: list[ObservedVolume] = []
        self.snapshots: dict[VolumeId, dict[int, str]] = {}
        self.snapshot_devices: dict[str, str] = {}

    def add(self, device: DmDevice) -> None:
        if (name := VolumeDeviceName.parse(device.uuid)) is not None:
            self._add_volume(_volume(name, device), is_stale=is_abandoned(device.name))
        elif (base := BaseName.parse(device.uuid)) is not None:
            self._add_volume(_volume(base, device), is_stale=not device.slaves)
        elif (use := UseName.parse(device.uuid)) is not None and is_abandoned(device.name):
            self.stale.append(_top(use, device))
        elif (snapshot := SnapshotDeviceName.parse(device.uuid)) is not None:
            if is_abandoned(device.name):
                of_volume = VolumeDeviceName(snapshot.volume, snapshot.epoch)
                self.stale.append(_volume(of_volume, device))
            else:
                self.snapshots.setdefault(snapshot.volume, {})[snapshot.device] = device.name
                self.snapshot_devices[device.name] = device.device

    def _add_volume(self, seen: ObservedVolume, *, is_stale: bool) -> None:
        if is_stale:
            self.stale.append(seen)
        else:
            self.volumes[seen.volume] = seen


def _suspended_above(shown: _Shown) -> dict[VolumeId, str]:
    below = {f"/dev/{name}" for each in shown.devices if each.suspended for name in each.slaves}
    arrays = (each for each in shown.arrays if each.device in below and each.level == 1)
    return {parse_array_uuid(each.uuid)[0]: each.device for each in arrays}


def _connections(
    paths: list[LegPath], splits: dict[SplitName, DmDevice], masks: Collection[DmDevice]
) -> dict[str, str]:
    """Returns the path below each split device and each mask, by their kernel names."""
    found = {
        kernel_name(splits[split].device): kernel_name(path.device)
        for path in (paths if splits else ())
        if (split := SplitName.of(path.name)) in splits
    }
    parts = {kernel_name(each.device): each.slaves for each in masks}
    below = ((name, each) for name in parts for each in parts[name] if each not in parts)
    return found | {name: found.get(each, each) for name, each in below}


def _uses(shown: _Shown) -> dict[UseName, ObservedUse]:
    tops: dict[UseName, ObservedVolume] = {}
    links: dict[UseName, ObservedLink] = {}
    paths: dict[UseName, tuple[LegPath, ...]] = {}
    for device in shown.devices:
        if (use := UseName.parse(device.uuid)) is not None and not is_abandoned(device.name):
            tops[use] = _top(use, device)
        elif (link := LinkName.parse(device.uuid)) is not None and device.uuid in shown.legs:
            links[UseName(link.volume, link.number)] = _link(device, shown.legs[device.uuid])
    for path in shown.paths:
        if (use := UseName.of_path(path.name)) is not None:
            paths[use] = (*paths.get(use, ()), path)
    return {
        use: ObservedUse(use, tops.get(use), links.get(use), paths.get(use, ()))
        for use in (*tops, *links, *paths)
    }


def _top(use: UseName, device: DmDevice) -> ObservedVolume:
    """Returns a use's device as a volume with epoch 0, because a use has no epoch."""
    return _volume(VolumeDeviceName(use.volume, 0, device.uuid.endswith(GUEST_SUFFIX)), device)


def _link(device: DmDevice, status: MultipathStatus) -> ObservedLink:
    path, condition = status.paths[0] if status.paths else ("", PathCondition.FAILED)
    failed = condition is PathCondition.FAILED
    return ObservedLink(
        device.device, path, failed, status.queues_io, device.size_bytes, device.suspended,
        device.misses_flushes,
    )  # fmt: skip


def _clone_sources(devices: tuple[DmDevice, ...]) -> dict[VolumeId, dict[str, int]]:
    """Returns the clone source devices of each volume, with the extents on top listed first."""
    found: dict[VolumeId, dict[str, int]] = {}
    for parse in (CloneExtentName.parse, SourceName.parse):
        for device in devices:
            if (name := parse(device.uuid)) is not None:
                found.setdefault(name.volume, {})[device.name] = name.epoch
    return found


def _ciphers(devices: tuple[DmDevice, ...]) -> dict[VolumeId, dict[int | None, ObservedVolume]]:
    found: dict[VolumeId, dict[int | None, ObservedVolume]] = {}
    for device in devices:
        if (name := CipherName.parse(device.uuid)) is not None:
            found.setdefault(name.volume, {})[name.device] = _volume(name, device)
    return found


def _volume(name: VolumeDeviceName | CipherName, device: DmDevice) -> ObservedVolume:
    return ObservedVolume(
        device.name,
        device.device,
        name.volume,
        name.epoch,
        device.open_count,
        broken_off=not device.slaves,
        named=device.named,
        below=device.slaves,
        size_bytes=device.size_bytes,
        suspended=device.suspended,
        for_guest=isinstance(name, VolumeDeviceName) and name.for_guest,
        misses_flushes=device.misses_flushes,
        lacks_gate=device.lacks_gate,
    )


def _leg(
    name: LegName, device: DmDevice, shown: _Shown, connections: dict[str, str]
) -> ObservedLeg:
    """A path that is a split device or a mask is shown as its connection."""
    status = shown.legs[device.uuid]
    paths = {connections.get(path, path): state for path, state in status.paths}
    return ObservedLeg(
        name,
        device.device,
        tuple(paths),
        frozenset(path for path, state in paths.items() if state is PathCondition.FAILED),
        status.queues_io,
        device.size_bytes,
        device.suspended,
        shown.masks.get(status.paths[0][0], ()) if status.paths else (),
        status.lacks_adapter,
        status.ignores_flush_errors,
    )


def stacks_in(observed: ObservedDevices) -> tuple[StackInventory, ...]:
    """Returns the inventory of the volumes that a head runs."""
    return tuple(_stack(volume, observed) for volume in observed.volume_ids())


def _stack(volume: VolumeId, observed: ObservedDevices) -> StackInventory:
    seen = observed.volumes.get(volume)
    indexes = {leg.name.segment for leg in observed.legs.values() if leg.name.volume == volume}
    segments = [_segment(volume, index, observed) for index in sorted(indexes)]
    return StackInventory(
        volume=volume,
        epoch=seen.epoch if seen is not None else max(observed.epochs(volume), default=0),
        exposed=seen is not None and not seen.broken_off,
        segments=tuple(segments),
    )


def _segment(volume: VolumeId, index: int, observed: ObservedDevices) -> SegmentInventory:
    """Returns the legs that the volume uses. While the segment's layout changes, it has two
    sets."""
    in_sync = _in_sync(volume, index, observed)
    copy, below = observed.copies.get((volume, index)), observed.below_volume(volume)
    others: tuple[ExtentId, ...] = ()
    if copy is not None and kernel_name(copy.status.device) in below:
        below = frozenset((copy.status.source,))
        others = in_sync.get(copy.status.target, ())
    used = next((legs for name, legs in in_sync.items() if name in below), None)
    if used is None and ((volume, index) in observed.mirrors or _arrays(volume, index, observed)):
        used = next(iter(in_sync.values()))
    elif used is None:  # its array is being created
        used = tuple(extent for legs in in_sync.values() for extent in legs)
    return SegmentInventory(index=index, in_sync=used, others=others)


def _arrays(volume: VolumeId, index: int, observed: ObservedDevices) -> list[MdArray]:
    return [
        array
        for (owner, number), array in observed.arrays.items()
        if owner == volume and split_array_number(number)[0] == index
    ]


def _in_sync(
    volume: VolumeId, index: int, observed: ObservedDevices
) -> dict[str, tuple[ExtentId, ...]]:
    """Returns the legs in sync of each device that holds the segment, by its kernel name."""
    legs = {
        kernel_name(leg.device): leg.name.extent
        for leg in observed.legs.values()
        if (leg.name.volume, leg.name.segment) == (volume, index)
    }
    found = {}
    bare = set(legs)
    if (mirror := observed.mirrors.get((volume, index))) is not None:
        found[kernel_name(mirror.status.device)] = mirror.whole_legs
        bare -= set(mirror.legs)
    for array in _arrays(volume, index, observed):
        whole = (name for name, state in array.members.items() if state is MemberState.IN_SYNC)
        found[kernel_name(array.device)] = tuple(whole)
        bare -= array.members.keys()
    found |= {name: (name,) for name in sorted(bare)}
    return {
        device: tuple(legs[name] for name in sorted(names) if name in legs)
        for device, names in found.items()
    }
