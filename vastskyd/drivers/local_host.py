"""Connects a driver to this host's vastskyd."""

import os
from typing import TypeVar

from vastskyd.cli.client import Client
from vastskyd.cli.commands.volume.arguments import this_head
from vastskyd.model.device_names import volume_device
from vastskyd.model.errors import InvalidError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record

A = TypeVar("A", bound=Record)


class LocalHost:
    """Its calls block, which suits a program that does one thing at a time."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._name = NodeId("")

    async def name(self) -> NodeId:
        self._name = self._name or this_head(self._client)
        if not self._name:
            raise InvalidError(
                "this host is not in a cluster", hint="join one with `vastskyctl join TOKEN`"
            )
        return self._name

    async def ask(self, request: Record, answer: type[A]) -> A:
        return self._client.ask(request, answer)

    def has_device(self, volume: str) -> bool:
        return os.path.exists(volume_device(volume))
