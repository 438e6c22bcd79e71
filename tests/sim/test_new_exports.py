"""Tests how a storage host adds the exports of many volumes."""

import asyncio

from msgspec.structs import replace

from tests.sim.fixtures.storage_host import HEAD, START_GRAIN, Store, sim, spec
from vastskyd.model.ids import ExtentId
from vastskyd.model.units import MIB

EXTENTS = [
    replace(spec(), id=ExtentId(f"{n:016x}"), offset_bytes=n * MIB, length_bytes=MIB)
    for n in range(START_GRAIN, START_GRAIN + 30)
]


def delay(port: object, method: str, *delays_s: float) -> None:
    """Delays each call by the next of `delays_s`. The last one is repeated."""
    real, left_s = getattr(port, method), list(delays_s)

    async def delayed(*arguments, **named):
        await asyncio.sleep(left_s.pop(0) if len(left_s) > 1 else left_s[0])
        return await real(*arguments, **named)

    setattr(port, method, delayed)


async def prepare(store: Store) -> None:
    for _ in range(5):
        await store.told(*(replace(each, head=None) for each in EXTENTS))
        await asyncio.sleep(5)
    delay(store.ports.exports, "add", 0.1)


async def exports_after_each_pass(store: Store, epoch: int) -> list[int]:
    counts = []
    for _ in range(3):
        await store.told(*(replace(each, epoch=epoch) for each in EXTENTS))
        counts.append(len(await store.exports()))
    return counts


def test_first_exports_are_reported_before_the_others_are_added() -> None:
    async def body(store: Store) -> None:
        await prepare(store)
        for epoch in (2, 3):
            assert await exports_after_each_pass(store, epoch) == [8, 24, 30]

    sim(body)


def test_slow_steps_are_not_repeated_for_an_early_report() -> None:
    async def body(store: Store) -> None:
        await prepare(store)
        delay(store.ports.disks, "activity", 4)
        assert await exports_after_each_pass(store, 2) == [30, 30, 30]

    sim(body)


def test_exports_of_a_killed_server_return_in_one_pass() -> None:
    """Their heads reconnect without a report, and drop the legs that take too long."""

    async def body(store: Store) -> None:
        await prepare(store)
        await exports_after_each_pass(store, 2)
        store.host.kill_export_server(HEAD)
        assert await exports_after_each_pass(store, 2) == [30, 30, 30]

    sim(body)


def test_one_slow_export_does_not_shorten_the_next_pass() -> None:
    async def body(store: Store) -> None:
        await prepare(store)
        delay(store.ports.exports, "add", 6, 0)
        assert await exports_after_each_pass(store, 2) == [1, 9, 25]

    sim(body)
