"""Tests the servers that export shared volumes, in every world of exports_world.WORLDS."""

import asyncio
from collections.abc import AsyncIterator

import pytest
from msgspec.structs import replace

from tests.contract.exports_world import WORLDS, Connection, ExportsWorld
from tests.waiting import HANG_LIMIT_S
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.errors import DeviceError
from vastskyd.model.export_names import use_server_name
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.ports.use_servers import UseExport

VOLUME = VolumeId("0123456789abcdef01234567")
USER1, USER2 = NodeId("user1"), NodeId("u" * 63)
NAME1, NAME2 = use_server_name(VOLUME, USER1), use_server_name(VOLUME, USER2)


@pytest.fixture(params=sorted(WORLDS))
async def world(request: pytest.FixtureRequest) -> AsyncIterator[ExportsWorld]:
    async with WORLDS[request.param]() as found:
        yield found


async def start(world: ExportsWorld, user: NodeId, secret: str, device: str = "") -> int:
    export = UseExport(user, world.server(user).addresses, Encryption.NONE, secret * 32)
    name = use_server_name(VOLUME, user)
    return await world.use_servers().start(name, export, device or await world.base())


async def connect(world: ExportsWorld, user: NodeId, port: int, secret: str) -> Connection | None:
    return await world.connect(replace(world.server(user), port=port), secret * 32)


async def connected(world: ExportsWorld, user: NodeId, secret: str) -> Connection:
    connection = await connect(world, user, await start(world, user, secret), secret)
    assert connection is not None
    assert await connection.alive()
    return connection


async def test_users_of_one_device_are_stopped_separately(world: ExportsWorld) -> None:
    first, second = await connected(world, USER1, "a"), await connected(world, USER2, "b")
    assert set(await world.use_servers().names()) == {NAME1, NAME2}
    for _ in range(2):
        await world.use_servers().stop(NAME1)
    assert await world.use_servers().names() == (NAME2,)
    assert not await first.alive()
    assert await second.alive()


async def test_new_server_ends_the_earlier_connection_for_good(world: ExportsWorld) -> None:
    old = await connected(world, USER1, "a")
    starting = asyncio.create_task(start(world, USER1, "b"))
    await asyncio.wait((starting,))
    assert not await old.alive()
    port = starting.result()
    assert await connect(world, USER1, port, "a") is None
    assert await connect(world, USER1, port, "b") is not None


async def test_they_are_not_taken_for_servers_of_extents(world: ExportsWorld) -> None:
    await connected(world, USER1, "a")
    await world.exports.ensure_server(world.server(USER1))
    assert await world.exports.servers() == (USER1,)
    assert await world.exports.exports() == ()
    assert await world.use_servers().names() == (NAME1,)


async def test_terminated_server_exits(world: ExportsWorld) -> None:
    connection = await connected(world, USER1, "a")
    await world.use_servers().terminate(NAME1)
    async with asyncio.timeout(HANG_LIMIT_S):
        while await world.use_servers().names():  # noqa: ASYNC110  # nothing signals its exit
            await asyncio.sleep(0.05)
    assert not await connection.alive()


async def test_missing_device_is_an_error(world: ExportsWorld) -> None:
    with pytest.raises(DeviceError):
        await start(world, USER1, "a", "/dev/dm-7777")
    await connected(world, USER1, "b")
