"""A storm of disk faults that end, with the default timeouts. No read may be wrong, and afterwards
every acknowledged block must be readable, and the volume writable."""

import asyncio
import math
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass

from tests.sim import liveness
from tests.sim.cluster import Shape, SimCluster, data_grain
from tests.sim.fixtures.saturation import keep_busy
from tests.sim.shapes import ROTATING, all_roles
from vastskyd.config.settings import Timeouts
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import Extent
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.records import Encryption, Layout, Role, Transport
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.node.cluster_node import Tuning
from vastskyd.simulator import loop
from vastskyd.simulator.kernel.disks import FakeMedia
from vastskyd.simulator.kernel.host import FakeHost
from vastskyd.simulator.kernel.parity import ParityArray

HEAD, NAME, GRAINS, PROGRAMS = "n1", "v", 8, 3
SHORTEST_S, LONGEST_S = 0.1, 600.0
# After a slow error, a block is read again only when it is three times as old.
RECOVERY_S = 2.5 * LONGEST_S
# Copies and scrubs last long enough to meet the faults.
POLICY = Policy(sync_rate_min_kib_s=1024, sync_rate_max_kib_s=1024, write_back_on_fast_disks=True)
TUNING = Tuning(Timeouts().leg_timeout_s, 1800.0)
# The layout, the number of legs, and whether they use write-back.
VOLUMES = (
    (Layout.RAID1, 2, False),
    (Layout.RAID1, 2, True),
    (Layout.RAID5, 3, False),
    (Layout.MIRROR, 2, False),
    (Layout.RAID1, 3, False),
    (Layout.RAID6, 5, False),
    (Layout.LINEAR, 1, False),
    (Layout.RAID1, 3, True),
    (Layout.MIRROR, 3, False),
    (Layout.RAID1, 2, False),
    (Layout.RAID5, 3, False),
)
# These are attributes of FakeMedia.
OF_GRAINS = ("unreadable", "worn", "unwritable")
OF_DISKS = ("fails_reads", "fails_writes", "full", "failed")
KINDS = (*OF_GRAINS, *OF_GRAINS[:2], *OF_DISKS, "saturated")


@dataclass(frozen=True)
class Setup:
    """The head has no disks if `hosts` is "apart", and all if it is "single"."""

    layout: Layout
    legs: int
    write_back: bool = False
    transport: Transport = Transport.NBD
    hosts: str = "apart"
    situation: str = "healthy"
    spares: int = 1
    thin: bool = False
    encrypted: bool = False

    @classmethod
    def of(cls, seed: int) -> "Setup":
        rng = random.Random(f"{seed}:setup")
        layout, legs, write_back = VOLUMES[seed % len(VOLUMES)]
        transports = [t for t in Transport if (t, layout) != (Transport.NVME, Layout.MIRROR)]
        situations = ("healthy", "scrub", "degraded", "resync", "rebuild")
        situation = rng.choice(situations) if legs > 1 else "healthy"
        return cls(
            layout,
            legs,
            write_back,
            Transport.NBD if write_back else rng.choice(transports),
            rng.choice(("apart", "apart", "converged", "converged", "single")),
            situation,
            spares=int(situation == "rebuild" or rng.random() < 0.5),
            thin=rng.random() < 0.25,
            encrypted=rng.random() < 0.2,
        )

    def __str__(self) -> str:
        return " ".join(f"{name}={value}" for name, value in vars(self).items() if value)

    def shape(self) -> Shape:
        disks = self.legs + self.spares
        if self.hosts == "single":
            return all_roles(1, disks)
        own = int(self.hosts == "converged")
        roles = (Role.MANAGER, Role.HEAD, *[Role.STORAGE] * own)
        return {HEAD: (roles, own)} | {f"s{n}": ((Role.STORAGE,), 1) for n in range(disks - own)}

    def request(self) -> requests.CreateVolume:
        has_parity = self.layout in (Layout.RAID5, Layout.RAID6)
        return requests.CreateVolume(
            name=NAME,
            size_bytes=GRAINS * MIB,
            layout=self.layout,
            transport=self.transport,
            thin=self.thin,
            **{"legs" if has_parity else "copies": self.legs},
        )


