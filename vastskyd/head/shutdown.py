"""Removes a head's volumes during host shutdown, after its passes have ended.

A leg without a path queues I/O until vastskyd stops that. Without vastskyd, the host's final
`sync`, its unmounts and the kernel's stopping of arrays would wait for ever.

Served volumes are stopped first. Unused volumes are removed cleanly. A volume in use whose I/O is
queued, or whose writes wait for the manager, is removed like a fenced one, so that no program
relies on a write that only some legs have. A working volume in use is closed first, and is removed
by force only if that fails. Without a shutdown, it is left alone. The same holds for the uses of
shared volumes. Their export servers are stopped, so other hosts queue their I/O until another head
has taken over.
"""

import asyncio
import logging
from collections.abc import Awaitable
from contextlib import suppress

from vastskyd.head.closing import Closing
from vastskyd.head.observer import LOCAL, observe
from vastskyd.head.planning.actions import (
    DeviceAction,
    EndWriters,
    ReleaseWrites,
    SetUpMultipath,
    StopArray,
    UnmapVolume,
)
from vastskyd.head.planning.observed import (
    LegFailure,
    ObservedDevices,
    ObservedLeg,
    ObservedUse,
    kernel_name,
)
from vastskyd.head.planning.teardown import plan_orphan_paths, plan_teardown
from vastskyd.head.planning.uses import plan_removal
from vastskyd.model.cluster.pools import PoolCondition, is_out_of_metadata
from vastskyd.model.cluster.records import Transport
from vastskyd.model.device_names import UseName
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import VolumeId
from vastskyd.ports.host import Clock, Kernel
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error
from vastskyd.ports.volume_target import ServedVolume

log = logging.getLogger(__name__)

# A lost leg is detected within a few seconds, and an unused volume can then be removed. Whatever
# remains after this time is removed by force.
GENTLY_S = 15.0
AT_MOST_S = 60.0
_PAUSE_S = 0.2
_GONE = LegFailure(broken=False, message="no path when the host shut down")


