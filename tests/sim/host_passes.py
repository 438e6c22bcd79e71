"""Compares what heads and storage hosts skip with what a pass over all devices would find."""

import copy
from collections.abc import Collection, Coroutine, Iterator
from contextlib import contextmanager, nullcontext, suppress
from types import SimpleNamespace
from typing import Any
from weakref import WeakKeyDictionary, ref

import pytest
from msgspec.structs import replace

from vastskyd.head import observer
from vastskyd.head.batch import explained
from vastskyd.head.deferrals import DEFERRAL_MAX_S
from vastskyd.head.legs.monitor import Signals
from vastskyd.head.planning import refused_writes
from vastskyd.head.planning.assembly import Plan, plan_volume
from vastskyd.head.planning.leg_paths import leg_keys
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.head.service import HeadRole
from vastskyd.model.device_names import PoolName
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import VolumeId
from vastskyd.ports.device_changes import DeviceChanges
from vastskyd.ports.devicemapper import DmDevice
from vastskyd.ports.host import ALL_DEVICES
from vastskyd.simulator.kernel.devicemapper.copies import FakeCopyDm
from vastskyd.simulator.kernel.devicemapper.dm import DmBlock
from vastskyd.simulator.kernel.nbd import FakeNbd
from vastskyd.simulator.kernel.parity_md import FakeParityMd
from vastskyd.storage.service import StorageRole

# A door without fault points, so that the comparison does not change the run.
_OPEN: Any = SimpleNamespace(step=lambda _: nullcontext())
# While the kernel signals nothing, only timers can be missed. The interval grows with the calm.
_CALM_MIN_S = 5.0


class _Head:
    def __init__(self, role: HeadRole) -> None:
        self.role = ref(role)
        self.plans: dict[VolumeId, Plan] = {}
        self.changes, self.changed_s, self.due_s = -1, 0.0, 0.0

    def is_due(self, changes: int, now_s: float) -> bool:
        if changes != self.changes:
            self.changes, self.changed_s = changes, now_s
        elif now_s < self.due_s:
            return False
        self.due_s = now_s + max(_CALM_MIN_S, now_s - self.changed_s)
        return True


@contextmanager
def compared() -> Iterator[None]:
    """Compares at the start of each pass inside the `with` block."""
    take, plans, mapped = DeviceChanges.take, HeadRole._plans, StorageRole._mapped
    heads: WeakKeyDictionary[DeviceChanges, _Head] = WeakKeyDictionary()
    caches: WeakKeyDictionary[DeviceChanges, dict[str, DmDevice]] = WeakKeyDictionary()
    overlooked: list[str] = []

    def remembered(role: HeadRole, *arguments: Any) -> dict[VolumeId, Plan]:
        found = plans(role, *arguments)
        heads.setdefault(role._observer.changes, _Head(role)).plans.update(found)
        return found

    async def with_cache(role: StorageRole) -> tuple[DmDevice, ...]:
        caches[role._changes] = role._devices
        return await mapped(role)

    async def checked(changes: DeviceChanges) -> Collection[str] | None:
        scope = await take(changes)
        if overlooked or (scope is None and not changes.is_routine):
            return scope
        keys, state = changes._taken - {ALL_DEVICES}, _unwatched(changes._kernel)._state
        now_s = changes._clock.monotonic_s()
        found: list[str] = []
        if changes in caches:
            found += _stale_devices(caches[changes], state, keys)
        elif changes in heads and heads[changes].is_due(state.changes, now_s):
            found += _stale_plans(heads[changes], state, keys, now_s)
        overlooked.extend(f"{state.host} at {now_s:.2f} s: {each}" for each in found)
        return scope

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(DeviceChanges, "take", checked)
        patch.setattr(HeadRole, "_plans", remembered)
        patch.setattr(StorageRole, "_mapped", with_cache)
        yield
    assert not overlooked, "\n".join(overlooked)


def _unwatched(port: object) -> Any:
    """The watchdog's wrapper would cache the values that are read through it."""
    return vars(port).get("_port", port)


def _devices(state: Any) -> dict[str, DmBlock]:
    return {b.uuid: b for b in state.blocks.values() if isinstance(b, DmBlock) and b.is_ours}


def _stale_devices(cache: dict[str, DmDevice], state: Any, keys: set[str]) -> Iterator[str]:
    def used(device: DmDevice | None) -> object:
        return device and (device.name, device.device, device.slaves)

    blocks = _devices(state)
    for uuid in (cache.keys() | blocks.keys()) - keys:
        known, now = used(cache.get(uuid)), used(blocks[uuid].shown() if uuid in blocks else None)
        if known != now:
            yield f"the storage role takes {uuid} for {known}, and it is {now}"


