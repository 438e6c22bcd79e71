"""Simulates the files of a pair, and fence devices that switch the simulated hosts."""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any, Protocol

from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.errors import DeviceError, InvalidError, NoSpaceError
from vastskyd.model.protocol.pair_requests import Change
from vastskyd.ports.pair import CopyNote, CopyState, Lead
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.host import FakeHost
from vastskyd.simulator.store import MemoryStore

# The option of a simulated fence device that names the host which it switches.
PLUG = "plug"
_OPTIONS = frozenset({PLUG, "ip", "username", "password"})
# When an agent repeats a request that its device does not answer, and when it gives up: the
# schedules of ipmitool (tests/contract/test_fence_agents.py) and of a TCP connection request.
IPMI_TRIES_S = (0.0, 2.0, 5.0, 9.0, 14.0, 16.0, 19.0, 20.0)
_TCP_TRIES_S = (0.0, 1.0, 3.0, 7.0, 15.0, 31.0, 63.0, 127.0)
_POWER_ON_S = 180.0


@dataclass
class PairDisk:
    """What a host's daemons have stored. `store_s` returns the duration of a change of the copy,
    and `notes` has the note of each boot."""

    lead: Lead | None = None
    state: CopyState | None = None
    copy: MemoryStore = field(default_factory=MemoryStore)
    former: MemoryStore = field(default_factory=MemoryStore)
    notes: dict[str, CopyNote] = field(default_factory=dict)
    store_s: Callable[[], float] = lambda: 0.005

    def retire(self, database: MemoryStore) -> None:
        if database.records:
            self.former = MemoryStore(database.load())
            database.lose()
            database.damage = ""


@dataclass(eq=False)
class FakePairFiles:
    """Implements ports.pair.PairFiles for one daemon."""

    disk: PairDisk
    database: MemoryStore
    door: Door
    boot_id: str
    is_full: Callable[[], bool]
    write_ca: Callable[[Mapping[str, str]], None] = lambda _: None

    def lead(self) -> Lead | None:
        return self.disk.lead

    def save_lead(self, lead: Lead) -> None:
        self.door.point_now("pair.lead")
        self._check_space()
        self.disk.lead = lead
        self.door.point_now("pair.lead.done")

    def spoil_lead(self) -> None:
        self.door.point_now("pair.spoil")
        self.disk.lead = Lead(may_fence=True)

    def copy_state(self) -> CopyState | None:
        return self.disk.state

    def copy_rows(self, kind: str = "") -> Iterator[tuple[str, str, bytes]]:
        return self.disk.copy.rows(kind)

    async def save_copy(
        self, state: CopyState, changes: Sequence[Change] = (), *, replace: bool = False
    ) -> None:
        await asyncio.sleep(self.disk.store_s())
        async with self.door.step("pair.copy"):
            self._check_space()
            if replace:
                self.disk.copy = MemoryStore()
            self.disk.copy.commit(
                tuple((kind, key, each) for kind, key, each in changes if each is not None),
                tuple((kind, key) for kind, key, each in changes if each is None),
            )
            self.disk.state = state

    async def discard_copy(self) -> None:
        async with self.door.step("pair.discard"):
            self.disk.state, self.disk.copy = None, MemoryStore()

    def note(self) -> CopyNote:
        return self.disk.notes.get(self.boot_id, CopyNote())

    def save_note(self, note: CopyNote) -> None:
        self.door.check()
        self.disk.notes = {self.boot_id: note}

    def install_ca(self, texts: Mapping[str, str]) -> None:
        self.door.point_now("pair.ca")
        self._check_space()
        self.write_ca(texts)

    def discard(self) -> None:
        self.disk.lead = self.disk.state = None
        self.disk.copy, self.disk.notes = MemoryStore(), {}

    def retire_database(self) -> None:
        self.disk.retire(self.database)

    def former_rows(self) -> Iterator[tuple[str, str, bytes]]:
        return self.disk.former.rows()

    def discard_former(self) -> None:
        self.disk.former = MemoryStore()

    def _check_space(self) -> None:
        if self.is_full():
            raise NoSpaceError("copy.db: database or disk is full", hint="free some space")


class Switched(Protocol):
    """The world, as far as a fence device acts on it."""

    hosts: dict[str, FakeHost]

    def power_cut(self, host: str) -> None: ...

    def spawn(self, coro: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]: ...


