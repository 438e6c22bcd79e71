"""A host's export server for its own head listens on a Unix socket, and nowhere else."""

import asyncio
import socket
from pathlib import Path

import msgspec
import pytest

from tests.contract.exports_world import qemu_world
from tests.transports.systemd import THREADS_MAX
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.errors import NotFoundError, UnreachableError
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.ports.transport import Export
from vastskyd.transports.nbd import initiator
from vastskyd.transports.nbd.target import QemuExports, own_socket

OWN, OTHER = NodeId("host1"), NodeId("host2")
EXPORT = Export(OWN, ExtentId("1" * 16), 3, "1" * 16 + "-" + "a" * 32)


@pytest.fixture
async def world():
    async with qemu_world() as found:
        yield found


def as_own_host(world):
    run = world._run
    exports = QemuExports(
        run / "vastsky", run / "credentials", world.systemd, THREADS_MAX, node=OWN
    )
    return exports, own_socket(run / "vastsky", OWN)


async def handshake(server, path, name=EXPORT.name):
    """Returns the connection's address family. There are no certificates, so TLS would fail."""
    endpoint = Endpoint(network=0, address="127.0.0.1", port=server.port)
    to = initiator._To(endpoint, name, server.encryption, OWN, "", 3, Path("/nowhere"), path)
    connection, negotiated = await asyncio.to_thread(initiator._handshake, to)
    with connection:
        assert negotiated.write_through
        return connection.family


async def test_own_head_connects_without_tcp_and_tls(world):
    exports, path = as_own_host(world)
    server = msgspec.structs.replace(world.server(OWN), encryption=Encryption.TLS)
    await exports.ensure_server(server)
    await exports.add(EXPORT, world.devices()[0])
    assert await handshake(server, path) is socket.AF_UNIX
    assert await world.connect(server, EXPORT.name) is None
    with pytest.raises(NotFoundError):
        await handshake(server, path, "unknown")

    moved = msgspec.structs.replace(server, addresses=("127.0.0.2",))
    await exports.ensure_server(moved)
    restarted, _ = as_own_host(world)
    assert (await restarted.running(), await restarted.exports()) == ((moved,), (EXPORT,))


async def test_other_heads_use_tcp(world):
    exports, _ = as_own_host(world)
    await exports.ensure_server(world.server(OTHER))
    await exports.add(msgspec.structs.replace(EXPORT, head=OTHER), world.devices()[0])
    assert await world.connect(world.server(OTHER), EXPORT.name)


async def test_server_of_an_older_release_is_used_until_it_stops(world):
    server = world.server(OWN)
    await world.exports.ensure_server(server)
    await world.exports.add(EXPORT, world.devices()[0])
    connection = await world.connect(server, EXPORT.name)
    exports, path = as_own_host(world)
    await exports.ensure_server(server)
    assert await connection.alive()
    assert await handshake(server, path) is socket.AF_INET

    await exports.stop_server(OWN)
    await exports.ensure_server(server)
    await exports.add(EXPORT, world.devices()[0])
    assert await handshake(server, path) is socket.AF_UNIX


async def test_socket_without_a_server_is_unreachable(world, tmp_path):
    (tmp_path / "nbd").touch()
    with pytest.raises(UnreachableError, match="no connection to"):
        await handshake(world.server(OWN), tmp_path / "nbd")