def _stale_plans(head: _Head, state: Any, keys: set[str], now_s: float) -> Iterator[str]:
    role, blocks = head.role(), _devices(state)
    assert role is not None
    assert role._desired is not None
    specs = role._observer.specs
    for volume in keys & specs.keys():
        extents = {extent for extent, _ in leg_keys([specs[volume]])}
        if lacking := ({uuid for uuid in blocks if volume in uuid} | extents) - keys:
            yield f"the pass covers volume {volume} without {lacking}"
    if keys >= specs.keys() and keys >= blocks.keys():
        return
    observed, connections = _observe(role, state, blocks), role._connections
    for volume in set(observed.volume_ids()) - keys - specs.keys():
        yield f"volume {volume} has devices that are not wanted"
    monitor, waits = copy.copy(role._monitor), copy.copy(role._waits)
    monitor._legs = {extent: copy.copy(each) for extent, each in monitor._legs.items()}
    for each in monitor._legs.values():
        each.evidence = copy.copy(each.evidence)
    waits._progress, waits.expiry_s = copy.deepcopy(waits._progress), {}
    signals = Signals(
        lost_caches=connections._lost,
        outdated=role._restarts.outdated,
        stalls=role._legs._stalls.waiting,
        silent=connections.silent,
    )
    failures = monitor.look(role._desired, observed, signals, now_s).failures
    held = {volume for volume, _ in refused_writes.waiting(role._desired, observed)}
    postponed = {volume for volume, turn in role._assemblies.turns.items() if turn.is_postponed}
    deferred = {*role._observer.changes.deferred} - keys
    yield from _deferred_wrongly(role, deferred, observed)
    for volume in specs.keys() - keys - postponed - deferred:
        spec, connecting = specs[volume], connections.first_attempts()
        if not spec.attached and volume not in observed.volume_ids():
            continue
        running = filter(connections.is_running, head.plans[volume].actions)
        if any(observed.live_paths(each.extent, each.epoch) for each in running):
            continue  # the end of that attempt will start a pass
        passed_s = role._assemblies.passed_s(volume)
        awaited = waits.awaited(spec, observed, connecting, now_s, monitor.timeouts.leg_s, passed_s)
        full = plan_volume(spec, observed, failures, (), awaited=awaited)
        readers = role._unmapping.snapshot_users.get(spec.id, ())
        act, problem = role._batches.running.get(spec.id), role._batches.problems.get(spec.id)
        full = explained(full, act, readers, problem)
        known = head.plans[volume]
        if volume in role._deferrals.polled:
            full, known = _without_progress(full), _without_progress(known)
        if _comparable(full) != _comparable(known) or volume in held:
            yield f"{spec.name} rests with\n{known}\nand a full pass gives\n{full}"


def _deferred_wrongly(
    role: HeadRole, deferred: set[str], observed: ObservedDevices
) -> Iterator[str]:
    """A pass must be unable to start anything for such a volume, and must not forget it."""
    changes = role._observer.changes
    remembered = changes._closure(set(changes.restless))
    for volume in map(VolumeId, deferred):
        task, since_s = role._deferrals._awaited[volume]
        batch = role._batches.running.get(volume)
        if task is not (batch.task if batch else None) and volume in observed.volumes:
            yield f"volume {volume} is deferred without a batch"
        if volume not in remembered or since_s < role._began_s - DEFERRAL_MAX_S:
            yield f"volume {volume} is deferred since {since_s:.2f} s, or for ever"


def _without_progress(plan: Plan) -> Plan:
    if plan.status is None:
        return plan
    segments = (
        replace(each, legs=tuple(replace(leg, done_bytes=0) for leg in each.legs))
        for each in plan.status.segments
    )
    return replace(plan, status=replace(plan.status, segments=tuple(segments)))


def _comparable(plan: Plan) -> Plan:
    """Omits the usage of a pool, which is polled."""
    if plan.status is None or plan.status.pool is None:
        return plan
    pool = replace(
        plan.status.pool, used_bytes=0, map_used_bytes=0, recent_bytes=0, snapshot_bytes=0
    )
    return replace(plan, status=replace(plan.status, pool=pool))


def _observe(role: HeadRole, state: Any, blocks: dict[str, DmBlock]) -> ObservedDevices:
    host: Any = SimpleNamespace(kernel=state)
    kernel: Any = SimpleNamespace(
        dm=FakeCopyDm(state, _OPEN), md=FakeParityMd(state, _OPEN), initiator=FakeNbd(host, _OPEN)
    )
    devices = tuple(block.shown() for uuid, block in blocks.items() if not PoolName.parse(uuid))
    shown = _at_once(observer._read(kernel, devices, None))
    for name in filter(None, map(PoolName.parse, blocks)):
        with suppress(NotFoundError):
            shown.pools[name] = observer._rounded(_unwatched(role._kernel).pools._status(name))
    return observer._combine(shown)


def _at_once(work: Coroutine[Any, Any, Any]) -> Any:
    try:
        work.send(None)
    except StopIteration as done:
        return done.value
    raise AssertionError("reading the simulated kernel has blocked")
