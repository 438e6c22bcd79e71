"""Runs the head role: makes this host's devices match the desired state of its volumes."""

import asyncio
import logging
from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import suppress
from functools import partial
from operator import attrgetter

import msgspec

from vastskyd.head.bad_blocks.watch import BadBlockWatch
from vastskyd.head.batch import Background, Batch, explained
from vastskyd.head.batch_runner import BatchRunner
from vastskyd.head.blocked_volumes import BlockedVolumes, plan_forced_removal
from vastskyd.head.changes import Changes, tracked_device
from vastskyd.head.closing import open_volumes
from vastskyd.head.copy_throttle import CopyThrottle, copy_progress
from vastskyd.head.deferrals import Deferrals
from vastskyd.head.legs.bitmap_delays import BitmapDelays
from vastskyd.head.legs.monitor import CLOSING_S, LegMonitor
from vastskyd.head.legs.pauses import Pauses
from vastskyd.head.legs.restarts import Restarts
from vastskyd.head.legs.start_waits import LegWaits
from vastskyd.head.legs.watch import LegWatch
from vastskyd.head.observer import Observer, observe, stacks_in
from vastskyd.head.planning.actions import (
    Action,
    Connect,
    DeviceAction,
    Disconnect,
    StopQueueing,
    UnmapSnapshot,
)
from vastskyd.head.planning.assembly import Plan, plan_leg_repairs, plan_volume
from vastskyd.head.planning.leg_paths import leg_keys
from vastskyd.head.planning.leg_wait import Timeouts
from vastskyd.head.planning.observed import LegFailure, ObservedDevices, ObservedVolume
from vastskyd.head.planning.parity_actions import ResumeSync
from vastskyd.head.planning.rest import not_at_rest, only_connecting
from vastskyd.head.planning.serving import Allowed
from vastskyd.head.planning.teardown import (
    plan_orphan_paths,
    plan_stale_devices,
    plan_teardown,
    wanted_paths,
)
from vastskyd.head.planning.uses import base_for_uses
from vastskyd.head.reliance import needs_of
from vastskyd.head.resync_counters import ResyncCounters
from vastskyd.head.scrubber import Scrubber
from vastskyd.head.shutdown import GENTLY_S, HeadShutdown
from vastskyd.head.sync_settings import SyncSettings
from vastskyd.head.turns import Assemblies
from vastskyd.head.unmapping import Unmapping
from vastskyd.head.use_servers import UseExports
from vastskyd.head.uses import Uses
from vastskyd.head.volume_server import VolumeServer
from vastskyd.head.waiting_io import WaitingIo
from vastskyd.model.api.requests import ListChanges
from vastskyd.model.api.views import ChangeList, VolumeView
from vastskyd.model.changes import without
from vastskyd.model.cluster.objects.services import GatewayReport
from vastskyd.model.device_names import LegName
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.memo import Memo
from vastskyd.model.protocol.host_inventory import HostInventory
from vastskyd.model.protocol.peer_requests import OpenUse, UseOpened
from vastskyd.model.state.desired_state import HeadDesiredState, VolumeSpec
from vastskyd.model.state.reliance import Need
from vastskyd.model.state.reported_state import HeadReportedState, VolumeStatus
from vastskyd.ports.host import ALL_DEVICES, Clock, DesiredStateMemory, Kernel, LegStartMemory
from vastskyd.ports.peers import Peers
from vastskyd.ports.route_monitor import RouteMonitor
from vastskyd.ports.volume_target import ServedVolume

log = logging.getLogger(__name__)

# The default of the setting `timeouts.dead_after_s`.
DEAD_AFTER_S = 6.0
# The interval between passes while actions are running.
_TICK_S = 1.0
# Clocks are rounded, and a pause of zero would repeat the pass at once.
_REST_MIN_S = 0.01
# A disconnect has failed its requests by then, even if its logout takes longer.
_CUT_S = 0.3


