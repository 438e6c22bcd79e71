"""A stopping gateway ends its requests before it closes what they use."""

import asyncio
import socket

import pytest
from aiohttp import web

from tests.objects.certificates import create_tls
from tests.objects.gateways import options_for
from tests.waiting import until
from vastskyd.objects.errors import UnavailableError
from vastskyd.objects.program.worker import serve_http
from vastskyd.objects.sets.remote import RemoteSet


async def test_the_request_of_a_disconnected_client_ends_with_the_server():
    """Withdrawing the floating address disconnects all clients just before the gateway stops."""
    handlers = []

    async def wait_for_a_set(request):
        handlers.append(asyncio.current_task())
        await asyncio.Event().wait()

    server = web.Server(wait_for_a_set)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        async with serve_http(server, listener, stop_wait_s=0):
            with socket.create_connection(listener.getsockname()) as client:
                client.sendall(b"PUT / HTTP/1.1\r\nHost: a\r\n\r\n")
                await until(lambda: handlers)
            await until(lambda: not any(each.transport for each in server.connections))
    assert handlers[0].cancelled()


async def test_a_closed_set_is_unavailable(tmp_path):
    options = options_for(tmp_path, tls=create_tls(tmp_path / "tls"))
    remote = RemoteSet("https://127.0.0.1:0", "store", 2, options)
    await remote.close()
    with pytest.raises(UnavailableError, match="is stopping"):
        await remote.probe()
