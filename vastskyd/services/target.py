"""Runs the steps of this head's served volumes as systemd units. Implements ports.volume_target.

The address of an iSCSI target, an object store or a service with `host_network` is in the host's
network namespace, where its firewall and routes apply. Other services get a namespace of their own.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field
from pathlib import Path

import msgspec

from vastskyd.kernel.networks import Interface, interfaces, linked_networks, networks
from vastskyd.model.api.views.shares import ShareSession
from vastskyd.model.cluster.objects.services import LocatedVersion
from vastskyd.model.cluster.serving import blank_check_s
from vastskyd.model.errors import BusyError, DeviceError, VastskyError
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.needs import (
    Account,
    GuardReport,
    MountPointState,
    Need,
    UnitCondition,
    Unmet,
)
from vastskyd.ports.volume_target import (
    CommonFaultError,
    NotGrownError,
    PendingStep,
    ServedVolume,
    ServiceStatus,
)
from vastskyd.services import (
    address_probe,
    clients,
    file_system,
    holders,
    host_state,
    mount_points,
    objects,
    packages,
    plan,
    smb_domain,
    smb_sessions,
)
from vastskyd.services.announcer import Announcement
from vastskyd.services.directory import ROOT, Applied, SettingsDirectory
from vastskyd.services.guards import Guards
from vastskyd.services.monitor import Monitor
from vastskyd.services.needs import accounts, unmet
from vastskyd.services.owner_groups import OwnerGroups
from vastskyd.services.turns import Turns
from vastskyd.services.units import idle_units, progress, skipped_units, triggers
from vastskyd.services.units.polled_units import INVOCATIONS, PolledUnits
from vastskyd.services.units.systemd import Systemd
from vastskyd.transports.iscsi.volume_target import IscsiVolumes

_IN_KERNEL = ("device", "serving", "discards")


@dataclass(eq=False)
class ServedVolumes:
    iscsi: IscsiVolumes
    systemd: Systemd
    root: Path = ROOT
    proc: Path = Path("/proc")
    sys: Path = Path("/sys")
    interfaces: Callable[[], list[Interface]] = interfaces
    invocations: Path = INVOCATIONS
    _announcements: dict[VolumeId, Announcement] = field(default_factory=dict, init=False)
    _refusals: dict[VolumeId, holders.Refusal] = field(default_factory=dict, init=False)

    _kill_locks: dict[VolumeId, asyncio.Lock] = field(default_factory=dict, init=False)

    def __post_init__(self) -> None:
        self._polled = PolledUnits(self.systemd, self.invocations, self.proc)
        self._monitor = Monitor(
            self.iscsi, self._polled, self.root, self.proc, self.sys, self.interfaces
        )
        self._groups = OwnerGroups(self.systemd, self.proc)
        self._turns = Turns(self.proc)
        self._guards = Guards(self.systemd, self.root, self.proc)

    def _directory(self, volume: VolumeId) -> SettingsDirectory:
        return SettingsDirectory(self.root / volume)

    def _objects(self, volume: VolumeId) -> objects.ObjectUnits:
        return objects.ObjectUnits(self.root / volume)

    def _applied_volumes(self) -> list[ServedVolume]:
        applied = (SettingsDirectory(path).applied() for path in self.root.glob("*"))
        return [each.volume for each in applied if each is not None]

    async def _iscsi_targets(self) -> dict[VolumeId, ServedVolume]:
        volumes = self._applied_volumes()
        known = {each.volume: each.serving for each in volumes if each.serving.mount is None}
        return {each.volume: each for each in await self.iscsi.served(known)}

    async def served(self) -> tuple[ServedVolume, ...]:
        found = await self._iscsi_targets()
        for path in sorted(self.root.glob("*")):
            directory = SettingsDirectory(path)
            if (applied := directory.applied()) is None:
                continue
            volume = applied.volume
            is_export, is_current = volume.serving.mount is None, not directory.has_outdated_steps()
            if directory.has("fenced") or (
                is_export and not (is_current and volume.volume in found)
            ):
                found[volume.volume] = msgspec.structs.replace(volume, device="")
            elif is_export:
                own = {name: getattr(found[volume.volume], name) for name in _IN_KERNEL}
                found[volume.volume] = msgspec.structs.replace(volume, **own)
            else:
                size_bytes = volume.size_bytes if applied.complete and is_current else 0
                found[volume.volume] = msgspec.structs.replace(volume, size_bytes=size_bytes)
        return tuple(found.values())

    async def status(self, volume: VolumeId) -> ServiceStatus:
        directory = self._directory(volume)
        if (applied := directory.applied()) is None or directory.has("fenced"):
            return ServiceStatus(disconnected=applied is not None)
        if applied.volume.serving.address and directory.has("announced"):
            self._announcement(applied.volume).send()
        await self._groups.follow(applied.volume, directory)
        return await self._monitor.status(applied, self._announcements.get(volume))

    async def pending(self, volume: VolumeId) -> PendingStep | None:
        applied = self._directory(volume).applied()
        return None if applied is None else await progress.pending(applied.volume, self.systemd)

    async def _restore_leases(self, volume: ServedVolume) -> None:
        """Unless the server runs, vastsky-leases.service has yet to save the host's own value."""
        nfs = plan.unit("nfs", volume.volume)
        is_enabled = host_state.leases_problem(volume, self.proc)
        if is_enabled and (await self.systemd.states([nfs]))[nfs].running:
            host_state.disable_leases(self.proc)

    async def locate(self, volume: VolumeId, bucket: str, key: str) -> tuple[LocatedVersion, ...]:
        return await self._objects(volume).locate(bucket, key)

    async def initiators(self, volume: VolumeId) -> tuple[str, ...]:
        applied = self._directory(volume).applied()
        if applied is None or applied.volume.serving.mount is None:
            return await self.iscsi.initiators(volume)
        # vastskyd may not enter the namespace, but can read the sockets of a process in it.
        states = await self._polled.states(plan.tickler(applied.volume))
        ips = applied.volume.serving.ips if plan.host_network_ip(applied.volume) else ()
        pids = (each.pid for each in states.values())
        return next((clients.of_process(pid, self.proc, ips) for pid in pids if pid), ())

    async def sessions(self, volume: VolumeId) -> list[tuple[int, ShareSession]]:
        server, export = smb_sessions.server_of(volume, self._applied_volumes())
        return await smb_sessions.sessions(self.systemd, server, export)

    async def end_sessions(self, volume: VolumeId, processes: set[int]) -> None:
        server, _ = smb_sessions.server_of(volume, self._applied_volumes())
        await smb_sessions.end(self.systemd, server, processes)

    async def missing_packages(self) -> dict[str, str]:
        return packages.missing()

    async def networks(self) -> tuple[str, ...]:
        return networks()

    async def linked_networks(self) -> tuple[str, ...] | None:
        return linked_networks()

    async def address_holder(self, address: str) -> str:
        return await address_probe.holder(address, self._floating())

    async def unmet(self, needs: Sequence[Need], mount_points: Sequence[str] = ()) -> list[Unmet]:
        return await unmet(needs, self.systemd, mount_points=mount_points)

    async def accounts(self, needs: Sequence[Need]) -> list[Account]:
        found = await accounts(needs, self.systemd)
        self._groups.set_accounts(found)
        return found

    async def inspect_mount_points(self, paths: Sequence[str]) -> list[MountPointState]:
        return await asyncio.to_thread(mount_points.inspect, paths, self.root, self.proc)

    async def conditions(self) -> tuple[UnitCondition, ...]:
        return await asyncio.to_thread(self._guards.conditions)

    async def sealed(self) -> tuple[str, ...]:
        return await asyncio.to_thread(self._guards.sealed)

    async def guard(
        self, conditions: Sequence[UnitCondition], sealed: Sequence[str]
    ) -> GuardReport:
        return await self._guards.apply(conditions, sealed)

    async def serve(self, volume: ServedVolume) -> str:
        needs_steps = self._directory(volume.volume).has_outdated_steps(volume.serving)
        return await self._serve(volume, remounts=needs_steps)

    async def _serve(self, volume: ServedVolume, *, remounts: bool = False) -> str:
        directory = self._directory(volume.volume)
        if directory.has("fenced"):
            raise DeviceError("this head was fenced while it served the volume")
        files = plan.files(volume, str(directory.path))
        if (old := directory.applied()) and plan.changes_owner(old.volume, volume):
            files["new-owner"] = ""  # for owners.py, if the volume has no record of its owner
        old = await self._stop_outdated(old, volume, remounts=remounts)
        # Before the settings are saved, because a retry no longer sees that they have changed.
        if volume.serving.mount and (old is not None or volume.serving.units):
            await self.systemd.reset_failed(plan.to_reset(old.volume if old else None, volume))
        directory.clear_problem()
        directory.save(Applied(volume, complete=False), files)
        self._objects(volume.volume).save(volume)
        try:
            if volume.serving.mount is None:
                await self._start_iscsi(volume)
            else:
                async with self._turns.turn() if old is None else nullcontext():
                    await self._start_mounted(old, volume)
        except DeviceError as error:
            status = await self.status(volume.volume)
            reason = directory.problem() or status.problem or error.message
            if status.ready and directory.has("started") and not plan.servers(volume):
                raise NotGrownError(reason, hint=error.hint) from error
            # A unit that is starting after its job has failed was restarted by systemd.
            is_own = status.stopped or status.starting or volume.serving.mount is None
            raise (type(error) if is_own else CommonFaultError)(reason, hint=error.hint) from error
        directory.save(Applied(volume, complete=True), {})
        # The services keep running, because clients may still be able to read.
        if volume.serving.mount and (reason := file_system.problem(volume, self.proc, self.sys)):
            raise CommonFaultError(reason)
        await smb_domain.first_problem(volume, directory.path)  # `status` reports it
        if volume.objects:
            try:
                await self._objects(volume.volume).wait_until_ready()
            except DeviceError as error:
                if (await self.status(volume.volume)).stopped:
                    raise
                raise CommonFaultError(error.message) from error
        users = volume.serving.managed_units
        states = await self.systemd.states(plan.units(volume) if users else ())
        await skipped_units.check(users, states, self.systemd)
        states = skipped_units.excuse(users, states)
        idle = await idle_units.problem(volume, states, self.systemd, self.proc)
        # A failover does not wait for this check, which each poll repeats.
        return idle or (await idle_units.silenced(volume, states, self.systemd) if old else "")

    async def _stop_outdated(
        self, old: Applied | None, new: ServedVolume, *, remounts: bool
    ) -> Applied | None:
        """Returns the settings of the units that still run."""
        if old is not None and new.serving.path not in ("", old.volume.serving.path):
            for state in await self.inspect_mount_points([new.serving.path]):
                if state.fault:
                    raise DeviceError(state.problem("this head"))
        if old is not None and (remounts or plan.needs_remount(old.volume, new)):
            await self._unmount_or_resume(old.volume, new)
            old = None
        if old is not None:
            outdated = plan.outdated_units(old.volume, new)
            states = await self.systemd.states(plan.in_namespace(old.volume))
            if self._monitor.has_lost_link(old.volume, states):
                outdated = plan.units(old.volume)[1:]
            elif self._monitor.addresses(old.volume, states).repairable_problem():
                # Only its unit respects fencing.
                outdated = tuple(dict.fromkeys((*outdated, *plan.address(old.volume))))
            await self._stop_units(outdated, old.volume)
            # While the settings still list a LUN, fencing its volume disconnects the initiators.
            if new.target and (old.volume.followers or old.volume.serving.further_addresses):
                await self.iscsi.remove_outdated(new)
        # A user's unit that already runs is not in the namespace, and does not use the volume.
        bound = () if old is None else old.volume.serving.units
        await self._stop_units([each for each in new.serving.units if each not in bound], new)
        return old

    async def _stop_units(self, units: Sequence[str], volume: ServedVolume) -> None:
        users = [each for each in units if each in volume.serving.units]
        await self.systemd.job("stop", (*units, *await triggers.stopped_with(users, self.systemd)))

    async def _unmount_or_resume(self, old: ServedVolume, new: ServedVolume) -> None:
        """Raises BusyError if another program uses the mount. The services then keep their former
        settings, and are not interrupted again while that program remains."""
        clock, refusal = asyncio.get_running_loop().time, self._refusals.get(old.volume)
        if refusal is None or not refusal.stands(await self._holders(old), clock()):
            try:
                await self.stop(old)
            except BusyError as error:
                refusal = holders.Refusal(error, await self._holders(old), clock())
                self._refusals[old.volume] = refusal
            else:
                return
        with suppress(DeviceError):  # the next attempt repeats it
            await self._serve(msgspec.structs.replace(old, size_bytes=new.size_bytes))
        raise refusal.error.with_traceback(None)

    async def _holders(self, volume: ServedVolume) -> frozenset[str]:
        return await asyncio.to_thread(holders.find, volume.mount_point, self.proc)

    async def _start_iscsi(self, volume: ServedVolume) -> None:
        if volume.volume in await self._iscsi_targets():
            await self.iscsi.update(volume)
        else:
            await self.iscsi.serve(volume)
        await self._add_address(volume)

    async def _add_address(self, volume: ServedVolume) -> None:
        directory = self._directory(volume.volume)
        if not directory.has("announced"):
            self._end_announcement(volume.volume)
        await self.systemd.job("start", plan.address(volume))
        if volume.serving.address:
            if directory.lacks_reload(volume.serving):
                await self.systemd.job("reload", plan.address(volume))
                self._end_announcement(volume.volume)
            self._announcement(volume).begin()

    def _announcement(self, volume: ServedVolume) -> Announcement:
        directory, is_local = self._directory(volume.volume), not plan.has_namespace(volume)
        new = Announcement(directory, volume.serving.address, is_local=is_local)
        return self._announcements.setdefault(volume.volume, new)

    def _floating(self) -> set[str]:
        return {ip for each in self._announcements.values() for ip in each.ips()}

    def _end_announcement(self, volume: VolumeId) -> None:
        if announcement := self._announcements.pop(volume, None):
            announcement.end()

    async def _start_mounted(self, old: Applied | None, volume: ServedVolume) -> None:
        job, mount = self.systemd.job, plan.foundations(volume)[:1]
        directory, failures = self._directory(volume.volume), []
        directory.mark_started(started=False)
        if plan.checks_blank(volume):
            await job("start", mount, blank_check_s(volume.size_bytes))
        # Our own servers are ordered after them; a user's units only once the mount has started.
        if old is not None or volume.serving.units or plan.adds_address_first(volume):
            await job("start", plan.foundations(volume))
        if old is not None and (not old.complete or plan.needs_reload(old.volume, volume)):
            # For mount options and drop-ins. The mount is synchronous while SMB may write.
            has_smb = bool(volume.serving.share and volume.serving.share.smb)
            await job("reload", mount if has_smb else ())
            states = await self.systemd.states(plan.file_servers(volume))
            try:
                await job("reload", [name for name, state in states.items() if state.running])
            except DeviceError as error:  # they still run, and their clients need the address
                failures.append(error)
            await job("reload", () if has_smb else mount)
        # A service can need the space to start. Otherwise clients should not wait for the growth.
        is_urgent = old is not None and (
            not old.complete or old.volume.size_bytes < volume.size_bytes
        )
        grows_first = is_urgent or bool(volume.serving.units)
        late_failures = await self._complete_mount(old, volume) if grows_first else []
        if plan.adds_address_first(volume):  # also before a restart, which may have to bind to it
            await self._add_address(volume)
        await self.systemd.await_restarts(volume.serving.managed_units if old else ())
        if old is not None or volume.serving.units:
            self._polled.forget(plan.units(volume))
        elif volume.serving.address and "index" in objects.steps(volume.objects):
            await self._start_before_index(volume)
        failures += await self._start_servers(volume)
        if not plan.adds_address_first(volume):
            await self._start_address(volume)
        await self._restore_leases(volume)
        try:
            await job("start", plan.late_units(volume))
        except DeviceError as error:
            failures.append(error)
        failures += late_failures if grows_first else await self._complete_mount(old, volume)
        if failures:
            raise failures[0]

    async def _complete_mount(self, old: Applied | None, volume: ServedVolume) -> list[DeviceError]:
        """Grows the file system, and mounts its snapshots. Returns a failure of that."""
        directory = self._directory(volume.volume)
        directory.mark_started(started=True)
        if old is None and not volume.versions and directory.is_filled(volume.size_bytes):
            return []
        try:
            await self.systemd.job("reload", plan.foundations(volume)[:1])
        except DeviceError as error:
            return [error]
        return []

    async def _start_before_index(self, volume: ServedVolume) -> None:
        """Lets clients wait in the gateway, because TCP retries an absent address ever more slowly.
        The index cannot start concurrently: the address is ordered after it, to stop first."""
        units = (*plan.foundations(volume), plan.unit("gateway", volume.volume))
        try:
            await self.systemd.job("start", units)
            await self._add_address(volume)
        except DeviceError:  # other gateways need the index; the caller repeats both steps
            mount = await self.systemd.states(plan.foundations(volume))
            if not all(state.running for state in mount.values()):
                raise

    async def _start_address(self, volume: ServedVolume) -> None:
        try:
            await self._add_address(volume)
        except DeviceError:
            # If its grace period ended now, the NFS server would forget who may reclaim locks.
            await self.systemd.job("stop", [plan.unit("nfs", volume.volume)])
            raise

    async def _start_servers(self, volume: ServedVolume) -> list[DeviceError]:
        """Returns the failure of a server if the others can still answer their clients."""
        late = plan.late_units(volume)
        servers = [each for each in plan.managed(volume, plan.servers(volume)) if each not in late]
        units = (*plan.foundations(volume), *servers, *plan.tickler(volume))
        try:
            await self.systemd.job("start", units)
        except DeviceError as error:
            states = await self.systemd.states(servers)
            if not any(state.running and state.pid for state in states.values()):
                raise
            return [error]
        return []

    async def withdraw_address(self, volume: VolumeId) -> None:
        self._end_announcement(volume)
        directory = self._directory(volume)
        applied = directory.applied()
        if applied is None or not applied.volume.serving.address:
            return
        # This also cancels a start that is still in progress.
        await self.systemd.job("stop", plan.address(applied.volume))
        if directory.has("announced"):  # systemd does not repeat a failed stop, nor report it
            await self.systemd.run(directory.step("address_stop"))

    async def disconnect(self, volume: VolumeId) -> None:
        mains = [each.volume for each in self._applied_volumes() if each.has_follower(volume)]
        for each in (volume, *mains):
            await self._disconnect(each)

    async def _disconnect(self, volume: VolumeId) -> None:
        directory = self._directory(volume)
        applied, is_repeated = directory.applied(), directory.has("fenced")
        if applied is not None:
            directory.mark_fenced()
        try:
            if applied is None or applied.volume.serving.mount is None:
                await self.iscsi.disconnect(volume)
        except VastskyError:
            await self.withdraw_address(volume)  # the next head has it
            raise
        await self.withdraw_address(volume)
        if applied is not None:  # without an address, nothing else keeps its units from answering
            await self._kill(
                applied.volume, may_clean_up=is_repeated or bool(applied.volume.followers)
            )

    async def _kill(self, volume: ServedVolume, *, may_clean_up: bool) -> None:
        """Only a unit's `ExecStopPost=` can still stop the containers that it has started, so it is
        spared. The members of a group are disconnected concurrently."""
        units = (*plan.object_servers(volume), *volume.serving.units)
        async with self._kill_locks.setdefault(volume.volume, asyncio.Lock()):
            states = await self.systemd.states(volume.serving.units if may_clean_up else ())
            spared = {name for name, state in states.items() if state.cleaning_up}
            await self.systemd.kill([each for each in units if each not in spared])
            await triggers.kill_jobs(volume.serving.units, self.systemd)

    async def stop(self, volume: ServedVolume) -> None:
        directory = self._directory(volume.volume)
        applied = directory.applied()
        if applied is not None and applied.volume.serving.mount is not None:
            is_serving = directory.has("announced") and not directory.has("fenced")
            async with self._turns.turn(is_stop=True) if is_serving else nullcontext():
                await self._stop_mounted(applied, directory)
        else:
            # The target first, so that initiators learn that their connections are closed.
            try:
                await self.iscsi.stop(volume)
            except VastskyError:
                await self.withdraw_address(volume.volume)  # an isolated head's writes never end
                raise
            await self.withdraw_address(volume.volume)
        self._refusals.pop(volume.volume, None)
        self._kill_locks.pop(volume.volume, None)
        self._groups.forget(volume.volume)
        if directory.has("steps"):
            await self.systemd.reset_failed([plan.unit("*", volume.volume)])
            directory.remove()

    async def _stop_mounted(self, applied: Applied, directory: SettingsDirectory) -> None:
        volume = applied.volume
        self._end_announcement(volume.volume)
        # A shutdown has withdrawn the address already, and clients wait for each call of systemctl.
        if directory.has("announced") or not applied.complete:
            await self.withdraw_address(volume.volume)
        directory.clear_problem()
        await self._stop_units(plan.units(volume), volume)
        if not directory.has("mounted"):
            return
        reason = directory.problem() or "the volume is still mounted"
        # The next attempt must find an active unit, or systemd would do nothing.
        try:
            await self.systemd.job("start", plan.foundations(volume)[:1])
        except DeviceError:  # no unit starts during a shutdown
            with suppress(DeviceError):
                await self.systemd.run(directory.step("mount_stop"))
                return
        raise BusyError(reason, hint="`fuser -vm` with the mount point lists the programs using it")
