"""Derives the status of a served volume from its units and from the host. Changes nothing."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec

from vastskyd.kernel.networks import Interface
from vastskyd.model.cluster.objects.services import ObjectService
from vastskyd.model.ids import VolumeId
from vastskyd.ports.volume_target import ServedVolume, ServiceStatus
from vastskyd.services import file_system, host_state, objects, plan, smb_domain
from vastskyd.services.announcer import Announcement
from vastskyd.services.directory import Applied, SettingsDirectory
from vastskyd.services.units import idle_units, progress, skipped_units
from vastskyd.services.units.polled_units import PolledUnits
from vastskyd.services.units.systemd import UnitState
from vastskyd.transports.iscsi.volume_target import IscsiVolumes

_TARGET_LOST = "another program has removed or changed the iSCSI target"
_LINK_LOST = "the address was removed together with the head's network interface"


@dataclass(frozen=True)
class Monitor:
    iscsi: IscsiVolumes
    polled: PolledUnits
    root: Path
    proc: Path
    sys: Path
    interfaces: Callable[[], list[Interface]]

    def _directory(self, volume: VolumeId) -> SettingsDirectory:
        return SettingsDirectory(self.root / volume)

    async def status(self, applied: Applied, announcement: Announcement | None) -> ServiceStatus:
        volume = applied.volume.volume
        directory = self._directory(volume)
        states = await self.polled.states(plan.managed(applied.volume, plan.units(applied.volume)))
        states = skipped_units.excuse(applied.volume.serving.managed_units, states)
        mount = states.get(plan.unit("mount", volume))
        mounted = mount is not None and mount.running and directory.has("mounted")
        if self.has_lost_link(applied.volume, states):
            return msgspec.structs.replace(progress.undone(_LINK_LOST), mounted=mounted)
        if mounted and (problem := file_system.problem(applied.volume, self.proc, self.sys)):
            return ServiceStatus(mounted=True, problem=problem)
        if undone := await self._undone(applied, states):
            return msgspec.structs.replace(undone, mounted=mounted)
        failed = [
            f"{name} {state.failure}; `journalctl -u {name}` has its log"
            for name, state in states.items()
            if state.failure
        ]
        has_space = mounted and applied.volume.serving.store is None
        logins = smb_domain.problem(applied.volume, directory.path)
        has_acls = mounted and applied.volume.serving.domain is not None
        unannounced = announcement.problem if announcement else ""
        addresses = self.addresses(applied.volume, states)
        unreachable = addresses.lasting_problem() or unannounced
        starting = any(state.starting for state in states.values())
        is_excused = starting or directory.has("unusable")
        status = ServiceStatus(
            mounted=mounted,
            starting=starting,
            interruptions=progress.interruptions(states),
            stopped=not (is_excused or all(state.running for state in states.values())),
            ready=all(state.running for state in states.values())
            and self._is_reachable(applied)
            and logins is not None
            and not await self._is_target_outdated(applied)
            and (mounted or mount is None),
            problem=(directory.problem() or failed[0]) if failed else unreachable or logins or "",
            space=file_system.space(applied.volume, self.proc) if has_space else (0, 0),
            old_acls=has_acls and not directory.has("acls-inherited"),
            address_warning=addresses.warning(),
            idle=await idle_units.problem(applied.volume, states, self.polled, self.proc)
            or await idle_units.silenced(applied.volume, states, self.polled),
        )
        service = applied.volume.objects
        return await self._with_gateway(volume, service, status) if service else status

    def _is_reachable(self, applied: Applied) -> bool:
        serving = applied.volume.serving
        # vastskyd may have stopped before the announcement. `served` reports that for a mount.
        is_started = applied.complete or serving.mount is not None
        directory = self._directory(applied.volume.volume)
        has_address = directory.has("announced") and not directory.lacks_reload(serving)
        return not serving.address or (has_address and is_started)

    async def _undone(
        self, applied: Applied, states: Mapping[str, UnitState]
    ) -> ServiceStatus | None:
        """Describes what another program has changed although all units run."""
        volume = applied.volume
        if not (applied.complete and all(state.running for state in states.values())):
            return None
        if volume.serving.mount is None and not await self.iscsi.is_intact(volume):
            return progress.undone(_TARGET_LOST, disconnected=True)
        problem = self.addresses(volume, states).repairable_problem()
        problem = problem or host_state.leases_problem(volume, self.proc)
        if not problem:
            return None
        # These repairs restart no server.
        return ServiceStatus(problem=problem, interruptions=progress.interruptions(states))

    async def _is_target_outdated(self, applied: Applied) -> bool:
        volume = applied.volume
        if volume.serving.mount is not None:
            return False
        discards = any(each.discards for each in volume.disks)
        return not applied.complete or (discards and await self.iscsi.lacks_unmap(volume))

    def addresses(
        self, volume: ServedVolume, states: Mapping[str, UnitState]
    ) -> host_state.AnnouncedAddresses:
        pids = [states[each].pid for each in plan.in_namespace(volume) if each in states]
        directory = self._directory(volume.volume)
        return host_state.AnnouncedAddresses(volume, directory, self.interfaces, self.proc, pids)

    async def _with_gateway(
        self, volume: VolumeId, service: ObjectService, status: ServiceStatus
    ) -> ServiceStatus:
        units = objects.ObjectUnits(self.root / volume)
        if problem := status.problem:
            problem = objects.installation_problem(service) or units.problem() or problem
        if (reply := await units.ask()) is None:
            return msgspec.structs.replace(status, ready=False, problem=problem)
        return msgspec.structs.replace(
            status,
            ready=status.ready and not (reply.waiting or reply.problem),
            problem=problem or reply.problem,
            gateway=reply.report,
        )

    def has_lost_link(self, volume: ServedVolume, states: Mapping[str, UnitState]) -> bool:
        """Returns whether a link was deleted with its parent or peer, as when a bond restarts."""
        for unit in plan.in_namespace(volume):
            with suppress(OSError):  # the process does not run
                links = (
                    self.proc / str(states.get(unit, UnitState()).pid) / "net/dev"
                ).read_bytes()
                return b"\nservice:" not in links or b" host:" not in links
        return False
