"""Tests what the port for SMART promises. A guest cannot bring about failing health or a sleeping
disk; tests/udev/test_smartctl.py has smartctl's output for these."""

from tests.contract.world import World
from vastskyd.model.cluster.smart import SmartHealth

MIB = 1024 * 1024


async def test_a_healthy_disk(world: World) -> None:
    reading = await world.smart.read(await world.make_smart_disk())
    assert reading is not None
    assert (reading.health, reading.reason) == (SmartHealth.PASSED, "")
    assert reading.model
    assert reading.temperature_c is not None
    assert reading.media_errors == 0


async def test_asking_twice_changes_nothing(world: World) -> None:
    disk = await world.make_smart_disk()
    assert await world.smart.read(disk) == await world.smart.read(disk)


async def test_no_such_disk(world: World) -> None:
    reading = await world.smart.read("/dev/disk/by-id/nothing-here")
    assert reading is not None
    assert reading.health is SmartHealth.UNKNOWN
    assert reading.reason


async def test_a_path_that_is_not_a_disk(world: World) -> None:
    (leg,) = await world.make_legs(1, 8 * MIB)
    reading = await world.smart.read(await world.no_disk(leg))
    assert reading is not None
    assert reading.health is SmartHealth.UNKNOWN
    assert reading.reason
