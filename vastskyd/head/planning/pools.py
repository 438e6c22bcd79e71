"""Plans a volume's thin pool, and the thin devices of the volume and its snapshots.

The pool's data space is the volume's segments in order, without the parts that hold thin metadata.
So a volume that gets a pool finds its data where it was.
"""

from itertools import takewhile

from vastskyd.head.planning.actions import (
    DeviceAction,
    MapThinVolume,
    RenameVolume,
    UnmapSnapshot,
)
from vastskyd.head.planning.clone_extents import byte_range
from vastskyd.head.planning.clone_sources import before_step, plan_clone_sources, plan_removal
from vastskyd.head.planning.encryption import (
    MapCrypt,
    UnmapCipher,
    crypt_table,
    plan_volume_crypt,
)
from vastskyd.head.planning.layouts.contract import Draft
from vastskyd.head.planning.observed import ObservedPool, ObservedVolume, kernel_name
from vastskyd.head.planning.pool_actions import (
    DeleteThin,
    MakePool,
    MapSnapshot,
    TakeStep,
    WriteMetadata,
)
from vastskyd.model.cluster.pools import (
    METADATA_MAX_BYTES,
    POOL_BLOCK_BYTES,
    PoolCondition,
    PoolStep,
    StepKind,
)
from vastskyd.model.device_names import (
    BaseName,
    CipherName,
    PoolName,
    SnapshotDeviceName,
    SourceName,
    VolumeDeviceName,
    snapshot_dm_name,
    volume_dm_name,
)
from vastskyd.model.segment_layout import GUARD_BYTES
from vastskyd.model.state.crypt_state import CryptSpec
from vastskyd.model.state.desired_state import PoolSpec, SnapshotSpec, VolumeSpec
from vastskyd.model.state.reported_state import PoolReport
from vastskyd.model.units import align_up
from vastskyd.ports.devicemapper import LinearTarget
from vastskyd.ports.thin_pools import PoolStatus, PoolTable


def volume_names(
    spec: VolumeSpec, seen: ObservedVolume | None = None
) -> tuple[VolumeDeviceName | CipherName, str]:
    """Returns the identity and the device-mapper name of the device that maps the volume's segments
    or its thin device. One that is `seen` keeps its UUID, even if a rebuild of the manager's
    database has lost the volume's settings."""
    if spec.shared:
        return (base := BaseName(spec.id, spec.epoch)), base.dm_name()
    if spec.crypt is not None:
        return (cipher := CipherName(spec.id, None, spec.epoch)), cipher.dm_name()
    name = VolumeDeviceName(spec.id, spec.epoch, (seen or spec).for_guest)
    return name, volume_dm_name(spec.name)


def pool_table(spec: VolumeSpec, devices: tuple[str, ...]) -> PoolTable:
    """Returns where the pool's metadata and data are, given the segments' devices in order."""
    metadata, space = [], []
    for segment, device in zip(spec.segments, devices, strict=True):
        data_bytes = segment.length_bytes - segment.map_bytes
        if segment.map_bytes:
            metadata.append(LinearTarget(device, GUARD_BYTES, segment.map_bytes))
        if data_bytes:
            space.append(LinearTarget(device, GUARD_BYTES + segment.map_bytes, data_bytes))
    block_bytes = POOL_BLOCK_BYTES if spec.pool is None else spec.pool.block_bytes
    return PoolTable(tuple(metadata), tuple(space), block_bytes)


def first_bytes(targets: tuple[LinearTarget, ...], size_bytes: int) -> tuple[LinearTarget, ...]:
    return byte_range(targets, 0, size_bytes)


def plain_bytes(spec: VolumeSpec) -> int:
    """Returns how much of the volume is stored in place, in the segments from before its pool. It
    may have grown since, but later segments hold old disk contents until the pool has written them.
    """
    before = takewhile(lambda segment: not segment.map_bytes, spec.segments)
    return min(spec.size_bytes, sum(segment.length_bytes for segment in before))


