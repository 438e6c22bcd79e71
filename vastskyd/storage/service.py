"""Runs the storage role: makes this host's disks, extents and exports match the desired state."""

import asyncio
import hashlib
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from operator import attrgetter

import msgspec

from vastskyd.model.changes import by_id, changed_keys, without
from vastskyd.model.cluster.records import Transport
from vastskyd.model.device_names import (
    extent_dm_name,
    extent_dm_uuid,
    parse_extent_uuid,
)
from vastskyd.model.errors import NotFoundError, UnreachableError, VastskyError
from vastskyd.model.ids import ClusterId, DiskId, ExtentId, NodeId
from vastskyd.model.ondisk.disk_metadata import (
    DiskDescription,
    ExtentRecord,
    ExtentRecordState,
)
from vastskyd.model.protocol.host_inventory import (
    HostInventory,
)
from vastskyd.model.protocol.peer_requests import Progress, ReadSuperblocks, Superblocks
from vastskyd.model.ranges import Range
from vastskyd.model.state.desired_state import ExtentSpec, StorageDesiredState
from vastskyd.model.state.reported_state import EXPORTING_FAILS, ExtentStatus, StorageReportedState
from vastskyd.ports.device_changes import DeviceChanges
from vastskyd.ports.devicemapper import DmDevice, LinearTarget
from vastskyd.ports.disks import Disks, Smart
from vastskyd.ports.host import ALL_DEVICES, Clock, Kernel
from vastskyd.ports.transport import Export, Target
from vastskyd.ports.unexpected_errors import as_vastsky_error
from vastskyd.storage.background_zeroing import BackgroundZeroing
from vastskyd.storage.database_age import DatabaseAge
from vastskyd.storage.disk_ages import DiskAges
from vastskyd.storage.disk_probes import DiskProbes
from vastskyd.storage.enrolled_disks import EnrolledDisk, EnrolledDisks
from vastskyd.storage.exporter import Exporter, MissingExport
from vastskyd.storage.extent_metadata import with_specs
from vastskyd.storage.extent_reads import ExtentReads
from vastskyd.storage.extents import (
    absent_status,
    direct_reads,
    dm_name,
    extent_status,
    is_empty,
    is_unaligned,
    is_wanted,
    local_legs,
    pool_extent_status,
    swap_problem,
    wanted_export,
)
from vastskyd.storage.inventory import superblocks, with_storage
from vastskyd.storage.latency_monitor import LatencyMonitor
from vastskyd.storage.partial_legs import PartialLegs
from vastskyd.storage.progress import measure_progress
from vastskyd.storage.smart_monitor import SmartMonitor
from vastskyd.storage.unused_exports import UnusedExports
from vastskyd.storage.wiper import WIPE_CHUNK_BYTES, Wiper
from vastskyd.storage.write_caches import WriteCaches

log = logging.getLogger(__name__)

# After boot, udev has found all disks within this time.
_SETTLE_S = 15.0
_SCAN_S = 30.0
# Between two scans while devices come and go. Short, so that a new disk shows within a second.
_SCAN_PAUSE_S = 0.5
# After a scan that failed, which may have taken long.
_SCAN_FAILED_S = 5.0
# Clocks are rounded, so a short wait could otherwise become 0 and the loop would spin.
_REST_MIN_S = 0.01


class _Observed(msgspec.Struct, frozen=True):
    exports: tuple[Export, ...]
    servers: tuple[NodeId, ...]
    devices: tuple[DmDevice, ...]


