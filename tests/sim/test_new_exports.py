"""Tests how a storage host adds the exports of many volumes."""

import asyncio

from msgspec.structs import replace

from tests.sim.fixtures.storage_host import START_GRAIN, Store, sim, spec
from vastskyd.model.ids import ExtentId
from vastskyd.model.units import MIB


def test_first_exports_are_reported_before_the_others_are_added() -> None:
    async def body(store: Store) -> None:
        extents = [
            replace(spec(), id=ExtentId(f"{n:016x}"), offset_bytes=n * MIB, length_bytes=MIB)
            for n in range(START_GRAIN, START_GRAIN + 30)
        ]
        for _ in range(5):
            await store.told(*(replace(each, head=None) for each in extents))
            await asyncio.sleep(5)
        for epoch in (2, 3):
            counts = []
            for _ in range(3):
                await store.told(*(replace(each, epoch=epoch) for each in extents))
                counts.append(len(await store.exports()))
            assert counts == [8, 24, 30]

    sim(body)
