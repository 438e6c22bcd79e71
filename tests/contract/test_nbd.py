"""Tests what a transport's initiator promises."""

import asyncio
from dataclasses import replace

import msgspec
import pytest

from tests.contract.nbd_fixtures import LEG, MIB, PATH, alive, connect, until_dead
from tests.contract.world import World
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.errors import DeniedError, NotFoundError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.ports.devicemapper import PathCondition
from vastskyd.ports.transport import LegPath

SIZE = 8 * MIB
BLOCK = bytes(range(256)) * 16
BOTH = pytest.mark.parametrize("encryption", [Encryption.NONE, Encryption.TLS])


@BOTH
async def test_connected_and_disconnected(world: World, encryption: Encryption) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    served = await world.serve(disk, encryption)
    device = await connect(world, served)
    assert await world.kernel.initiator.paths() == (LegPath(device, PATH, alive=True),)
    await world.write(device, MIB, BLOCK)
    assert await world.read(disk, MIB, 4096) == BLOCK
    assert await world.read(device, MIB, 4096) == BLOCK
    with pytest.raises(OSError):
        await world.write(device, SIZE, BLOCK)
    assert await connect(world, served) == device, "there already"
    await world.kernel.initiator.disconnect(device)
    assert await world.kernel.initiator.paths() == ()
    await world.kernel.initiator.disconnect(device)


async def test_two_connections_are_two_devices(world: World) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    served = await world.serve(disk)
    other = msgspec.structs.replace(PATH, network=1)
    first, second = await connect(world, served), await connect(world, served, other)
    assert first != second
    paths = {device.device: device.name for device in await world.kernel.initiator.paths()}
    assert paths == {first: PATH, second: other}
    await world.kernel.initiator.disconnect(first)
    await world.write(second, 0, BLOCK)


async def test_no_server_listens(world: World) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    served = await world.serve(disk)
    await world.kill_server(served)
    with pytest.raises(UnreachableError):
        await connect(world, served)
    assert await world.kernel.initiator.paths() == ()


@BOTH
async def test_no_such_export(world: World, encryption: Encryption) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    served = await world.serve(disk, encryption)
    with pytest.raises(NotFoundError):
        await connect(world, replace(served, export_name="another"))
    assert await world.kernel.initiator.paths() == ()


async def test_encryption_mismatch_is_denied(world: World) -> None:
    first, second = await world.make_legs(2, SIZE)
    plain = await world.serve(first)
    with pytest.raises(DeniedError):
        await connect(world, replace(plain, encryption=Encryption.TLS))
    protected = await world.serve(second, Encryption.TLS)
    with pytest.raises(DeniedError):
        await connect(world, replace(protected, encryption=Encryption.NONE))


async def test_another_server_than_expected_is_denied(world: World) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    served = await world.serve(disk, Encryption.TLS)
    with pytest.raises(DeniedError, match="store9"):
        await connect(world, replace(served, server=NodeId("store9")))


@BOTH
async def test_dead_server_is_detected_and_io_is_queued(
    world: World, encryption: Encryption
) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    served = await world.serve(disk, encryption)
    device = await connect(world, served)
    leg = await world.kernel.dm.ensure_leg(LEG, (device,), SIZE)
    await world.write(leg, 0, BLOCK)
    await world.kill_server(served)
    await until_dead(world, device)
    write = asyncio.ensure_future(world.write(leg, MIB, BLOCK))
    done, _ = await asyncio.wait([write], timeout=3)
    assert not done
    status = await world.kernel.dm.leg_status(LEG)
    assert status.paths == ((device.removeprefix("/dev/"), PathCondition.FAILED),)
    # The server returns: a new connection, another device, the leg's new path.
    served = await world.serve(disk, encryption)
    fresh = await connect(world, served)
    assert fresh != device
    assert await world.kernel.dm.ensure_leg(LEG, (fresh,), SIZE) == leg
    await asyncio.wait_for(write, 10)
    assert await world.read(disk, MIB, 4096) == BLOCK
    await world.kernel.initiator.disconnect(device)
    assert await world.kernel.initiator.paths() == (LegPath(fresh, PATH, alive=True),)


async def test_io_is_queued_after_a_disconnect_under_a_leg(world: World) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    device = await connect(world, await world.serve(disk))
    leg = await world.kernel.dm.ensure_leg(LEG, (device,), SIZE)
    await world.kernel.initiator.disconnect(device)
    assert [d for d in await world.kernel.initiator.paths() if d.alive] == []
    write = asyncio.ensure_future(world.write(leg, MIB, BLOCK))
    done, _ = await asyncio.wait([write], timeout=2)
    assert not done
    await world.kernel.dm.stop_queueing(LEG)
    with pytest.raises(OSError):
        await asyncio.wait_for(write, 10)
    await world.kernel.dm.remove(LEG.dm_name())
    await world.kernel.initiator.disconnect(device)
    assert await world.kernel.initiator.paths() == ()


async def test_an_error_of_a_live_server_fails_the_path_only(world: World) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    device = await connect(world, await world.serve(disk))
    leg = await world.kernel.dm.ensure_leg(LEG, (device,), SIZE)
    await world.fail_path(disk)
    write = asyncio.ensure_future(world.write(leg, MIB, BLOCK))
    done, _ = await asyncio.wait([write], timeout=2)
    assert not done
    assert await alive(world, device)
    (path,) = (await world.kernel.dm.leg_status(LEG)).paths
    assert path[1] is PathCondition.FAILED
    await world.kernel.dm.stop_queueing(LEG)
    with pytest.raises(OSError):
        await asyncio.wait_for(write, 10)