class StorageRole:
    """Manages this host's disks and exports. `changed` is called when background work
    progresses."""

    def __init__(
        self,
        cluster: ClusterId,
        cluster_name: str,
        kernel: Kernel,
        exports: Target,
        disks: Disks,
        smart: Smart,
        clock: Clock,
        smart_interval_s: float,
        changed: Callable[[], None],
        auto_enroll: tuple[str, ...] = (),
        wipe_chunk_bytes: int = WIPE_CHUNK_BYTES,
    ) -> None:
        self._kernel = kernel
        self._exports = exports
        self._disks = disks
        self._clock = clock
        self._changed = changed
        self._latency = LatencyMonitor()
        self._smart = SmartMonitor(smart, clock, smart_interval_s, changed)
        self._enrolled = EnrolledDisks(disks, cluster, cluster_name, self._smart, self._latency)
        self._enrolled.auto_enroll = auto_enroll
        self._zeroing = BackgroundZeroing(
            self._enrolled, disks, self._latency, clock, changed, 16 * wipe_chunk_bytes
        )
        self._wiper = Wiper(self._enrolled, disks, self._zeroing, clock, changed)
        self._wiper.chunk_bytes = wipe_chunk_bytes
        self._started_s = clock.monotonic_s()
        self._scanned_s = float("-inf")
        self._scan_due = True
        # The input of a pass that had nothing to change. Each scan of the disks resets it.
        self._converged: tuple[StorageDesiredState, _Observed] | None = None
        self._last_report = StorageReportedState()
        self._changes = DeviceChanges(kernel, clock)
        self._devices: dict[str, DmDevice] = {}
        self._specs: dict[str, ExtentSpec] = {}
        self._retry = False
        self._is_clear = False  # nothing is exported, and nothing should be
        self._probes = DiskProbes(self._enrolled, disks, self._latency)
        self._ages = DiskAges(self._enrolled, disks, clock, changed)
        self.database = DatabaseAge(self._enrolled, self._ages)
        self._caches = WriteCaches(self._enrolled, disks)
        self.reads = ExtentReads(self._enrolled, disks, clock)
        self._partial = PartialLegs(disks)
        self._swap_problem = ""
        # The disks that this pass leaves unchanged: they hang, or still have a stale export.
        self._blocked: set[DiskId] = set()
        self._removal_error = ""
        self._unused = UnusedExports(self._record)
        self._exporter = Exporter(exports, self._unused, clock, changed)

    @property
    def problems(self) -> dict[str, str]:
        return {
            "disks cannot be listed": self._enrolled.scan_error,
            "disk metadata is full": self._enrolled.overflow,
            "volumes are not served by iSCSI": "; ".join(self._caches.refused.values()),
            EXPORTING_FAILS: self._exporter.problem,
            "an export cannot be removed": self._removal_error,
            "swap can deadlock this host": self._swap_problem,
        }

    def disks_changed(self) -> None:
        """Makes the next pass scan the disks."""
        self._scan_due = True
        self._changes.marked.add(ALL_DEVICES)

    def set_smart_interval(self, interval_s: float) -> None:
        self._smart.interval_s = interval_s
        self._changed()

    def set_auto_enroll(self, patterns: tuple[str, ...]) -> None:
        self._enrolled.auto_enroll = patterns
        self._changed()

    def set_zeroing_rate(self, rate_bytes_s: int) -> None:
        """Limits the background zeroing of each disk; 0 turns it off."""
        self._zeroing.rate_bytes_s = rate_bytes_s

    def rest_s(self, most_s: float) -> float:
        """Returns the time until the next pass is due if nothing changes, at most `most_s`."""
        if not self._scan_due:
            return most_s
        left_s = self._next_scan_s() - self._clock.monotonic_s()
        return 0.0 if left_s <= 0 else min(most_s, max(_REST_MIN_S, left_s))

    def _next_scan_s(self) -> float:
        if self._enrolled.scan_error:
            return self._scanned_s + _SCAN_FAILED_S
        return self._scanned_s + (_SCAN_PAUSE_S if self._scan_due else _SCAN_S)

    async def stop(self) -> None:
        stops = (self._wiper.stop(), self._zeroing.stop(), self._smart.stop(), self._ages.stop())
        await asyncio.gather(self._probes.stop(), *stops, return_exceptions=True)

    async def converge(
        self, desired: StorageDesiredState | None, revision: int
    ) -> tuple[StorageReportedState, int]:
        """Converges disks, extents and exports to the desired state, and reports their state.

        Changes nothing until a desired state was received.
        """
        return self._ages.with_outdated(await self._converge(desired)), revision

    async def _converge(self, desired: StorageDesiredState | None) -> StorageReportedState:
        now_s = self._clock.monotonic_s()
        if now_s >= self._next_scan_s():
            self._scan_due = False
            self._scanned_s = now_s
            self._converged = None
            await self._enrolled.try_scan()
        self._latency.update(activities := await self._disks.activity(), now_s)
        self._probes.start()
        if desired is None:
            return StorageReportedState(candidates=self._enrolled.candidates())
        desired = self.reads.desired = self._ages.usable_part(desired)
        self._ages.follow_writes(activities)
        self._enrolled.retire_unknown(desired.disks)
        self._probes.retry_failed(desired.disks, now_s)
        enrolling = [disk.id for disk in desired.disks if disk.enrol]
        self._smart.update(self._enrolled.smart_paths(desired.disks), enrolling)
        if await self._enrolled.enrol(desired.disks, self._clock):
            self._changed()
        await self._measure_next(desired)
        self._zeroing.update(desired)
        if self._is_clear and is_empty(desired):  # as on most heads without disks
            return self._with_disks(desired, StorageReportedState())
        # Fencing must not rely on an earlier reading of an extent's devices.
        specs, self._specs = self._specs, by_id(desired.extents)
        self._changes.marked.update(changed_keys(specs, self._specs))
        self._unused.follow(specs, self._specs)
        before = await self._look()
        if self._converged == (desired, before) and not self._is_busy(desired):
            return self._with_disks(desired, self._last_report)
        self._converged = None
        self._blocked = self._enrolled.hung()
        self._retry, self._removal_error = bool(self._blocked), ""
        self._wiper.keep(self._specs)
        with self._retried("suspended extents"):
            await self.reads.resume(before.devices)
        left = before
        if await self._remove_stale_exports(desired, before):
            left = await self._look()
        by_disk: dict[DiskId, list[ExtentSpec]] = {}
        for extent in desired.extents:
            by_disk.setdefault(extent.disk, []).append(extent)
        mapped = {device.name: device.slaves for device in before.devices}
        for disk_id, extents in by_disk.items():
            enrolled = self._enrolled.get(disk_id)
            if enrolled is not None and disk_id not in self._blocked:
                await self._converge_disk(disk_id, enrolled, extents, mapped)
        await self._unmap_unknown(before.devices)
        await self._export(desired, left, now_s)
        for disk in desired.disks:
            with self._retried(f"metadata of disk {disk.path}"):
                await self._enrolled.update(disk)
        after = await self._observe()
        await self._inspect([each for each in desired.extents if each.inspect], after)
        self._last_report = self._report(desired, after)
        is_served = bool(after.exports or after.servers)
        self._is_clear = is_empty(desired) and not (is_served or self._retry)
        if before == after and not self._is_busy(desired):
            self._converged = (desired, after)
        return self._last_report

    @contextmanager
    def _retried(self, what: str) -> Iterator[None]:
        """Logs any exception, and makes the next pass retry."""
        try:
            yield
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            log.error("%s: %s", what, as_vastsky_error(what, raised).message)
            self._retry = True

    def _is_busy(self, desired: StorageDesiredState) -> bool:
        """Returns whether work is in progress or has to be retried."""
        return (
            self._retry
            or self._scan_due
            or self._wiper.busy
            or any(disk.enrol for disk in desired.disks)
        )

    async def _look(self) -> _Observed:
        """Observes the host. Stops export servers that do not answer, because they cannot be told
        to remove an export. `_export` starts them again."""
        try:
            return await self._observe()
        except UnreachableError as error:
            log.error("an export server hangs: %s", error.message)
            self._converged = None
            await self._exporter.servers.stop_stuck()
        return await self._observe()

    async def _observe(self) -> _Observed:
        exports, servers = await self._exports.exports(), await self._exports.servers()
        self._unused.note_seen(each for each in exports if each.extent in self._specs)
        return _Observed(exports, servers, await self._mapped())

    async def _mapped(self) -> tuple[DmDevice, ...]:
        """Returns all device-mapper devices, but reads only those that may have changed."""
        scope = await self._changes.take()
        found = {device.uuid: device for device in await self._changes.devices(scope)}
        self._devices = without(self._devices, scope) | found
        self._changes.finish()
        return tuple(sorted(self._devices.values(), key=attrgetter("uuid")))

    async def _measure_next(self, desired: StorageDesiredState) -> None:
        """Measures a disk that an earlier release enrolled; only one, to keep the pass short."""
        for spec in desired.disks:
            enrolled = self._enrolled.get(spec.id)
            if enrolled and not (enrolled.timed or enrolled.description.flush.latency_us):
                await self._enrolled.measure(spec.id, enrolled)
                self._changed()
                return

    async def follow_servers(self) -> None:
        """Restarts export servers that exit unexpectedly. Runs until cancelled."""
        while True:
            head = await self._exports.ended()
            log.error("the export server for %s exited unexpectedly and is restarted", head)
            self._exporter.servers.configured.pop(head, None)
            self._converged = None
            self._changed()

    # --- rebuild of the manager's database -----------------------------------------------

    async def introduce(self, inventory: HostInventory) -> HostInventory:
        """Returns the inventory with this host's disks and exports. Raises BusyError before the
        first scan of the disks."""
        return await with_storage(inventory, self._enrolled, self._exports)

    def description(self, disk: DiskId) -> DiskDescription:
        """Returns the metadata last read from or written to the disk, even if it has failed."""
        enrolled = self._enrolled.all().get(disk)
        if enrolled is None:
            raise NotFoundError(f"disk {disk} is no longer in this host")
        return enrolled.description

    async def superblocks(self, request: ReadSuperblocks) -> Superblocks:
        return await superblocks(request, self._enrolled, self._disks)

    # --- exports ------------------------------------------------------------------------

    async def end_paths(
        self, head: NodeId, extent: ExtentId, epoch: int, *, write_back: bool = False
    ) -> None:
        """Cuts the head's old connections to the extent, so that it can connect again. The export
        itself names the head, so this works before a desired state is received."""
        if self._unused.take(head, extent, epoch) and not write_back:
            return  # a new export is write-through
        try:
            await self._exports.end_paths(head, extent, epoch, write_back=write_back)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            # The export may be gone now. The next pass adds it again.
            self._converged = None
            self._changed()
            what = f"end the connections to extent {extent}"
            raise as_vastsky_error(what, raised) from None
        finally:
            self._unused.forget(extent)  # the epoch may have risen meanwhile

    async def flush_paths(
        self, head: NodeId, extent: ExtentId, epoch: int, *, write_back: bool
    ) -> str:
        """Cuts the head's old connections, makes their writes durable, and returns the id of the
        disk's cache (peer_requests.Flushed).

        The head's own next flush would not do: a restarted export server skips flushes until it has
        written (QEMU, block/io.c, bdrv_co_flush).
        """
        await self.end_paths(head, extent, epoch, write_back=write_back)
        found = await self._kernel.dm.devices({extent_dm_uuid(extent)})
        if found and (sequence := await self._disks.flush_extent(found[0].device)):
            return self._digest(sequence)
        if write_back:
            await self.end_paths(head, extent, epoch)
        return ""

    def start_id(self, extent: ExtentId) -> str:
        """Returns the id for peer_requests.Drained."""
        disk = self._enrolled.holder_of(extent)
        return "" if disk is None else self._digest(self._enrolled.all()[disk].block.sequence)

    def _digest(self, sequence: str) -> str:
        return hashlib.sha256(f"{self._kernel.boot_id()} {sequence}".encode()).hexdigest()[:16]

    async def progress(self, head: NodeId, own: NodeId) -> Progress:
        """The `own` head also uses extents that are not exported."""
        specs = (spec for spec in self._specs.values() if (spec.head or own) == head)
        mapped = {s.id: found for s in specs if (found := self._devices.get(extent_dm_uuid(s.id)))}
        if not mapped:
            raise NotFoundError(f"no extent is known to be served to {head}")
        return await measure_progress(mapped, self._disks, self._kernel.statistics, self._clock)

    async def find_bad_sectors(
        self, head: NodeId, extent: ExtentId, epoch: int, effort_s: float
    ) -> tuple[Range, ...]:
        exports = await self._exports.exports(extent)
        if (head, extent, epoch) not in ((e.head, e.extent, e.epoch) for e in exports):
            raise NotFoundError(f"extent {extent} is not exported to {head} in epoch {epoch}")
        return await self._kernel.dm.find_bad_sectors(extent, effort_s)

    async def _remove_stale_exports(
        self, desired: StorageDesiredState, observed: _Observed
    ) -> bool:
        """Fences old heads: removes all exports that do not match the desired state. This precedes
        any write of an epoch and any new export. Returns whether there were any."""
        stale = [
            export
            for export in observed.exports
            if (spec := self._specs.get(export.extent)) is None or not is_wanted(export, spec)
        ]
        remaining = [export for export in stale if not await self._remove_export(export)]
        for split in direct_reads(observed.devices):
            spec = self._specs.get(split.extent)
            if spec is None or spec.head is None or spec.epoch != split.epoch:
                with self._retried(f"direct reads of extent {split.extent}"):
                    await self._kernel.dm.end_split(split)
        heads = {server.head for server in desired.servers} | {each.head for each in remaining}
        unneeded = [head for head in observed.servers if head not in heads]
        for head in unneeded:
            await self._exports.stop_server(head)
        return bool(stale or unneeded)

    async def _remove_export(self, export: Export) -> bool:
        """Returns whether the export is gone. Otherwise its disk is blocked, so that it records no
        new epoch and is not wiped, while the host's other disks and its reports continue."""
        disk = self._enrolled.holder_of(export.extent)
        if disk not in self._blocked:
            try:
                await self._exports.remove(export.head, export.extent)
            except VastskyError as error:
                if disk is None:
                    raise
                self._blocked.add(disk)
                self._retry, self._removal_error = True, error.message
        return disk not in self._blocked

    async def _export(
        self, desired: StorageDesiredState, observed: _Observed, pass_began_s: float
    ) -> None:
        heads = {spec.head for spec in desired.extents}
        outdated = self._exporter.servers.outdated(desired.servers, observed.servers)
        needed = [server for server in outdated if server.head in heads]
        await self._exporter.start_servers(needed)
        exports = await self._exports.exports() if needed else observed.exports
        mapped = await self._mapped()
        in_use = local_legs(mapped)
        await self._caches.converge(desired.extents, in_use, self._blocked)
        self._swap_problem = swap_problem(desired.extents, self._enrolled.all().values())
        missing = list(self._missing_exports(desired, exports, mapped))
        await self._exporter.add(missing, lambda spec: self._may_export(spec, in_use), pass_began_s)
        await self._exporter.start_standby([each for each in outdated if each.head not in heads])
        self._retry |= self._exporter.needs_retry

    def _missing_exports(
        self, desired: StorageDesiredState, exports: Iterable[Export], mapped: Iterable[DmDevice]
    ) -> Iterator[MissingExport]:
        exported = {(export.head, export.extent) for export in exports}
        devices = {device.name: device.device for device in mapped}
        for spec in desired.extents:
            if spec.head is None or (spec.head, spec.id) in exported:
                continue
            if (device := devices.get(dm_name(spec))) is not None:
                unaligned = is_unaligned(spec, self._enrolled.get(spec.disk))
                yield MissingExport(wanted_export(spec, spec.head), spec, device, unaligned)

    def _may_export(self, spec: ExtentSpec, in_use: Mapping[ExtentId, int]) -> bool:
        if spec.id in in_use and not spec.in_pool:
            return False  # this host's own head still uses it directly
        if not spec.transport.flushes_writes and spec.disk in self._caches.refused:
            return False
        return spec.in_pool or self._is_fenced(spec)

    def _is_fenced(self, spec: ExtentSpec) -> bool:
        """Returns whether the extent is ready, and its disk has recorded its epoch."""
        record = None if spec.disk in self._blocked else self._record(spec)
        is_ready = record is not None and record.state is ExtentRecordState.READY
        return is_ready and record is not None and record.epoch == spec.epoch

    # --- extents ------------------------------------------------------------------------

    def _record(self, spec: ExtentSpec) -> ExtentRecord | None:
        enrolled = self._enrolled.get(spec.disk)
        return None if enrolled is None else enrolled.record(spec.id)

    async def _converge_disk(
        self,
        disk: DiskId,
        enrolled: EnrolledDisk,
        extents: list[ExtentSpec],
        mapped: Mapping[str, tuple[str, ...]],
    ) -> None:
        """Converges one disk. `mapped` maps the host's device names to their underlying devices."""
        try:
            await self._enrolled.describe(disk, lambda now: with_specs(now, extents))
            await self._map_extents(enrolled, extents, mapped)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            what = f"disk {enrolled.path}"
            log.error("%s: %s", what, as_vastsky_error(what, raised).message)
            self._scan_due = True  # the disk may just have been unplugged
            return
        for spec in sorted(extents, key=attrgetter("segment")):
            record = self._record(spec)
            if record is not None and record.state is not ExtentRecordState.READY:
                self._wiper.start(disk, spec, record)

    async def _inspect(self, specs: list[ExtentSpec], observed: _Observed) -> None:
        self._partial.keep(specs)
        in_use = local_legs(observed.devices) if specs else {}
        for spec in specs:
            disk = self._enrolled.get(spec.disk)
            if disk and self._is_fenced(spec) and spec.id not in in_use:
                with self._retried(f"extent {spec.id}"):
                    await self._partial.read(spec, disk.path)

    async def _map_extents(
        self,
        enrolled: EnrolledDisk,
        extents: list[ExtentSpec],
        mapped: Mapping[str, tuple[str, ...]],
    ) -> None:
        for spec in extents:
            name = extent_dm_name(spec.id)
            record = enrolled.record(spec.id)
            if record is not None and record.state is ExtentRecordState.READY:
                target = LinearTarget(enrolled.path, record.offset_bytes, record.length_bytes)
                # After a disk was unplugged and plugged in, its extents still use the old device.
                if mapped.get(name) != (enrolled.block.kernel_name,):
                    if name in mapped:
                        await self._cut_cached_paths(spec)
                    await self._kernel.dm.ensure_linear(
                        name, extent_dm_uuid(spec.id), (target,), public=False
                    )
            elif name in mapped:
                await self._kernel.dm.remove(name)

    async def _cut_cached_paths(self, spec: ExtentSpec) -> None:
        """Makes the head reconnect. An idle write-back connection, and the direct reads beside it,
        would otherwise continue on a disk that has lost its cache."""
        if spec.head is not None and spec.transport is Transport.NBD:
            with suppress(NotFoundError):
                await self._exports.end_paths(spec.head, spec.id, spec.epoch)
        for split in direct_reads(await self._mapped()):
            if split.extent == spec.id:
                await self._kernel.dm.end_split(split)

    async def _unmap_unknown(self, devices: tuple[DmDevice, ...]) -> None:
        """Removes the devices of extents that are not wanted here. Their data stays."""
        for device in devices:
            extent = parse_extent_uuid(device.uuid)
            if extent is None or extent in self._specs:
                continue
            if self._enrolled.holder_of(extent) not in self._blocked:
                with self._retried(f"extent {extent}"):
                    await self._kernel.dm.remove(device.name)

    # --- report -------------------------------------------------------------------------

    def _report(self, desired: StorageDesiredState, observed: _Observed) -> StorageReportedState:
        served = {export.extent: export for export in observed.exports}
        mapped = {extent for each in observed.devices if (extent := parse_extent_uuid(each.uuid))}
        names = {device.name for device in observed.devices}
        in_use = local_legs(observed.devices)
        self._ages.note_use(desired.extents, {*served, *in_use})
        statuses = [
            status
            for spec in desired.extents
            if not spec.in_pool
            and (status := self._extent_status(spec, served.get(spec.id), mapped, in_use))
            is not None
        ]
        statuses += [
            pool_extent_status(spec, served.get(spec.id))
            for spec in desired.extents
            if spec.in_pool and dm_name(spec) in names
        ]
        return self._with_disks(desired, StorageReportedState(extents=tuple(statuses)))

    def _with_disks(
        self, desired: StorageDesiredState, report: StorageReportedState
    ) -> StorageReportedState:
        settled = self._clock.monotonic_s() - self._started_s >= _SETTLE_S
        statuses = self._enrolled.statuses(desired.disks, settled=settled)
        disks = tuple(map(self._zeroing.with_progress, map(self._ages.with_age, statuses)))
        candidates = self._enrolled.candidates()
        if (disks, candidates) == (report.disks, report.candidates):
            return report
        return msgspec.structs.replace(report, disks=disks, candidates=candidates)

    def _extent_status(
        self,
        spec: ExtentSpec,
        export: Export | None,
        mapped: set[ExtentId],
        in_use: dict[ExtentId, int],
    ) -> ExtentStatus | None:
        enrolled = self._enrolled.get(spec.disk)
        if enrolled is None:
            return None
        record = enrolled.record(spec.id)
        if record is None:
            return absent_status(spec, is_gone=spec.id not in mapped and not enrolled.unsure)
        is_mapped, partial = spec.id in mapped, self._partial.get(spec)
        return extent_status(
            spec, record, export, self._wiper, in_use, is_mapped=is_mapped, partial=partial
        )
