"""Keeps the devices of the shared volumes that this host uses, and connects them to their heads."""

import asyncio
import logging
import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

import msgspec

from vastskyd.head.legs.connections import retry_pause_s
from vastskyd.head.planning.actions import DeviceAction, Disconnect, UnmapVolume
from vastskyd.head.planning.assembly import Plan
from vastskyd.head.planning.encryption import MapCrypt
from vastskyd.head.planning.observed import (
    ObservedDevices,
    ObservedLink,
    ObservedUse,
    ObservedVolume,
)
from vastskyd.head.planning.use_actions import (
    CreateUse,
    PassErrors,
    ReloadLink,
    ReloadUse,
    RetryLink,
    SetUpLink,
)
from vastskyd.head.planning.uses import (
    Connection,
    Reconnect,
    UsePlan,
    choose_path,
    missing_flushes,
    plan_removal,
    plan_use,
)
from vastskyd.model.changes import without
from vastskyd.model.device_names import PathName, UseName
from vastskyd.model.errors import BusyError, InvalidError, UnreachableError, VastskyError
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.protocol.peer_requests import OpenUse, UseOpened
from vastskyd.model.state.desired_state import Endpoint, HeadDesiredState
from vastskyd.model.state.use_state import UseCondition, UseSpec, UseStatus
from vastskyd.ports.host import Clock, Kernel
from vastskyd.ports.peers import Peers
from vastskyd.ports.route_monitor import Route, RouteMonitor
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# The head waits for the requests of the previous server, and then starts a process.
_OPEN_TIMEOUT_S = 60.0
# A second error of a path within this time is passed on to the programs.
_RETRY_MEMORY_S = 60.0
# The head holds requests for as long as its legs do. TCP's keepalive detects a dead head.
_NO_TIMEOUT = 0


@dataclass
class _Work:
    """A use's running tasks and recent history. `epoch` is the one that `connecting` is for.

    `is_paused`: a leg below the link may be suspended. That fails read-ahead, and with it the
    link's path. Such a failure `is_excused`: it is no error of the volume.

    Of the `missing_flushes`, `reloads` still need a reload, and `reloaded` have had theirs. That is
    not repeated if it has no effect.
    """

    acting: asyncio.Task[None] | None = None
    actions: tuple[DeviceAction, ...] = ()
    connecting: asyncio.Task[None] | None = None
    epoch: int = 0
    failures: int = 0
    retried_s: float = -math.inf
    is_paused: bool = False
    is_excused: bool = False
    cut: set[Connection] = field(default_factory=set)
    reloads: set[str] = field(default_factory=set)
    reloaded: set[str] = field(default_factory=set)
    users: tuple[str, ...] = ()
    problem: VastskyError | None = None

    def tasks(self) -> list[asyncio.Task[None]]:
        return [task for task in (self.acting, self.connecting) if task is not None]

    def is_reloading(self) -> bool:
        """A reload may end during the observation, which then does not show the next one yet."""
        running = () if self.acting is None else self.actions
        return bool(self.reloads) or any(isinstance(a, ReloadLink | ReloadUse) for a in running)

    def note_pause(self, link: ObservedLink | None, *, is_paused: bool) -> None:
        """The path may also have failed between the last observation and the end of the pause."""
        if link is not None and link.failed and (is_paused or self.is_paused):
            self.is_excused, self.retried_s = True, -math.inf
        self.is_paused = is_paused