def plan_pool(draft: Draft, pool: PoolSpec, table: PoolTable) -> bool:
    """Plans the pool and its thin devices. Returns whether the volume's device must stay directly
    on its segments, because it is in use and the pool is not recorded yet."""
    spec, observed = draft.spec, draft.observed
    name, seen = PoolName(spec.id, spec.epoch), observed.pools.get(spec.id)
    volume = observed.base(spec.id)
    is_plain = volume is not None and volume.usable and not is_on_pool(volume.below, seen)
    if seen is None or not seen.made:
        is_new = PoolStep(number=1, kind=StepKind.CREATE) in pool.steps
        if not pool.mapped:
            draft.actions.append(WriteMetadata(name, table, align_up(plain_bytes(spec))))
        draft.actions.append(MakePool(name, table, is_new))
    elif seen.status.unknown:
        draft.wait("its pool is committing its metadata")
    elif seen.status.condition is PoolCondition.DAMAGED:
        draft.wait("its thin metadata is damaged")
    elif seen.status.lacks_gate or not _has_table(seen.status, table):
        draft.actions += [*_free_space(draft, pool, seen), MakePool(name, table, new=False)]
    elif pool.mapped:
        _plan_devices(draft, pool, seen)
    else:
        draft.wait("its pool is being recorded")
    return is_plain and not pool.mapped


def is_on_pool(below: tuple[str, ...], pool: ObservedPool | None) -> bool:
    return pool is not None and kernel_name(pool.status.device) in below


def _has_table(status: PoolStatus, table: PoolTable) -> bool:
    """Returns whether the pool is on these devices, and uses as much of them as it can."""
    below = {kernel_name(target.device) for target in (*table.metadata, *table.space)}
    data_bytes = sum(target.length_bytes for target in table.space)
    metadata_bytes = min(sum(each.length_bytes for each in table.metadata), METADATA_MAX_BYTES)
    sizes = (status.size_bytes, status.map_size_bytes)
    return status.below == below and sizes == (data_bytes, metadata_bytes)


def _pending_steps(pool: PoolSpec, seen: ObservedPool) -> list[PoolStep]:
    return [step for step in pool.steps if step.number > seen.status.step]


def _free_space(draft: Draft, pool: PoolSpec, seen: ObservedPool) -> list[DeviceAction]:
    """Returns the detaches and deletions that can run ahead of the pool's steps. They must: a
    snapshot waits for free space, and an extension of the pool may wait for that snapshot."""
    spec, steps = draft.spec, _pending_steps(pool, seen)
    creating = [step for step in steps if step.kind is not StepKind.DELETE]
    needed = {step.number for step in creating} | {step.device for step in creating}
    snapshots = {*draft.observed.snapshots.get(spec.id, {}), *_ciphers(draft)}
    sources = draft.observed.clone_sources.get(spec.id, {})
    deletions = (
        DeleteThin(seen.name, step.device)
        for step in steps
        if step.kind is StepKind.DELETE
        and step.device not in needed
        and step.device not in snapshots
        and SourceName(spec.id, step.device, spec.epoch).dm_name() not in sources
    )
    return [*deletions, *_unwanted_snapshots(draft, pool)]


def _plan_devices(draft: Draft, pool: PoolSpec, seen: ObservedPool) -> None:
    """Plans the volume's device, the pool's next steps, and then the devices of snapshots. A
    missing volume device is created after the steps, because nobody may write before them."""
    spec, volume = draft.spec, draft.observed.base(draft.spec.id)
    (name, dm_name), top = volume_names(spec, volume), draft.observed.volumes.get(spec.id)
    steps, size_bytes = _pending_steps(pool, seen), spec.size_bytes
    # A snapshot has the size at its request, so the volume must not grow before it is created.
    is_origin = any(step.kind is StepKind.SNAPSHOT and step.device == pool.device for step in steps)
    if volume is not None and is_origin:
        size_bytes = volume.size_bytes
    mapped = MapThinVolume(name, dm_name, seen.name, pool.device, size_bytes)
    if (volume is not None and volume.broken_off) or plan_removal(draft, pool):
        return
    if volume is not None and volume.dm_name != dm_name:
        draft.actions.append(RenameVolume(volume.dm_name, dm_name))
    elif volume is not None and (
        volume.suspended or not is_on_pool(volume.below, seen) or volume.size_bytes != size_bytes
    ):
        draft.actions.append(mapped)
        if top is not None and not is_on_pool(volume.below, seen):  # it can pass discards now
            draft.actions += plan_volume_crypt(spec, draft.observed, reload=True)
    elif (top is not None or not steps) and (crypt := plan_volume_crypt(spec, draft.observed)):
        draft.actions += crypt
    elif steps:
        used = "" if top is None else top.dm_name
        draft.actions += _free_space(draft, pool, seen)
        active = _deleted_versions(draft, pool) | _ciphers(draft)
        for step in steps:
            if step.kind is StepKind.DELETE and step.device in active:
                break
            if any(each.volume == spec.id and each.device == step.number for each in pool.group):
                draft.actions.append(TakeStep(seen.name, step, used, pool.group))
                break
            draft.actions += [*before_step(pool, seen, step), TakeStep(seen.name, step, used)]
    elif spec.exposed and (volume is None or not volume.usable):
        draft.actions.append(mapped)
    else:
        _plan_snapshots(draft, pool, seen)
        plan_clone_sources(draft, pool, seen)