@dataclass
class FenceDevices:
    """All fence devices. Those of the hosts in `dead` do not answer, and `dead_agents` never do.
    `take_s` draws the times until a power-off and then until its confirmation. `switch_on` boots a
    host, and `fences` lists those that were switched off."""

    dead: set[str] = field(default_factory=set)
    dead_agents: set[str] = field(default_factory=set)
    confused: set[str] = field(default_factory=set)
    """The hosts whose agents take every answer for "off", and therefore never switch."""
    take_s: Callable[[], tuple[float, float]] = lambda: (1.0, 1.0)
    switch_on: Callable[[str], None] = lambda _: None
    fences: list[str] = field(default_factory=list)
    login_s: float = 0.0
    """The duration of each request that a device answers."""
    passwords: dict[str, str] = field(default_factory=dict)
    """The devices of these hosts refuse other passwords."""
    supplies: dict[str, set[str]] = field(default_factory=dict)
    """The `ip` options of the outlets that must all be off for a host to lose power."""
    outlets_off: set[tuple[str, str]] = field(default_factory=set)


@dataclass(eq=False)
class FakeFenceAgents:
    """Implements ports.pair.FenceAgents. Like a real agent, it first queries the device, and
    repeats each request until that answers. An order that was sent outlives its sender."""

    devices: FenceDevices
    world: Switched
    door: Door

    async def check(self, device: FenceDevice) -> None:
        await self.door.point("fence.check")
        if unknown := sorted(device.options.keys() - _OPTIONS):
            raise InvalidError(f"{device.agent} has no option {unknown[0]}")
        if PLUG not in device.options:
            raise InvalidError(
                f"{device.agent} needs the option {PLUG}",
                hint=f"a simulated device names its host, as in `{PLUG}=host2`",
            )

    async def is_on(self, device: FenceDevice, timeout_s: float) -> bool:
        async with self.door.step("fence.status"), _limit(device, timeout_s):
            return self._shows_on(await self._reach(device, timeout_s), device)

    async def power_off(self, device: FenceDevice, timeout_s: float) -> None:
        async with self.door.step("fence.off"), _limit(device, timeout_s):
            host = await self._reach(device, timeout_s)
            if self._shows_on(host, device):
                await self._reach(device, timeout_s)
                await asyncio.shield(self.world.spawn(self._obey(host, device)))
                await self._reach(device, timeout_s)
            elif host not in self.devices.confused:
                self.devices.fences.append(host)

    async def _obey(self, host: str, device: FenceDevice) -> None:
        devices = self.devices
        before_s, after_s = devices.take_s()
        await asyncio.sleep(before_s)
        if outlet := self._outlet(host, device):
            devices.outlets_off.add(outlet)
        if not outlet or all((host, ip) in devices.outlets_off for ip in devices.supplies[host]):
            devices.fences.append(host)
            self.world.power_cut(host)
        await asyncio.sleep(after_s)

    async def begin_power_on(self, device: FenceDevice) -> None:
        async with self.door.step("fence.on"):
            self.world.spawn(self._switch_on(device))

    async def _switch_on(self, device: FenceDevice) -> None:
        with suppress(DeviceError):
            host = await self._reach(device, _POWER_ON_S)
            if outlet := self._outlet(host, device):
                self.devices.outlets_off.discard(outlet)
            if not self.world.hosts[host].powered:
                self.devices.switch_on(host)

    def _outlet(self, host: str, device: FenceDevice) -> tuple[str, str] | None:
        ip = device.options.get("ip", "")
        return (host, ip) if ip in self.devices.supplies.get(host, ()) else None

    def _shows_on(self, host: str, device: FenceDevice) -> bool:
        outlet = self._outlet(host, device)
        is_on = outlet not in self.devices.outlets_off if outlet else self.world.hosts[host].powered
        return is_on and host not in self.devices.confused

    async def _reach(self, device: FenceDevice, timeout_s: float) -> str:
        """Sends one request, and returns the device's host."""
        host, devices = device.options.get(PLUG, ""), self.devices
        tries_s = _TCP_TRIES_S if device.agent == "fence_redfish" else IPMI_TRIES_S
        for sent_s, next_s in pairwise(tries_s):
            is_dead = host in devices.dead or device.agent in devices.dead_agents
            if host in self.world.hosts and not is_dead:
                await asyncio.sleep(devices.login_s)
                password = device.options.get("password", "")
                if devices.passwords.get(host, password) != password:
                    raise DeviceError(f"the device of {device.agent} has refused the login")
                return host
            if sent_s < timeout_s:
                await asyncio.sleep(next_s - sent_s)
        raise DeviceError(f"{device.agent} cannot connect to its device")


@asynccontextmanager
async def _limit(device: FenceDevice, timeout_s: float) -> AsyncIterator[None]:
    try:
        async with asyncio.timeout(timeout_s):
            yield
    except TimeoutError:
        raise DeviceError(f"{device.agent} did not finish within {timeout_s:.0f} s") from None