class HeadRole:
    """Runs the volumes of this host. Its vastskyd listens on `addresses` and `port`. `changed` is
    called when something has finished in the background. `dead_after_s` is as in VolumeServer."""

    def __init__(
        self,
        node: NodeId,
        addresses: tuple[str, ...],
        port: int,
        kernel: Kernel,
        peers: Peers,
        clock: Clock,
        leg_timeout_s: float,
        changed: Callable[[], None],
        routes: RouteMonitor,
        dead_after_s: float = DEAD_AFTER_S,
        memory: DesiredStateMemory | None = None,
        leg_starts: LegStartMemory | None = None,
        has_manager: Callable[[], bool] = lambda: True,
    ) -> None:
        self._memory = memory
        self._remembered = None if memory is None else memory.read()
        self._kernel = kernel
        self._clock = clock
        self._changed = changed
        self._background = Background(changed)
        self._start = self._background.start
        self._observer = Observer(kernel, clock)
        self._monitor = LegMonitor(Timeouts(leg_timeout_s))
        self.pauses = Pauses()
        self._waiting = WaitingIo(kernel.statistics)
        self._resyncs = ResyncCounters(kernel.dm)
        self._server = VolumeServer(kernel.volume_target, clock, dead_after_s, self._wake)
        self._throttle = CopyThrottle(kernel.dm)
        self._changes = Changes(kernel.pools)
        self._restarts, self._delays = Restarts(leg_starts), BitmapDelays(has_manager)
        self._legs = LegWatch(
            self._monitor, addresses, port, kernel, peers, clock, self._wake, routes, self._restarts
        )
        self._connections, self._masks = self._legs.connections, self._legs.masks
        self._scrubber = Scrubber(kernel.md, kernel.pools, clock, self._retry_bad_blocks, changed)
        self._bad_blocks = BadBlockWatch(
            kernel, peers, clock, self._masks, self._start, self._scrubber.run_alone, self._wake
        )
        self._uses = Uses(node, addresses, kernel, peers, clock, changed, routes)
        self._exports = UseExports(kernel.use_servers, clock, self._wake)
        self._bases: dict[VolumeId, ObservedVolume] = {}
        self._waits, self._blocked = LegWaits(), BlockedVolumes(kernel, clock, self._wake)
        self._assemblies = Assemblies(self._waits, kernel)
        self._deferrals = Deferrals()
        self._unmapping = Unmapping(kernel, self._server)
        self._syncs = SyncSettings(kernel.md, clock, self._delays)
        self._batches = BatchRunner(
            kernel, clock, self._unmapping, self._resyncs, self._syncs, changed
        )
        self._plan: dict[VolumeId, Memo[..., Plan]] = {}
        self._desired: HeadDesiredState | None = None
        self._observed: ObservedDevices | None = None
        self._statuses: dict[VolumeId, VolumeStatus] = {}
        self._result = HeadReportedState(), 0
        self._copies = False
        self._is_first_look, self._is_guided = True, False
        self._is_leaving, self._has_left = False, asyncio.Event()
        self._began_s = 0.0  # the last pass may have missed the timers that expired after this

    def set_leg_timeouts(self, leg_timeout_s: float, parity_timeout_s: float) -> None:
        self._monitor.timeouts = Timeouts(leg_timeout_s, parity_timeout_s)
        self._wake(ALL_DEVICES)

    def set_allowed(self, units: tuple[str, ...], mount_points: tuple[str, ...]) -> None:
        self._server.allowed = Allowed(units, mount_points)
        self._wake(ALL_DEVICES)

    async def follow_shutdown(self) -> None:
        self._server.may_start = False
        self._monitor.shutdown_s = self._clock.monotonic_s()
        asyncio.get_running_loop().call_later(CLOSING_S + _REST_MIN_S, self._wake, ALL_DEVICES)
        await self._blocked.watch(self._monitor.timeouts)

    async def needs_of(self, host: NodeId) -> tuple[Need, ...]:
        """Returns how the volumes rely on a host. Opening a device starts no pass, so this reads
        the open counts."""
        desired = self._desired or HeadDesiredState()
        opened = await open_volumes(self._kernel, desired)
        return tuple(sorted({*needs_of(desired, self._statuses, opened, host)}))

    async def remove_volumes(self) -> None:
        """Ends the passes for good, and removes all devices. The last report stays, as if vastskyd
        had exited, so that the manager does not take this for a detach."""
        self._is_leaving = True
        self._changed()
        with suppress(TimeoutError):
            await asyncio.wait_for(self._has_left.wait(), GENTLY_S)
            await self.stop()
            await HeadShutdown(self._kernel, self._clock).run()
            self._desired = HeadDesiredState()

    def _wake(self, key: str) -> None:
        """Requests a pass, after a change that neither the devices nor the desired state show."""
        changes = self._observer.changes
        (changes.restless if self._deferrals.is_connecting(key) else changes.marked).add(key)
        self._changed()

    async def _retry_bad_blocks(self, volume: VolumeId, index: int) -> None:
        await self._bad_blocks.recovery.retry_all(volume, index)

    async def stop(self) -> None:
        """Stops the background tasks. Volumes stay in use."""
        tasks = list(self._background.tasks.values())
        for task in tasks:
            task.cancel()
        parts = (
            self._batches,
            self._legs,
            self._scrubber,
            self._server,
            self._bad_blocks,
            self._changes,
            self._uses,
            self._exports,
        )
        stops = (each.stop() for each in parts)
        await asyncio.gather(*tasks, *stops, self._syncs.keep_bits(), return_exceptions=True)

    @property
    def problems(self) -> dict[str, str]:
        return self._server.problems()

    def gateways(self) -> list[tuple[ServedVolume, GatewayReport]]:
        return self._server.gateways()

    def disks_changed(self) -> None:
        """Does nothing: a head gets its legs from the desired state."""

    def rest_s(self, most_s: float) -> float:
        """Returns the seconds until the next pass, unless `changed` is called earlier."""
        if self._is_leaving:
            return most_s
        has_tasks = self._batches.running or self._background.tasks or self._deferrals.connecting
        is_copying = self._copies or self._deferrals.polled
        if has_tasks or self._scrubber.busy or self._uses.busy or is_copying:
            most_s = min(most_s, _TICK_S)
        now_s = self._clock.monotonic_s()
        timers = (self._waits, self._monitor, self._server, self._observer, self._bad_blocks)
        left_s = min(each.next_s(self._began_s) for each in (*timers, self._legs.pacing)) - now_s
        return min(most_s, max(_REST_MIN_S, left_s))

    async def converge(
        self, desired: HeadDesiredState | None, revision: int
    ) -> tuple[HeadReportedState, int]:
        """Examines the volumes that are not at rest, and starts their actions in the background, so
        that a hanging kernel call delays neither other volumes nor the report. Until a desired
        state was received, it only reconnects and drops legs, by the state before its restart.

        Returns the report and the oldest revision from which a running action was planned, or
        `revision` if none is running. The manager relies on that revision.
        """
        if self._is_leaving:
            self._has_left.set()
            return self._result
        await self._batches.releases.wait()
        self._began_s = self._clock.monotonic_s()
        await self._observer.test_kernel()
        changes = self._observer.changes
        if desired is None:
            changes.marked.add(ALL_DEVICES)
            if (last := self._remembered or HeadDesiredState()).volumes or self._blocked.given_up:
                await self._repair_legs(self._blocked.hide(last))
            if self._server.has_unguided_addresses():
                self._server.look_unguided(await self._observer.look())
            return HeadReportedState(kernel_lacks=self._observer.kernel_lacks), 0
        if not self._is_guided:
            self._is_guided = True
            self._restarts.keep_only(extent for extent, _ in leg_keys(desired.volumes))
        if self._memory is not None and desired is not self._remembered:
            self._memory.write(desired)
            self._remembered = desired
        desired = self._blocked.hide(desired)
        if self._legs.pacing.awaits_manager(desired, self._began_s):
            return self._result
        busy = self._begin_pass(desired)
        await self._server.check_host()
        now_s = self._clock.monotonic_s()
        changes.marked.update(self._waits.expired(now_s), self._delays.changed(now_s))
        changes.marked.update(self._assemblies.next_in_turn(busy, now_s))
        changes.marked.update(self._deferrals.to_poll(now_s))
        changes.deferred, changes.volumes = self._deferrals.volumes(now_s), self._observer.specs
        observed = await self._legs.observe(self._observer)
        if not changes.is_routine or observed is not self._observed:
            await self._examine(self._observer.desired_for(observed), observed, busy, revision)
            self._observed = observed
        changes.finish()
        self._waiting.sample(self._clock.monotonic_s(), self._monitor.timeouts.pause_max_s)
        report = self._blocked.add_to(self._report())
        self._result = report, min([revision, *(act.revision for act in busy.values())])
        return self._result

    def _begin_pass(self, desired: HeadDesiredState) -> dict[VolumeId, Batch]:
        """Forgets finished work, and returns the actions that are still running."""
        if desired is not self._desired:
            for old in self._observer.follow(desired):
                self._forget(old, self._observer.specs.get(old.id))
            self._desired = desired
        if self._is_first_look:
            # Left by an earlier vastskyd that was killed. Incomplete arrays with legs are observed.
            self._start("arrays without legs", self._kernel.md.discard_incomplete)
            self._is_first_look = False
        self._uses.begin_pass()
        self._unmapping.keep_only(self._observer.specs)
        self._background.forget_finished()
        return self._batches.begin_pass()

    async def _repair_legs(self, last: HeadDesiredState) -> None:
        self._begin_pass(last)
        observed = await self._legs.observe(self._observer)
        failures = self._watch_legs(last, observed)
        for spec in last.volumes:
            plan = Plan(plan_leg_repairs(spec, observed, failures), None)
            self._begin(spec.id, self._masks.amend(spec, plan, observed, failures).actions, 0)
        for volume in sorted(self._blocked.given_up):
            self._begin(volume, plan_forced_removal(volume, observed), 0)
        self._delays.keep_all()
        await self._syncs.apply(last, observed)

    def _watch_legs(
        self, desired: HeadDesiredState, observed: ObservedDevices
    ) -> Mapping[ExtentId, LegFailure]:
        busy = {leg.extent for act in self._batches.running.values() for leg in act.legs}
        running = self._background.tasks
        busy |= {e for e, leg in observed.legs.items() if leg.name.dm_name() in running}
        decided = self._legs.look(desired, observed, busy)
        self._bad_blocks.recovery.resume_abandoned(desired, observed)
        self.pauses.look(desired, observed, decided.failures, self._clock.monotonic_s())
        for device in decided.disconnect:
            self._cut(Disconnect(device))
        for leg in decided.retry:
            self._start(leg.dm_name(), partial(self._kernel.dm.retry_leg, leg))
        for leg, devices in decided.suspend.items():
            cuts = [running[each] for each in devices if each in running]
            self._start(leg.dm_name(), partial(self._suspend, leg, cuts))
        return decided.failures

    async def _examine(
        self,
        desired: HeadDesiredState,
        observed: ObservedDevices,
        busy: Container[VolumeId],
        revision: int,
    ) -> None:
        """Plans the observed volumes, starts their next actions, and updates their statuses."""
        self._copies = (
            any(array.sync_total_bytes for array in observed.arrays.values())
            or any(mirror.copying for mirror in observed.mirrors.values())
            or bool(copy_progress(observed))
        )
        await self._throttle.adjust(desired, observed, self._clock.monotonic_s())
        await self._exports.adopt(desired, observed)
        self._resyncs.forget(desired, observed)
        self._waiting.follow(observed)
        failures = self._watch_legs(desired, observed)
        self._follow_uses(desired, observed, busy)
        plans = self._plans(desired, observed, failures)
        self._server.look(desired, observed, plans)
        now_s = self._clock.monotonic_s()
        running, failing = self._batches.running, self._batches.problems
        plans = plans | self._assemblies.in_turn(observed, plans, running, failing, now_s)
        for volume, plan in plans.items():
            self._begin(volume, plan.actions, revision, plan.releases)
            if volume in busy:
                self._batches.unblock(volume, plan, observed)
        self._clear_orphans(desired, observed, failures, revision)
        await self._syncs.apply(desired, observed)
        self._scrubber.look(desired, observed)
        self._syncs.stop_foreign_checks(desired, observed, self._scrubber.ending, self._start)
        self._statuses = without(self._statuses, observed.scope)
        for spec in desired.volumes:
            if (status := plans[spec.id].status) is not None:
                self._statuses[spec.id] = await self._completed(spec, status, observed)
        self._legs.pacing.note_report(map(self._statuses.get, plans), self._clock.monotonic_s())
        self._select_next(desired, observed, plans)

    def _select_next(
        self, desired: HeadDesiredState, observed: ObservedDevices, plans: Mapping[VolumeId, Plan]
    ) -> None:
        """Notes which of the examined volumes the next pass must cover."""
        changes, running = self._observer.changes, self._batches.running
        restless = not_at_rest(desired, observed, plans, self._connections.silent)
        assembling = self._waits.expiry_s.keys() & plans.keys() & self._assemblies.turns.keys()
        idle = only_connecting(assembling, observed, plans, self._connections.is_running)
        changes.restless.update(self._assemblies.to_examine(set(restless) - idle), running)
        changes.marked.update(self._monitor.restless, self._scrubber.ending, self._server.stalls)
        tasks, now_s = self._background.tasks, self._clock.monotonic_s()
        self._deferrals.follow_resyncs(observed, now_s)
        for spec in desired.volumes:
            plan, batch = plans[spec.id], running.get(spec.id)
            attempts = self._connections.running(plan.actions)
            self._deferrals.follow(spec, observed, plan, batch, tasks, attempts, now_s)
        changes.restless.update(self._deferrals.connecting)

    async def _completed(
        self, spec: VolumeSpec, status: VolumeStatus, observed: ObservedDevices
    ) -> VolumeStatus:
        """Adds to a planned status what the head's other parts know about the volume."""
        status = self._scrubber.add_progress(await self._resyncs.add_counts(status))
        status = self._masks.with_counts(status, observed)
        status = self._legs.blocking.with_sectors(spec, status)
        status = self._bad_blocks.look(spec, status, observed)
        status = self._exports.with_revoked(spec, status)
        return self._server.with_report(spec, status)

    def _follow_uses(
        self, desired: HeadDesiredState, observed: ObservedDevices, busy: Container[VolumeId]
    ) -> None:
        """Uses get a base only after the actions that may create or release it have ended."""
        self._bases = {
            spec.id: base
            for spec in desired.volumes
            if (spec.id in self._bases or spec.id not in busy)
            and (base := base_for_uses(spec, observed)) is not None
        }
        self._exports.look(desired, observed, self._bases)
        paused = self._bad_blocks.recovery.take_suspended()
        self._observer.changes.marked |= self._uses.look(desired, observed, self._bases, paused)

    async def open_use(self, user: NodeId, request: OpenUse) -> UseOpened:
        return await self._exports.open(user, request)

    def _report(self) -> HeadReportedState:
        statuses = map(self._waiting.amend, self._statuses.values())
        return HeadReportedState(
            volumes=tuple(sorted(statuses, key=attrgetter("id"))),
            missing_packages=self._server.missing_packages,
            allowed_units=self._server.allowed.units,
            allowed_mount_points=self._server.allowed.mount_points,
            networks=self._server.networks,
            lacks_parity=not self._kernel.md.supports_parity(),
            uses=tuple(sorted(self._uses.statuses.values(), key=attrgetter("volume"))),
            kernel_lacks=self._observer.kernel_lacks,
        )

    async def introduce(self, inventory: HostInventory) -> HostInventory:
        """Returns the inventory with the volumes that this head runs."""
        stacks = tuple(
            msgspec.structs.replace(
                each, share=self._server.share(each.volume), grants=self._server.grants(each.volume)
            )
            for each in stacks_in(await observe(self._kernel))
        )
        return msgspec.structs.replace(inventory, stacks=stacks)

    async def list_changes(self, view: VolumeView, request: ListChanges) -> ChangeList:
        """Lists the changes of a volume attached here.

        `view` supplies its snapshots' device ids.
        """
        volumes = () if self._desired is None else self._desired.volumes
        pool, device = tracked_device(volumes, view)
        return await self._changes.page(pool, device, view, request)

    def _forget(self, old: VolumeSpec, new: VolumeSpec | None) -> None:
        """Drops the state of an attachment that has ended, and of legs that have left it."""
        if new is None or new.epoch != old.epoch:
            self._waits.forget(old)
            self._bad_blocks.forget(old.id)
            self._delays.forget(old.id)
            self._batches.end_attachment(old.id)
            self._assemblies.turns.pop(old.id, None)
        gone = sorted(leg_keys([old]) - leg_keys([new] if new else []))
        self._connections.forget(gone)
        self._masks.forget(gone)
        self._restarts.forget(extent for extent, _ in gone)

    def _plans(
        self,
        desired: HeadDesiredState,
        observed: ObservedDevices,
        failures: Mapping[ExtentId, LegFailure],
    ) -> dict[VolumeId, Plan]:
        now_s, timeout_s = self._clock.monotonic_s(), self._monitor.timeouts.leg_s
        connecting = self._connections.first_attempts()
        plans = {}
        known, self._plan = self._plan, {}
        for spec in desired.volumes:
            users = self._unmapping.users_of(spec)
            passed_s = self._assemblies.passed_s(spec.id)
            awaited = self._waits.awaited(spec, observed, connecting, now_s, timeout_s, passed_s)
            plan_spec = self._plan[spec.id] = known.get(spec.id) or Memo(plan_volume)
            if not spec.attached and self._is_draining(spec.id):
                attached = msgspec.structs.replace(spec, attached=True)
                plan = plan_spec(attached, observed, failures, (), awaited=awaited).detaching()
            else:
                plan = plan_spec(spec, observed, failures, users, awaited=awaited)
            plan = self._uses.amend(spec.id, plan)
            plan = self._bad_blocks.amend(spec, plan, observed)
            plan = self._masks.amend(spec, plan, observed, failures)
            if not any(isinstance(action, UnmapSnapshot) for action in plan.actions):
                self._unmapping.snapshot_users.pop(spec.id, None)
            readers = self._unmapping.snapshot_users.get(spec.id, ())
            act, problem = self._batches.running.get(spec.id), self._batches.problems.get(spec.id)
            plan = explained(plan, act, readers, problem)
            gone = not spec.attached and spec.id not in observed.volume_ids()
            plans[spec.id] = Plan((), None) if gone else plan
        return plans

    def _is_draining(self, volume: VolumeId) -> bool:
        """Returns whether a service or a use may still write to a volume that should be detached.
        Their writes may need a leg, or space in the pool."""
        return (
            self._server.is_draining(volume)
            or self._exports.serves(volume)
            or self._uses.may_open_link(volume)
        )

    def _begin(
        self,
        volume: VolumeId,
        actions: tuple[Action, ...],
        revision: int,
        releases: Sequence[StopQueueing] = (),
    ) -> None:
        """Starts a volume's actions in order, unless its last batch is still running."""
        batch: list[DeviceAction] = []
        for action in actions:
            if isinstance(action, Connect):
                if self._monitor.may_connect(action.extent, self._clock.monotonic_s()):
                    self._connections.begin(action)
            elif isinstance(action, Disconnect):
                self._cut(action)
            elif self._server.may_start or not isinstance(action, ResumeSync):  # it starts a unit
                batch.append(action)
        self._batches.start(volume, batch, revision, releases)

    def _cut(self, action: Disconnect) -> None:
        """Disconnects in the background, since the kernel may wait for the dead connection."""
        self._observer.changes.restless.add(action.device)
        self._start(action.device, lambda: action.run(self._kernel))

    async def _suspend(self, leg: LegName, cuts: list[asyncio.Task[None]]) -> None:
        if cuts:
            await asyncio.wait(cuts, timeout=_CUT_S)
        if leg not in self._batches.releases.running:
            with suppress(NotFoundError):
                await self._kernel.dm.suspend_leg(leg)

    def _clear_orphans(
        self,
        desired: HeadDesiredState,
        observed: ObservedDevices,
        failures: Mapping[ExtentId, LegFailure],
        revision: int,
    ) -> None:
        """Removes volumes and connections that are not in the desired state: they were fenced, or
        left by a crash.
        """
        wanted = self._observer.specs
        for volume in observed.volume_ids():
            if volume not in wanted:
                if volume not in self._batches.running:
                    log.warning(
                        "volume %s is no longer attached to this head: it was fenced, and its "
                        "devices are removed",
                        volume,
                    )
                self._begin(volume, plan_teardown(volume, observed, failures, force=True), revision)
        keep = wanted_paths(desired, observed, self._unmapping.users)
        for action in plan_orphan_paths(observed, keep):
            self._cut(action)
        for volume, actions in plan_stale_devices(observed).items():
            self._begin(volume, actions, revision)