def _wanted_snapshots(draft: Draft, pool: PoolSpec) -> dict[int, SnapshotSpec]:
    wanted = (*pool.snapshots, *pool.versions) if draft.spec.exposed else ()
    return {each.device: each for each in (*wanted, pool.backup) if each is not None}


def _deleted_versions(draft: Draft, pool: PoolSpec) -> set[int]:
    """Returns the deleted snapshots of a share that still have a device. Nobody has attached them,
    so no reader may delay their deletion."""
    serving = draft.spec.serving
    if serving is None or serving.share is None:
        return set()
    there = draft.observed.snapshots.get(draft.spec.id, {})
    return {step.device for step in pool.steps if step.kind is StepKind.DELETE} & there.keys()


def _ciphers(draft: Draft) -> set[int]:
    return {each for each in draft.observed.ciphers.get(draft.spec.id, {}) if each is not None}


def _unwanted_snapshots(draft: Draft, pool: PoolSpec) -> list[DeviceAction]:
    there, wanted = draft.observed.snapshots.get(draft.spec.id, {}), _wanted_snapshots(draft, pool)
    forced = _deleted_versions(draft, pool)
    unused = sorted(_ciphers(draft) - there.keys() - wanted.keys())
    return [
        *(UnmapCipher(draft.observed.ciphers[draft.spec.id][each].dm_name) for each in unused),
        *(UnmapSnapshot(there[each], each in forced) for each in sorted(there.keys() - wanted)),
    ]


def _plan_snapshots(draft: Draft, pool: PoolSpec, seen: ObservedPool) -> None:
    spec = draft.spec
    there = draft.observed.snapshots.get(spec.id, {})
    draft.actions += _unwanted_snapshots(draft, pool)
    for device, snapshot in sorted(_wanted_snapshots(draft, pool).items()):
        dm_name = snapshot_dm_name(f"{spec.name}@{snapshot.name}")
        if device not in there:
            crypt = None if snapshot == pool.backup else spec.crypt  # backups hold ciphertext
            draft.actions.append(_map_snapshot(draft, seen.name, snapshot, dm_name, crypt))
        elif there[device] != dm_name:
            draft.actions.append(RenameVolume(there[device], dm_name))


def _map_snapshot(
    draft: Draft, pool: PoolName, snapshot: SnapshotSpec, dm_name: str, crypt: CryptSpec | None
) -> DeviceAction:
    """Returns the action that creates the snapshot's lowest missing device."""
    name = SnapshotDeviceName(pool.volume, snapshot.device, pool.epoch)
    if crypt is None:
        return MapSnapshot(name, dm_name, pool, snapshot.size_bytes)
    below = draft.observed.ciphers.get(pool.volume, {}).get(snapshot.device)
    if below is None or below.broken_off:
        cipher = CipherName(pool.volume, snapshot.device, pool.epoch)
        return MapSnapshot(cipher, cipher.dm_name(), pool, snapshot.size_bytes)
    return MapCrypt(dm_name, name.dm_uuid(), crypt_table(crypt, below, writable=False))


def report_of(draft: Draft) -> PoolReport | None:
    seen = draft.observed.pools.get(draft.spec.id)
    if seen is None or not seen.made or seen.status.unknown or draft.spec.pool is None:
        return None
    status = seen.status
    return PoolReport(
        step=status.step,
        condition=status.condition,
        size_bytes=status.size_bytes,
        used_bytes=status.used_bytes,
        map_size_bytes=status.map_size_bytes,
        map_used_bytes=status.map_used_bytes,
        snapshots=tuple(sorted(draft.observed.snapshots.get(draft.spec.id, {}))),
        snapshot_times=status.snapshot_times,
        recent_bytes=status.recent_bytes,
        snapshot_bytes=status.snapshot_bytes,
        block_bytes=status.block_bytes,
    )
