"""Provides a polkitd for the private bus whose answers are set by the test."""

import asyncio
from typing import Any

from dbus_next.aio.message_bus import MessageBus
from dbus_next.constants import MessageType
from dbus_next.message import Message

from tests.dbus.client_bus import ClientBus
from tests.waiting import HANG_LIMIT_S

NAME = "org.freedesktop.PolicyKit1"


class FakePolkit:
    def __init__(self) -> None:
        self.asked: list[
            tuple[str, str, dict[str, str], int]
        ] = []  # caller, action, details, flags
        self.cancelled: list[str] = []
        self.answer = (False, False)  # allowed, and allowed with a password
        self.says: dict[str, str] = {}  # details of the answer
        self.denied_name: str | None = None  # denied, whatever `answer` is
        self.silent = False  # does not answer
        self.error = ""
        self.wrong = False
        self._bus: MessageBus | None = None

    async def start(self, address: str) -> None:
        self._bus = await ClientBus(address).connect()
        self._bus.add_message_handler(self._on_message)
        await self._bus.request_name(NAME)

    async def stop(self) -> None:
        if self._bus is not None:
            self._bus.disconnect()  # type: ignore[no-untyped-call]
            await asyncio.wait_for(self._bus.wait_for_disconnect(), HANG_LIMIT_S)  # type: ignore[no-untyped-call]

    def _on_message(self, call: Message) -> Message | bool | None:
        if call.message_type is not MessageType.METHOD_CALL:
            return None
        if call.member == "CancelCheckAuthorization":
            self.cancelled.append(call.body[0])
            return Message.new_method_return(call)
        assert call.member == "CheckAuthorization"
        assert call.signature == "(sa{sv})sa{ss}us"
        return self._check(call, *call.body)

    def _check(
        self, call: Message, subject: Any, action: str, details: dict[str, str], flags: int, _: str
    ) -> Message | bool:
        kind, about = subject
        assert kind == "system-bus-name"
        self.asked.append((about["name"].value, action, details, flags))
        if self.silent:
            return True
        if self.error:
            return Message.new_error(call, self.error, "no")
        if self.wrong:
            return Message.new_method_return(call, "b", [True])
        answer = (False, False) if details.get("name", "") == self.denied_name else self.answer
        return Message.new_method_return(call, "(bba{ss})", [[*answer, self.says]])
