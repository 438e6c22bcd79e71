"""The simulated raid5 and raid6 have the properties of md's, including the dangerous ones."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable

import pytest

from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import MIB, TIB
from vastskyd.ports.md import MemberState, ParityGeometry
from vastskyd.simulator import loop
from vastskyd.simulator.kernel.array import DATA_GRAIN
from vastskyd.simulator.kernel.blocks import Bio, IoError, Op
from vastskyd.simulator.kernel.disks import FakeMedia
from vastskyd.simulator.kernel.parity import ParityArray
from vastskyd.simulator.world import World

UUID, JOURNAL_UUID = "a" * 32, "b" * 32
JOURNAL_BYTES = 10 * MIB


class Bench:
    """A host with a disk for each leg, and a last one for the journal."""

    array: ParityArray

    def __init__(self, geometry: ParityGeometry) -> None:
        self.world, self.geometry = World(1), geometry
        self.host = self.world.add_host(
            "h", Role.HEAD, disks=geometry.slots + 1, disk_bytes=2 * geometry.leg_bytes + 32 * MIB
        )
        self.md = self.world.ports("h").kernel.md
        self.legs = tuple(range(geometry.slots))

    def paths(self, *disks: int) -> tuple[str, ...]:
        return tuple(f"/dev/disk/by-id/{self.host.media[disk].serial}" for disk in disks)

    def medium(self, grain: int) -> FakeMedia:
        return self.host.media[self.array.stripes.slot(*divmod(grain, self.array.data_legs))]

    async def create(self) -> None:
        journal = await self.md.create(JOURNAL_UUID, "j", self.paths(-1), 1, JOURNAL_BYTES)
        await self.md.make_writable(journal)
        legs = self.paths(*self.legs)
        await self._use(await self.md.create_parity(UUID, "a", legs, journal, self.geometry))

    async def reboot(self, *legs: int, force: bool = False) -> None:
        self.world.power_cut("h")
        self.world.power_on("h")
        for media in self.host.media:
            media.slow_s, media.failed = 0.0, False
        self.md = self.world.ports("h").kernel.md
        journal = await self.md.assemble(JOURNAL_UUID, "j", self.paths(-1))
        await self.md.make_writable(journal)
        paths = self.paths(*legs)
        await self._use(
            await self.md.assemble_parity(UUID, "a", paths, journal, force=force, any_journal=force)
        )

    async def _use(self, device: str) -> None:
        array = self.host.kernel.find(device)
        assert isinstance(array, ParityArray)
        self.array = array
        await self.md.make_writable(device)
        await array.flush_supers()

    async def write(self, grain: int, tag: int) -> None:
        await self.host.user_io(self.array, Bio(Op.WRITE, grain, tag))

    async def read(self, *grains: int) -> list[object]:
        return [await self.host.user_io(self.array, Bio(Op.READ, grain)) for grain in grains]

    async def drop(self, leg: int) -> None:
        await self.md.fail(self.array.path, *self.paths(leg))
        await self.md.remove(self.array.path, *self.paths(leg))
        await self.array.flush_supers()

    async def sync(self) -> None:
        await asyncio.sleep(60)
        assert self.array.paused
        assert self.array.sync_done == 0
        await self.md.resume_sync(self.array.path)
        while self.array.sync_action != "idle":
            await self.host.kernel.changed.wait()
        await self.array.flush_supers()

    async def tear_write(self, grain: int, tag: int) -> None:
        """Starts a write that reaches the parity, but not the grain's own leg."""
        await self.write(grain, 0)
        self.medium(grain).slow_s = 100.0
        self.host.kernel.spawn(self.array.submit(Bio(Op.WRITE, grain, tag)))
        await asyncio.sleep(1)


def on_bench(
    test: Callable[[Bench], Awaitable[None]], level: int = 5, slots: int = 3, size: int = 6 * MIB
) -> None:
    async def main() -> None:
        bench = Bench(ParityGeometry(level, slots, size))
        await bench.create()
        await test(bench)

    loop.run(main(), 1e7)


@pytest.mark.parametrize(
    ("level", "slots", "lost"),
    [(5, 3, (0,)), (5, 6, (4,)), *((6, 5, two) for two in itertools.combinations((0, 1, 3), 2))],
)
def test_data_survives_lost_legs_and_their_rebuild(
    level: int, slots: int, lost: tuple[int, ...]
) -> None:
    async def test(bench: Bench) -> None:
        grains = range(bench.array.grain_count)
        for grain in grains[::2]:
            await bench.write(grain, grain + 1)
        for leg in lost:
            await bench.drop(leg)
        for grain in grains[1::2]:
            await bench.write(grain, grain + 1)
        for leg in lost:
            await bench.md.add(bench.array.path, *bench.paths(leg), fresh=False)
        await bench.sync()
        await bench.reboot(*(leg for leg in bench.legs if leg - 1 not in lost))
        assert await bench.read(*grains) == [grain + 1 for grain in grains]

    on_bench(test, level, slots)


