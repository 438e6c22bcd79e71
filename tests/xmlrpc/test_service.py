"""The server follows the configuration."""

import asyncio
from xmlrpc.client import ServerProxy

from tests.free_port import free_port
from vastskyd.config.settings import XmlRpc
from vastskyd.model.errors import FailedError
from vastskyd.model.record import Record
from vastskyd.xmlrpc.service import xmlrpc_listener


async def nobody(_: Record) -> Record:
    raise FailedError("nobody is asked")


def events(port: int) -> object:
    with ServerProxy(f"http://127.0.0.1:{port}") as client:
        return client.listEvents({"ver": 5})


async def until_served(port: int, *, served: bool) -> None:
    async with asyncio.timeout(20):
        while True:
            try:
                _, writer = await asyncio.open_connection("127.0.0.1", port)
            except ConnectionError:
                if not served:
                    return
            else:
                writer.close()
                if served:
                    return
            await asyncio.sleep(0.01)


async def test_listener_follows_the_configuration() -> None:
    port = free_port()
    service = xmlrpc_listener(nobody, XmlRpc())
    running = asyncio.create_task(service.run())
    await until_served(port, served=False)
    service.configure(XmlRpc(listen=("127.0.0.1",), port=port, allow=("127.0.0.1/32",)))
    await until_served(port, served=True)
    assert await asyncio.to_thread(events, port) == []
    service.configure(XmlRpc())
    await until_served(port, served=False)
    running.cancel()
