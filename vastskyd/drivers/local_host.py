"""Connects a driver to this host's vastskyd."""

import asyncio
import os
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from vastskyd.cli.client import Client
from vastskyd.cli.commands.volume.arguments import this_head
from vastskyd.model.device_names import volume_device
from vastskyd.model.errors import InvalidError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record

_THREADS = 32  # vastskyd accepts 64 concurrent calls from a user


class LocalHost:
    """Its calls block, which suits a program that does one thing at a time."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._name = NodeId("")

    async def _call[T](self, work: Callable[[Client], T]) -> T:
        return work(self._client)

    async def name(self) -> NodeId:
        self._name = self._name or await self._call(this_head)
        if not self._name:
            raise InvalidError(
                "this host is not in a cluster", hint="join one with `vastskyctl join TOKEN`"
            )
        return self._name

    async def ask[A: Record](self, request: Record, answer: type[A]) -> A:
        return await self._call(lambda client: client.ask(request, answer))

    def has_device(self, volume: str) -> bool:
        return os.path.exists(volume_device(volume))


class _Connections(threading.local):
    def __init__(self) -> None:
        self.client = Client(may_start=False)  # an administrator may have stopped vastskyd


class ThreadedHost(LocalHost):
    """Makes its calls in threads, each with its own connection."""

    def __init__(self) -> None:
        self._connections = _Connections()
        self._threads = ThreadPoolExecutor(_THREADS)
        super().__init__(self._connections.client)

    async def _call[T](self, work: Callable[[Client], T]) -> T:
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(self._threads, lambda: work(self._connections.client))
