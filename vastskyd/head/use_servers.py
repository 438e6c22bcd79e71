"""Exports a head's shared volumes to the other hosts that use them.

A server starts when its user asks for it, and stops when the desired state no longer allows it.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Mapping
from typing import Any

import msgspec

from vastskyd.head.planning.observed import ObservedDevices, ObservedVolume
from vastskyd.head.planning.serving import has_cached_paths
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.errors import BusyError, VastskyError
from vastskyd.model.export_names import use_server_name, use_server_volume
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.protocol.peer_requests import OpenUse, UseOpened
from vastskyd.model.state.desired_state import HeadDesiredState, VolumeSpec
from vastskyd.model.state.reported_state import VolumeStatus
from vastskyd.model.state.use_state import UserSpec
from vastskyd.ports.host import Clock
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error
from vastskyd.ports.use_servers import UseExport, UseServers

log = logging.getLogger(__name__)

_EXPORT_NAME_DIGITS = 32
_RETRY_S = 1.0


class _Grant(msgspec.Struct, frozen=True):
    """What a server may export, and to whom."""

    user: UserSpec
    base: ObservedVolume
    encryption: Encryption
    is_cached: bool

    def covers(self, number: int, epoch: int) -> bool:
        return (self.user.number, self.base.epoch) == (number, epoch)


class UseExports:
    """Controls the servers. `changed` is called with the volume of one that has stopped."""

    def __init__(self, servers: UseServers, clock: Clock, changed: Callable[[str], None]) -> None:
        self._servers = servers
        self._clock = clock
        self._changed = changed
        self._grants: dict[str, _Grant] = {}
        self._running: set[str] = set()  # including those that may be running
        self._is_listed = False
        self._starts: dict[str, asyncio.Task[int | VastskyError]] = {}
        self._stops: dict[str, asyncio.Task[None]] = {}

    async def stop(self) -> None:
        """Stops the background tasks. The servers keep running."""
        await cancel_all(*self._starts.values(), *self._stops.values())

    async def adopt(self, desired: HeadDesiredState, observed: ObservedDevices) -> None:
        """Finds the servers of an earlier vastskyd, once this host has a shared volume."""
        if not self._is_listed and (
            any(spec.shared for spec in desired.volumes)
            or any(each.is_base for each in (*observed.volumes.values(), *observed.stale_devices))
        ):
            self._running |= set(await self._servers.names())
            self._is_listed = True

    def look(
        self,
        desired: HeadDesiredState,
        observed: ObservedDevices,
        bases: Mapping[VolumeId, ObservedVolume],
    ) -> None:
        """Stops the servers that are no longer allowed. Must precede the volumes' actions, so that
        none starts after those of a fenced volume were killed."""
        before = self._grants
        self._grants = {
            n: each for n, each in before.items() if not observed.covers(each.base.volume)
        }
        self._grants |= {
            use_server_name(spec.id, user.node): _Grant(
                user, bases[spec.id], spec.encryption, has_cached_paths(spec, observed)
            )
            for spec in desired.volumes
            if spec.id in bases
            for user in spec.users
            if not user.revoked
        }
        for name in sorted(self._running - self._stops.keys()):
            new, old = self._grants.get(name), before.get(name)
            stays = new is not None and (old is None or new.covers(old.user.number, old.base.epoch))
            if not stays and observed.covers(use_server_volume(name)):
                if name in self._starts:
                    self._starts[name].cancel()
                self._stops[name] = _task(name, self._stop(name))

    def serves(self, volume: VolumeId) -> bool:
        """Returns whether a server may still have requests for the volume."""
        return any(use_server_volume(name) == volume for name in self._running)

    def with_revoked(self, spec: VolumeSpec, status: VolumeStatus) -> VolumeStatus:
        ended = tuple(
            user.number
            for user in spec.users
            if user.revoked and use_server_name(spec.id, user.node) not in self._running
        )
        return msgspec.structs.replace(status, revoked=ended) if ended else status

    async def open(self, user: NodeId, request: OpenUse) -> UseOpened:
        name = use_server_name(request.volume, user)
        grant = self._grants.get(name)
        if grant is None or not grant.covers(request.number, request.epoch):
            raise BusyError(f"its head does not export it to {user} now")
        if grant.is_cached:  # the user would outlive this head, and not notice lost writes
            raise BusyError("some of its legs still use write-back")
        if grant.base.size_bytes < request.least_bytes:
            raise BusyError("it has not grown on its head yet")
        if name in self._starts or name in self._stops:
            raise BusyError("its head still waits for the requests of an earlier connection")
        # A new name also keeps an abandoned connection attempt from reaching the new server.
        secret = self._clock.new_token(_EXPORT_NAME_DIGITS)
        export = UseExport(user, grant.user.addresses, grant.encryption, secret)
        self._running.add(name)
        task = self._starts[name] = _task(name, self._start(name, export, grant.base.device))
        task.add_done_callback(lambda _: self._starts.pop(name))
        await asyncio.wait((task,))
        result = (
            BusyError("its head has stopped exporting it") if task.cancelled() else task.result()
        )
        if isinstance(result, VastskyError):
            raise result
        return UseOpened(port=result, export_name=secret)

    async def _start(self, name: str, export: UseExport, device: str) -> int | VastskyError:
        try:
            return await self._servers.start(name, export, device)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            return as_vastsky_error(f"export server {name}", raised)

    async def _stop(self, name: str) -> None:
        if name in self._starts:
            await asyncio.wait((self._starts[name],))
        while name in self._running:
            try:
                await self._servers.stop(name)
            except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
                log.warning("%s", as_vastsky_error(f"export server {name}", raised).message)
                await self._clock.sleep(_RETRY_S)
            else:
                self._running.discard(name)
        del self._stops[name]
        self._changed(use_server_volume(name))


def _task(name: str, work: Coroutine[Any, Any, Any]) -> "asyncio.Task[Any]":
    return asyncio.create_task(work, name=f"export server {name}")