class HeadShutdown:
    def __init__(self, kernel: Kernel, clock: Clock) -> None:
        self._kernel = kernel
        self._clock = clock
        self._busy: dict[VolumeId | UseName, asyncio.Task[None]] = {}
        self._stops: dict[VolumeId, asyncio.Task[None]] = {}
        self._cut: set[str] = set()
        self._servers: tuple[str, ...] = ()
        self._devices, self._gently_s = 0, GENTLY_S
        self._closing = Closing(kernel, clock)
        self._given_up: frozenset[VolumeId] = frozenset()

    async def run(self) -> None:
        """Closes the volumes, and then removes them within AT_MOST_S."""
        closing = asyncio.create_task(self._closing.run(), name="closing")
        try:
            await self._stop_serving()
            while not (await asyncio.wait((closing,), timeout=_PAUSE_S))[0]:
                await self._look(0.0)  # a program may be unable to exit until its I/O fails
            self._given_up = closing.result()
            await self._remove_all()
        finally:
            await cancel_all(closing, *self._busy.values(), *self._stops.values())

    async def _remove_all(self) -> None:
        began_s = self._clock.monotonic_s()
        try:
            async with asyncio.timeout(AT_MOST_S):
                while await self._look(self._clock.monotonic_s() - began_s):
                    await self._clock.sleep(_PAUSE_S)
        except TimeoutError:
            log.error("some volumes could not be removed; the shutdown continues")

    async def _stop_serving(self) -> None:
        """Begins to stop the served volumes. An unmount may wait until queued I/O has failed."""
        try:
            served = await self._kernel.volume_target.served()
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            log.error("%s", as_vastsky_error("list the served volumes", raised).message)
            return
        for volume in served:
            self._stops[volume.volume] = asyncio.create_task(self._stop(volume))

    async def _stop(self, served: ServedVolume) -> None:
        await self._tried(
            f"serving volume {served.volume}", self._kernel.volume_target.stop(served)
        )

    async def _look(self, after_s: float) -> bool:
        """Starts the next actions of each volume. Returns whether anything is left to wait for. A
        volume whose kernel call hangs does not delay others."""
        stopping = {volume for volume, task in self._stops.items() if not task.done()}
        try:
            observed = await observe(self._kernel)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            log.error("%s", as_vastsky_error("list the volumes' devices", raised).message)
            return True
        devices = len(observed.volumes) + len(observed.arrays) + len(observed.legs)
        if devices < self._devices and after_s <= self._gently_s:  # many volumes take longer
            self._gently_s = min(after_s + GENTLY_S, AT_MOST_S - GENTLY_S)
        self._devices, forced = devices, after_s > self._gently_s
        if self._closing.is_shutdown:  # nothing will extend them
            self._given_up = self._given_up.union(full_pools(observed))
        self._busy = {volume: task for volume, task in self._busy.items() if not task.done()}
        waiting = await self._cut_dead_paths(observed) or bool(self._busy or stopping)
        waiting |= await self._stop_sharing(observed, forced=forced)
        for volume in observed.volume_ids():
            if volume in stopping and not forced:
                continue
            is_given_up = volume in self._given_up
            actions = next_actions(volume, observed, forced=forced, is_given_up=is_given_up)
            waiting |= self._begin(volume, volume, actions)
        # open-iscsi logs out of its sessions later in the shutdown, and cannot be called now.
        by_iscsi = {path.device for path in observed.paths if path.transport is Transport.ISCSI}
        for action in plan_orphan_paths(observed, frozenset()):
            if action.device in by_iscsi:
                continue
            waiting = True
            await self._tried(action.device, action.run(self._kernel))
        return waiting

    async def _cut_dead_paths(self, observed: ObservedDevices) -> bool:
        """Ends the requests of dead connections. Returns whether there were new ones."""
        dead = (p.device for p in observed.paths if p.transport is Transport.NBD and not p.alive)
        new = [device for device in dead if device not in self._cut]
        for device in new:
            if await self._tried(device, self._kernel.initiator.disconnect(device)):
                self._cut.add(device)
        return bool(new)

    async def _stop_sharing(self, observed: ObservedDevices, *, forced: bool) -> bool:
        """Starts the next actions of each use, and ends the export servers. Returns whether
        anything is left to wait for."""
        waiting = False
        for name, use in observed.uses.items():
            actions = next_use_actions(use, observed, is_given_up=name.volume in self._given_up)
            waiting |= self._begin(name, name.volume, actions)
        if not forced and any(each.is_base for each in observed.volumes.values()):
            await self._tried("export servers", self._end_servers())
            waiting |= bool(self._servers)
        return waiting

    async def _end_servers(self) -> None:
        told, self._servers = self._servers, await self._kernel.use_servers.names()
        for name in self._servers:
            if name not in told:
                await self._tried(name, self._kernel.use_servers.terminate(name))

    def _begin(
        self, key: VolumeId | UseName, volume: VolumeId, actions: tuple[DeviceAction, ...]
    ) -> bool:
        """Starts the actions of a volume or use. Returns whether they are worth waiting for."""
        if not actions:
            return False
        if key not in self._busy:
            self._busy[key] = asyncio.create_task(self._act(volume, actions))
        return True

    async def _act(self, volume: VolumeId, actions: tuple[DeviceAction, ...]) -> None:
        for action in actions:
            if not await self._tried(f"volume {volume}", self._run(action)):
                return

    async def _run(self, action: DeviceAction) -> None:
        """A search for writers that hangs must not keep the queued I/O from failing."""
        with suppress(TimeoutError):
            async with asyncio.timeout(GENTLY_S if isinstance(action, EndWriters) else None):
                await action.run(self._kernel)

    async def _tried(self, what: str, act: Awaitable[object]) -> bool:
        try:
            await act
        except NotFoundError:
            return True
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            log.warning("%s: %s", what, as_vastsky_error(what, raised).message)
            return False
        return True