@dataclass(eq=False)
class Fault:
    media: FakeMedia
    kind: str
    grains: tuple[int, ...] = ()
    error_s: float = 0.0


class TransientStorm:
    """`notes` has the kinds of its faults, and the documented remedies that it has needed."""

    def __init__(self, seed: int, setup: Setup) -> None:
        self.setup = setup
        self.cluster = cluster = SimCluster(
            seed,
            setup.shape(),
            policy=POLICY,
            tuning=TUNING,
            disk_bytes=2048 * MIB,
            hardware=ROTATING,
            copies_apart=FailureDomain.DISK if setup.hosts == "single" else FailureDomain.HOST,
            encryption=Encryption.TLS if setup.transport is Transport.NBD else Encryption.NONE,
        )
        cluster.write_back, cluster.encrypted = setup.write_back, setup.encrypted
        self.world, self.checker = cluster.world, cluster.checker
        self.notes: list[str] = []
        self._rng = self.world.rng("transient")
        self._disks = {m.serial: (h, m) for h in self.world.hosts.values() for m in h.media}
        self._faults: list[Fault] = []
        self._changed_s = 0.0
        self._is_over = False

    @classmethod
    def run_seed(cls, seed: int, trace: list[str] | None = None) -> list[str]:
        """Runs one storm, and returns its notes. `trace` receives its events."""
        setup = Setup.of(seed)

        async def main() -> list[str]:
            storm = cls(seed, setup)
            storm.world.tracing = trace is not None
            try:
                await storm.run()
            finally:
                if trace is not None:
                    trace.extend(storm.world.trace)
            return storm.notes

        try:
            return loop.run(liveness.watched(main()), 6000.0)
        except AssertionError as error:
            raise AssertionError(f"{setup}: {error}") from error

    async def run(self) -> None:
        await self.prepare()
        for _, media in self._disks.values():
            media.plain_errors = self._rng.random() < 0.4
        programs = [self.world.spawn(self._program(n)) for n in range(PROGRAMS)]
        absent = await self._enter_situation()
        await asyncio.gather(*(self._episode(n) for n in range(self._rng.randint(1, 5))))
        if absent:
            self._bring_back(*absent)
        self._is_over = True
        done, waiting = await asyncio.wait(programs, timeout=RECOVERY_S)
        await asyncio.gather(*done)
        assert not waiting, f"I/O still waits: {await self._problems()}"
        await self.verify()

    async def prepare(self) -> None:
        self._log(str(self.setup))
        await self.cluster.enrol_all()
        await self.cluster.do(self.setup.request())
        await self.cluster.attach(NAME, HEAD)
        for number in range(GRAINS):
            assert await self.checker.write(HEAD, NAME, number)

    def extents(self) -> list[Extent]:
        state = self.cluster.state()
        segments = state.volume(NAME).all_segments()
        return [state.extents[leg.extent] for segment in segments for leg in segment.legs]

    def disk_of(self, extent: Extent) -> tuple[FakeHost, FakeMedia]:
        return self._disks[self.cluster.state().disks[extent.disk].serial]

    def _log(self, text: str) -> None:
        self.world.log(f"transient: {text}")
        self._changed_s = self.world.now_s()
        liveness.disturb()

    async def _program(self, index: int) -> None:
        """Uses its own grains, but never rewrites the first, which would hide its loss. It slows
        down while the faults stay the same, to save CPU time."""
        rng, own = self.world.rng(f"program {index}"), range(index, GRAINS, PROGRAMS)
        while not self._is_over:
            if rng.random() < 0.4:
                await self.checker.write(HEAD, NAME, rng.choice(own[1:]))
            else:
                await self.checker.read(HEAD, NAME, rng.choice(own))
            changed_s, now_s = self._changed_s, self.world.now_s()
            until_s = now_s + rng.random() * (now_s - changed_s)
            await asyncio.sleep(rng.uniform(0, 0.2))
            while self._changed_s == changed_s and self.world.now_s() < until_s:  # noqa: ASYNC110
                await asyncio.sleep(0.2)

    async def _enter_situation(self) -> tuple[FakeHost, FakeMedia] | None:
        """Returns the disk that stays away until the faults have ended."""
        situation = self.setup.situation
        if situation == "scrub" and self.setup.layout is not Layout.MIRROR:
            await self.cluster.start_job(requests.ScrubVolume(volume=NAME))
        if situation in ("healthy", "scrub"):
            return None
        host, media = self.disk_of(self._rng.choice(self.extents()))
        self._log(f"{media.serial} leaves")
        if situation == "rebuild" or host.name == HEAD:
            host.pull(media.serial)
        else:
            self.world.power_cut(host.name)
        if situation == "rebuild":  # it never returns, so it must not become the last copy
            await self.cluster.until("its legs have left", 120, lambda: not self._is_needed(media))
            return None
        await asyncio.sleep(self._rng.uniform(0, 20))
        return (host, media) if situation == "degraded" else self._bring_back(host, media)

    def _is_needed(self, media: FakeMedia) -> bool:
        in_sync = {e for each in self.cluster.state_of(NAME).all_segments() for e in each.in_sync()}
        return any(self.disk_of(each)[1] is media for each in self.extents() if each.id in in_sync)

    def _bring_back(self, host: FakeHost, media: FakeMedia) -> None:
        self._log(f"{media.serial} returns")
        if host.powered:
            host.insert(media)
        else:
            self.cluster.power_on(host.name)

    async def _episode(self, index: int) -> None:
        """One kind of fault hits one leg or, as on a shared array, all of them."""
        rng = self.world.rng(f"episode {index}")
        await asyncio.sleep(rng.uniform(0, rng.choice((3, 10, 40))))
        kind, error_s = rng.choice(KINDS), rng.choice((0, 0, 0, 0.5, 3, 7, 30))
        for_s = SHORTEST_S * math.pow(LONGEST_S / SHORTEST_S, rng.random())
        extents = self.extents() if rng.random() < 0.25 else [rng.choice(self.extents())]
        self.notes.append(kind)
        if kind == "saturated":
            host, _ = self.disk_of(extents[0])
            self._log(f"{host.name} is saturated for {for_s:.1f} s")
            await asyncio.gather(keep_busy(host, rng.choice((0.5, 4, 15)), for_s), _endure(for_s))
            return
        faults = [
            Fault(self.disk_of(each)[1], kind, self._grains(each, rng), error_s) for each in extents
        ]
        await self.inject(for_s, *faults)

    def _grains(self, extent: Extent, rng: random.Random) -> tuple[int, ...]:
        """Chooses among the grains that hold data or will get some, and rarely among md's own."""
        first, (_, media) = extent.offset_bytes // MIB, self.disk_of(extent)
        inside = range(first, first + extent.length_bytes // MIB)
        used = {*media.data, *range(data_grain(extent), data_grain(extent) + GRAINS)}
        used |= {*media.meta} if rng.random() < 0.15 else set()
        found = sorted(grain for grain in used if grain in inside)
        return tuple(sorted(rng.sample(found, min(len(found), rng.choice((1, 2, 4, 99))))))

    async def inject(self, for_s: float, *faults: Fault) -> None:
        for fault in faults:
            media, where = fault.media, fault.grains if fault.kind in OF_GRAINS else ""
            errors = f"{'EIO' if media.plain_errors else 'media errors'} after {fault.error_s} s"
            self._log(f"{media.serial} {fault.kind}{where} for {for_s:.1f} s, {errors}")
            self._faults.append(fault)
            self._apply(media, fault.kind)
        await _endure(for_s)
        for fault in faults:
            self._log(f"{fault.media.serial} {fault.kind} ends")
            self._faults.remove(fault)
            self._apply(fault.media, fault.kind)

    def _apply(self, media: FakeMedia, kind: str) -> None:
        own = [each for each in self._faults if each.media is media]
        media.error_s = max((each.error_s for each in own), default=0.0)
        alike = [each for each in own if each.kind == kind]
        grains = dict.fromkeys(grain for each in alike for grain in each.grains)
        setattr(media, kind, grains if kind in OF_GRAINS else bool(alike))

    async def verify(self) -> None:
        for what, attempt in (("read", self._reads), ("written", self._writes)):
            failed = await self._failing(attempt)
            assert not failed, f"{failed} cannot be {what}: {await self._problems()}"
        end_s = self.world.now_s() + RECOVERY_S
        while not self._is_repaired():
            assert self.world.now_s() < end_s, f"it is not repaired: {await self._problems()}"
            await self._follow_advice()  # a pool's segment may fail before it holds data
            await self._resume_rebuild()
            await asyncio.sleep(5)
        await self.checker.read_all(HEAD, NAME)
        self.world.check()

    async def _resume_rebuild(self) -> None:
        """Without a usable log, md's error suspends a rebuild until an administrator resumes it."""
        note = "remedy: resume the rebuild"
        if note not in self.notes and "rebuild is suspended" in await self._problems():
            self.notes.append(note)
            await self.cluster.do(requests.SetLayout(volume=NAME, layout=self.setup.layout))

    def _is_repaired(self) -> bool:
        volume = self.cluster.state_of(NAME)
        segments = volume.active_segments()
        return not volume.scrub and all(len(s.in_sync()) == len(s.legs) for s in segments)

    async def _reads(self, number: int) -> bool:
        return all([await self.checker.read(HEAD, NAME, number) for _ in range(3)])

    async def _writes(self, number: int) -> bool:
        return number < PROGRAMS or await self.checker.write(HEAD, NAME, number)

    async def _failing(self, attempt: Callable[[int], Awaitable[bool]]) -> list[int]:
        """Returns the grains for which `attempt` has not succeeded within RECOVERY_S."""
        failed, pause_s = list(range(GRAINS)), 1.0
        with suppress(TimeoutError):
            async with asyncio.timeout(RECOVERY_S):
                while failed := [n for n in range(GRAINS) if not await attempt(n)]:
                    await self._follow_advice()
                    liveness.disturb()  # looking up lost blocks in a pool writes to its disks
                    await asyncio.sleep(pause_s := min(2 * pause_s, 60))
        return failed

    async def _stoppage(self) -> str:
        """Returns the documented reason for which the volume must be attached again, if any."""
        if not await self._may_pass_errors():
            return ""
        problems = await self._problems()
        if "its thin metadata could not be written" in problems:
            return "failed thin pool"
        return f"failed {self.setup.layout}" if f"volume detach {NAME}" in problems else ""

    async def _may_pass_errors(self) -> bool:
        """Over NBD and iSCSI, dm-multipath holds the errors of a redundant layout. But md fails a
        journal's write that only a rebuild's target has taken (raid1_end_write_request), and a
        parity array that loses its redundancy while a leg has a mask."""
        setup = self.setup
        if setup.hosts != "apart" or setup.transport is Transport.NVME or setup.legs == 1:
            return True
        blocks = self.world.hosts[HEAD].kernel.blocks.values()
        arrays = [each for each in blocks if isinstance(each, ParityArray)]
        if any(each.journal.failed for each in arrays):
            return "leg-replaced" in await self.cluster.events()
        return bool(arrays) and sum(each.bad_sectors > 0 for each in self.extents()) > 1

    async def _follow_advice(self) -> None:
        note = f"remedy: attach again ({(why := await self._stoppage())})"
        if not why or note in self.notes:
            return
        await asyncio.sleep(70)  # for failed disks to return
        self.notes.append(note)
        self._log(note)
        cluster, attach = self.cluster, requests.AttachVolume(volume=NAME, head=NodeId(HEAD))
        await cluster.detach(NAME)
        job = await cluster.job(await cluster.start_job(attach))
        self._log(f"{job.message}; {job.hint}")
        if "with `--force`" in job.hint:
            self.notes.append(
                f"remedy: --force ({'journal' if 'journal' in job.message else 'leg'})"
            )
            await cluster.until("it is detached", 60, lambda: not cluster.owner(NAME))
            await cluster.attach(NAME, HEAD, force=True)

    async def _problems(self) -> str:
        return "; ".join(map(str, (await self.cluster.status()).problems))


async def _endure(for_s: float) -> None:
    """Waits for the end of a fault. Work may be repeated while it lasts."""
    steps = math.ceil(for_s)
    for _ in range(steps):
        await asyncio.sleep(for_s / steps)
        liveness.disturb()