class Uses:
    """`addresses` are those of the host `node`, by network. `changed` is called when something has
    finished in the background."""

    def __init__(
        self,
        node: NodeId,
        addresses: tuple[str, ...],
        kernel: Kernel,
        peers: Peers,
        clock: Clock,
        changed: Callable[[], None],
        routes: RouteMonitor,
    ) -> None:
        self._routes = routes
        self._node = node
        self._addresses = addresses
        self._kernel = kernel
        self._peers = peers
        self._clock = clock
        self._changed = changed
        self._work: dict[UseName, _Work] = {}
        self._reloading: set[VolumeId] = set()
        self.statuses: dict[VolumeId, UseStatus] = {}

    async def stop(self) -> None:
        """Stops the background tasks. The devices stay."""
        await cancel_all(*(task for work in self._work.values() for task in work.tasks()))

    @property
    def busy(self) -> bool:
        return any(work.tasks() for work in self._work.values())

    def may_open_link(self, volume: VolumeId) -> bool:
        """Returns whether a running action may let the volume's link send I/O again."""
        return any(
            isinstance(action, SetUpLink | RetryLink)
            for name, work in self._work.items()
            if name.volume == volume and work.acting is not None
            for action in work.actions
        )

    def amend(self, volume: VolumeId, plan: Plan) -> Plan:
        """Postpones a volume's snapshots while the last look found its use dropping flushes. After
        a snapshot, a write is durable only when a flush has committed the thin metadata."""
        return plan.without_steps() if volume in self._reloading else plan

    def begin_pass(self) -> None:
        """Forgets finished tasks. It precedes the observation, which then shows their effects."""
        for work in self._work.values():
            if work.acting is not None and work.acting.done():
                work.acting = None
            if work.connecting is not None and work.connecting.done():
                work.connecting = None

    def look(
        self,
        desired: HeadDesiredState,
        observed: ObservedDevices,
        bases: Mapping[VolumeId, ObservedVolume],
        suspended: set[VolumeId],
    ) -> set[VolumeId]:
        """Starts the next actions of the uses. Returns the volumes that are not at rest. Devices
        of some volumes were `suspended` since the last look."""
        wanted = {UseName(spec.volume, spec.number): spec for spec in desired.uses}
        names = (name for name in {**observed.uses, **self._work} if observed.covers(name.volume))
        revoked = [name for name in names if name not in wanted]
        for name in revoked:
            self._remove(observed.uses.get(name) or ObservedUse(name))
        waiting = {name.volume for name in revoked if name in self._work}
        self.statuses = without(self.statuses, observed.scope)
        self._reloading.clear()
        for name, spec in wanted.items():
            if spec.volume not in waiting:  # else an earlier use still has the device's name
                seen = observed.uses.get(name) or ObservedUse(name)
                work = self._work.setdefault(name, _Work())
                is_paused = spec.volume in bases and observed.may_fail_read_ahead(spec.volume)
                work.note_pause(seen.link, is_paused=is_paused or spec.volume in suspended)
                status = self._follow(spec, seen, bases.get(spec.volume))
                self.statuses[spec.volume] = status
                if spec.volume in bases and work.is_reloading():  # a missing base may await a step
                    self._reloading.add(spec.volume)
                if status.condition is not UseCondition.ACTIVE or work.tasks() or work.reloads:
                    waiting.add(spec.volume)
        return waiting

    def _remove(self, seen: ObservedUse) -> None:
        work = self._work.setdefault(seen.name, _Work())
        if work.connecting is not None:
            work.connecting.cancel()
        actions = plan_removal(seen, work.cut, force=True)
        if seen.top is not None and work.acting is None:
            log.warning("this host may no longer use %s: it is removed", seen.top.dm_name)
        self._begin(work, seen, actions)
        if not (work.tasks() or actions):
            del self._work[seen.name]

    def _follow(self, spec: UseSpec, seen: ObservedUse, base: ObservedVolume | None) -> UseStatus:
        work, now_s = self._work[seen.name], self._clock.monotonic_s()
        if spec.head == self._node:
            spec = msgspec.structs.replace(spec, addresses=())
        if spec.attached:
            work.users = ()
        if choose_path(spec, seen, base) is None:
            work.retried_s = -math.inf
        work.cut &= {(path.device, path.name) for path in seen.paths}
        missing = missing_flushes(seen, base) if spec.attached else set()
        work.reloaded &= missing
        work.reloads = missing - work.reloaded
        has_retried = now_s - work.retried_s < _RETRY_MEMORY_S
        plan = plan_use(
            spec, seen, base, work.cut,
            has_retried=has_retried, is_paused=work.is_paused, users=work.users,
            reloads=work.reloads,
        )  # fmt: skip
        status = _explained(plan, work)
        self._begin(work, seen, plan.actions)
        self._connect(work, spec, plan.reconnect)
        return status

    # --- devices ----------------------------------------------------------------------------

    def _begin(self, work: _Work, seen: ObservedUse, actions: tuple[DeviceAction, ...]) -> None:
        if actions and work.acting is None:
            work.actions = actions
            work.acting = asyncio.create_task(self._act(work, seen), name=f"use {seen.name.volume}")

    async def _act(self, work: _Work, seen: ObservedUse) -> None:
        acted = False
        try:
            for action in work.actions:
                acted |= await self._run(work, seen, action)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            _note_problem(work, seen.name, raised)
        else:
            work.problem = None
            if acted:
                self._changed()

    async def _run(self, work: _Work, seen: ObservedUse, action: DeviceAction) -> bool:
        """Returns whether anything has changed."""
        if isinstance(action, UnmapVolume) and not action.force:
            return await self._unmap(work, action)
        await action.run(self._kernel)
        if isinstance(action, ReloadLink | ReloadUse):
            work.reloaded.add(action.path)
        if isinstance(action, Disconnect):
            work.cut |= {(p.device, p.name) for p in seen.paths if p.device == action.device}
        elif isinstance(action, RetryLink) and not work.is_excused:
            work.retried_s = self._clock.monotonic_s()
        elif isinstance(action, RetryLink | SetUpLink | PassErrors):
            work.is_excused, work.retried_s = False, -math.inf
        return True

    async def _unmap(self, work: _Work, action: UnmapVolume) -> bool:
        before = work.users
        work.users = await self._kernel.dm.holders(action.dm_name)
        try:
            if not work.users:
                await action.run(self._kernel)
                return True
        except BusyError as error:
            work.users = (error.message,)
        return work.users != before

    # --- connections ------------------------------------------------------------------------

    def _connect(self, work: _Work, spec: UseSpec, wanted: Reconnect | None) -> None:
        if work.epoch != spec.epoch or not spec.addresses:
            work.epoch, work.failures = spec.epoch, 0
            if work.connecting is not None and work.connecting.cancel():
                work.connecting.add_done_callback(lambda _: self._changed())
        if wanted is not None and work.connecting is None:
            attempt = self._attempt(work, spec, wanted)
            work.connecting = asyncio.create_task(attempt, name=f"connect {spec.volume}")

    async def _attempt(self, work: _Work, spec: UseSpec, wanted: Reconnect) -> None:
        """Tries to connect. After a failure, returns only when the next attempt is due."""
        try:
            await self._connect_once(spec, wanted)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            _note_problem(work, UseName(spec.volume, spec.number), raised)
            work.failures += 1
            await self._clock.sleep(retry_pause_s(work.failures))
        else:
            work.failures, work.problem = 0, None
        self._changed()

    async def _connect_once(self, spec: UseSpec, wanted: Reconnect) -> None:
        route = Route(spec.head, spec.addresses[: len(self._addresses)], spec.port)
        self._routes.suspect(route)
        request = OpenUse(
            volume=spec.volume, number=spec.number, epoch=spec.epoch, least_bytes=wanted.least_bytes
        )
        answer, address = await self._peers.reach(
            spec.head, spec.addresses, spec.port, request, _OPEN_TIMEOUT_S
        )
        if not isinstance(answer, UseOpened):
            raise InvalidError(f"{spec.head} has sent an unexpected answer")
        networks = range(min(len(spec.addresses), len(self._addresses)))
        by_answer = sorted(networks, key=lambda network: spec.addresses[network] != address)
        for network in by_answer:
            try:
                with self._routes.connecting(route._replace(data_port=answer.port)):
                    await self._connect_by(network, spec, wanted, answer)
            except UnreachableError:
                if network == by_answer[-1]:
                    raise
            else:
                return

    async def _connect_by(
        self, network: int, spec: UseSpec, wanted: Reconnect, opened: UseOpened
    ) -> None:
        name = UseName(spec.volume, spec.number)
        await self._kernel.initiator.connect(
            PathName(name.as_extent(), spec.epoch, network, wanted.turn),
            Endpoint(
                network=network,
                address=spec.addresses[network],
                port=opened.port,
                sector_bytes=spec.sector_bytes,
            ),
            opened.export_name,
            spec.encryption,
            spec.head,
            self._addresses[network],
            _NO_TIMEOUT,
        )


def _note_problem(work: _Work, name: UseName, raised: Exception) -> None:
    error = as_vastsky_error(f"volume {name.volume}", raised)
    if work.problem is None or work.problem.message != error.message:
        log.warning("volume %s: %s", name.volume, error.message)
    work.problem = error.with_traceback(None)


def _explained(plan: UsePlan, work: _Work) -> UseStatus:
    """Returns the status, corrected for the tasks that were running during the observation."""
    status, problem = plan.status, work.problem
    creates = any(isinstance(each, CreateUse | MapCrypt) for each in work.actions)
    is_mapping = work.acting is not None and creates
    if status.condition is UseCondition.GONE and work.tasks():
        status = msgspec.structs.replace(status, condition=UseCondition.DETACHING)
    elif status.condition is UseCondition.ACTIVE and is_mapping:
        status = msgspec.structs.replace(status, condition=UseCondition.ATTACHING)
    if problem is None or not (plan.actions or plan.reconnect):
        return status
    return msgspec.structs.replace(
        status, message=problem.message, error_code=problem.code, hint=problem.hint
    )