def use_works(use: ObservedUse, observed: ObservedDevices) -> bool:
    link, base = use.link, observed.volumes.get(use.name.volume)
    devices = [path.device for path in use.paths if path.alive] + ([base.device] if base else [])
    return link is not None and any(map(link.works_through, devices))


def holds_writes(volume: VolumeId, observed: ObservedDevices) -> bool:
    """Returns whether an array's writes wait for the manager, or a mirror holds writes that a leg
    has refused."""
    return (
        any(each.writes_held for (of, _), each in observed.arrays.items() if of == volume)
        or any(each.status.failed for (of, _), each in observed.mirrors.items() if of == volume)
        or any(each.status.failed for (of, _), each in observed.copies.items() if of == volume)
    )


def full_pools(observed: ObservedDevices) -> dict[VolumeId, int]:
    """Returns the sizes of the pools in which writes wait for space."""
    return {
        volume: pool.status.size_bytes
        for volume, pool in observed.pools.items()
        if pool.status.condition is PoolCondition.FULL and not is_out_of_metadata(pool.status)
    }


def next_use_actions(
    use: ObservedUse, observed: ObservedDevices, *, is_given_up: bool
) -> tuple[DeviceAction, ...]:
    """Returns the next actions for a use of a shared volume. One that is open and works stays."""
    is_open = use.top is not None and use.top.open_count > 0
    stays = is_open and use_works(use, observed) and not is_given_up
    return () if stays else plan_removal(use, force=is_open)


def next_actions(
    volume: VolumeId, observed: ObservedDevices, *, forced: bool, is_given_up: bool = False
) -> tuple[DeviceAction, ...]:
    """Returns the next actions for a volume. One that is in use and works stays.

    `forced`: the time for a clean removal is over. `is_given_up`: it goes even if it works.
    """
    legs = [leg for leg in observed.legs.values() if leg.name.volume == volume]
    gone = {leg.name.extent: _GONE for leg in legs if not _reaches(leg, observed)}
    seen = observed.volumes.get(volume)
    used = seen is not None and not seen.broken_off and seen.open_count > 0
    waiting = tuple(
        ReleaseWrites(array.device)
        for (owner, _), array in sorted(observed.arrays.items())
        if owner == volume and array.writes_held
    )
    is_blocked = is_given_up or bool(gone) or holds_writes(volume, observed)
    if used and not is_blocked:
        return _bypass_export_server(legs, observed)
    force = is_blocked and (used or forced)
    # Only vastskyd can drop a leg of a parity array or its journal.
    force |= bool(gone and observed.parity_arrays(volume))
    actions = plan_teardown(volume, observed, gone, force=force)
    # Release writes after their writers have ended, and before an action that waits for the writes.
    first = [n for n, action in enumerate(actions) if isinstance(action, UnmapVolume | StopArray)]
    return (*actions[: first[0]], *waiting, *actions[first[0] :]) if first else actions


def _bypass_export_server(
    legs: list[ObservedLeg], observed: ObservedDevices
) -> tuple[SetUpMultipath, ...]:
    """Maps looped-back legs to their extents directly, so that a volume that is kept does not
    depend on the export server. Replacing a table waits for the I/O in flight."""
    return tuple(
        SetUpMultipath(leg.name, (path.device,), leg.size_bytes)
        for leg in legs
        for path in observed.paths_to(leg.name.extent)
        if path.name.network == LOCAL and observed.works(leg) and not observed.is_local(leg)
    )


def _reaches(leg: ObservedLeg, observed: ObservedDevices) -> bool:
    """Returns whether the leg has a working path, or an error table, which queues nothing."""
    if not leg.queues_io and not leg.paths:
        return True
    alive = {
        kernel_name(path.device)
        for path in observed.paths
        if path.alive or path.name.network == LOCAL
    }
    return bool((set(leg.paths) - leg.failed) & alive)