def test_terabytes_are_rebuilt() -> None:
    async def test(bench: Bench) -> None:
        grains = (0, 5 * 2**19 + 1, bench.array.grain_count - 1)
        for grain in grains:
            await bench.write(grain, 7)
        await bench.drop(1)
        bench.host.media[1].data.clear()
        await bench.md.add(bench.array.path, *bench.paths(1), fresh=True)
        await bench.sync()
        await bench.drop(0)
        assert await bench.read(*grains, 99) == [7, 7, 7, 0]

    on_bench(test, size=2 * TIB)


@pytest.mark.parametrize("keeps_records", [True, False])
def test_only_the_journal_closes_the_write_hole(keeps_records: bool) -> None:
    async def test(bench: Bench) -> None:
        await bench.write(1, 5)
        await bench.tear_write(0, 6)
        if not keeps_records:
            bench.host.media[-1].clear(DATA_GRAIN, JOURNAL_BYTES // MIB)
        await bench.reboot(0, 2)
        assert (await bench.read(0, 1) == [6, 5]) is keeps_records
        assert (await bench.read(1) == [5]) is keeps_records

    on_bench(test)


@pytest.mark.parametrize("has_windows", [True, False])
def test_a_write_to_a_row_in_sync_bypasses_the_journal(
    has_windows: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test(bench: Bench) -> None:
        await bench.write(0, 1)
        await bench.drop(2)
        await bench.md.add(bench.array.path, *bench.paths(2), fresh=True)
        await bench.array.flush_supers()
        bench.host.media[2].slow_s = 1.0
        await bench.md.resume_sync(bench.array.path)
        await asyncio.sleep(0.5)
        await bench.write(0, 2)
        await bench.reboot(0, 1)
        assert await bench.read(0) == [2 if has_windows else 1]

    if not has_windows:
        monkeypatch.setattr(ParityArray, "_is_suspended", lambda *_: False)
    on_bench(test)


def test_md_fails_one_leg_too_many_and_remembers_it() -> None:
    async def test(bench: Bench) -> None:
        await bench.drop(2)
        with pytest.raises(ConflictError):
            await bench.drop(1)
        bench.host.media[1].failed = True
        with pytest.raises(IoError):
            await bench.write(0, 1)
        assert bench.array.broken
        await bench.array.flush_supers()
        with pytest.raises(ConflictError):
            await bench.reboot(*bench.legs)
        await bench.reboot(*bench.legs, force=True)
        assert [member.slot for member in bench.array.members] == [0, 1]

    on_bench(test)


def test_stale_and_partly_rebuilt_legs_are_left_out() -> None:
    async def test(bench: Bench) -> None:
        await bench.drop(2)
        with pytest.raises(ConflictError):
            await bench.reboot(1, 2, force=True)
        await bench.reboot(*bench.legs)
        await bench.md.add(bench.array.path, *bench.paths(2), fresh=False)
        await bench.array.flush_supers()
        await bench.reboot(*bench.legs)
        assert [member.state for member in bench.array.members] == [MemberState.IN_SYNC] * 2

    on_bench(test)


def test_writes_fail_with_the_journal() -> None:
    async def test(bench: Bench) -> None:
        await bench.write(0, 1)
        bench.host.media[-1].failed = True
        await bench.write(0, 2)  # the write that meets the error still reaches the legs
        with pytest.raises(IoError):
            await bench.write(0, 3)
        assert await bench.read(0) == [2]
        await bench.array.flush_supers()
        await bench.reboot(*bench.legs)
        assert bench.array.sync_action == "resync"
        await bench.sync()
        assert await bench.read(0) == [2]

    on_bench(test)


def test_an_unreadable_chunk_is_rewritten() -> None:
    async def test(bench: Bench) -> None:
        await bench.write(0, 1)
        bench.medium(0).unreadable[DATA_GRAIN] = None
        assert await bench.read(0) == [1]
        assert not bench.medium(0).unreadable
        assert not bench.array.degraded()

    on_bench(test)


def test_a_repair_makes_the_parity_fit_wrong_data() -> None:
    async def test(bench: Bench) -> None:
        await bench.write(0, 1)
        bench.medium(0).data[DATA_GRAIN] = 9
        md, found = bench.md, []
        for start in (md.start_check, md.start_repair, md.start_check):
            await start(bench.array.path)
            await bench.sync()
            found.append((await md.check_status(bench.array.path)).mismatch_bytes > 0)
        assert found == [True, True, False]
        assert await bench.read(0) == [9]

    on_bench(test)
