"""Authorizes changes: root may do everything, and other users what polkit allows."""

import asyncio
import logging
from enum import Enum, auto
from typing import Protocol

from vastskyd.dbus.message_bus import Message, MessageBus, MessageType, Variant
from vastskyd.dbus.polkit_actions import Action
from vastskyd.model.errors import (
    DeniedCanObtainError,
    DeniedDismissedError,
    DeniedError,
    UnreachableError,
)

log = logging.getLogger(__name__)

BUS_TIMEOUT_S = 10.0
UIDS_KEPT = 1024
POLKIT_TIMEOUT_S = 10.0
PROMPT_TIMEOUT_S = 60.0
_POLKIT = "org.freedesktop.PolicyKit1"
_INTERACTIVE = 1
_DISMISSED = "polkit.dismissed"  # among the details of an answer
_ABSENT = (
    "org.freedesktop.DBus.Error.ServiceUnknown",
    "org.freedesktop.DBus.Error.NameHasNoOwner",
    "org.freedesktop.DBus.Error.Spawn.ServiceNotFound",
    "org.freedesktop.DBus.Error.Spawn.ExecFailed",
    "org.freedesktop.systemd1.NoSuchUnit",
    "org.freedesktop.systemd1.Masked",
)

Details = dict[str, str]  # for polkit's rules and its password dialogue
DETAIL_MAX = 256


class Verdict(Enum):
    ALLOWED = auto()
    DENIED = auto()
    NEEDS_PASSWORD = auto()  # but the caller does not allow interactive authorization
    DISMISSED = auto()  # the user closed the password dialogue
    ABSENT = auto()  # polkit is not running


class Authority(Protocol):
    """Answers whether a caller may perform an action. Implemented by Polkit."""

    async def check(
        self, caller: str, action: Action, details: Details, *, interactive: bool
    ) -> Verdict:
        """Checks the connection `caller`. Raises UnreachableError if there is no answer in time."""


class Polkit:
    """Queries polkit with the caller's bus name, because a PID may have been reused."""

    def __init__(self, bus: MessageBus) -> None:
        self._bus = bus
        self._asked = 0

    async def check(
        self, caller: str, action: Action, details: Details, *, interactive: bool
    ) -> Verdict:
        self._asked += 1
        cancel = f"vastskyd-{self._asked}"
        body = [
            ["system-bus-name", {"name": Variant("s", caller)}],
            action.id,
            details,
            _INTERACTIVE if interactive else 0,
            cancel,
        ]
        limit_s = PROMPT_TIMEOUT_S if interactive else POLKIT_TIMEOUT_S
        try:
            async with asyncio.timeout(limit_s):
                reply = await self._call("CheckAuthorization", "(sa{sv})sa{ss}us", body)
        except TimeoutError:
            await self._cancel(cancel)
            raise UnreachableError(
                f"polkit did not answer the authorization check within {limit_s:.0f} s",
                hint="see `systemctl status polkit`, or run it with sudo, which does not need"
                " polkit",
            ) from None
        return _verdict(reply)

    async def _cancel(self, cancel: str) -> None:
        """Makes polkit close the password dialogue of an abandoned check."""
        try:
            async with asyncio.timeout(1.0):
                await self._call("CancelCheckAuthorization", "s", [cancel])
        except TimeoutError:
            log.warning("polkit did not answer the cancellation either")

    async def _call(self, member: str, signature: str, body: list[object]) -> Message | None:
        return await self._bus.call(
            Message(
                destination=_POLKIT,
                path="/org/freedesktop/PolicyKit1/Authority",
                interface=f"{_POLKIT}.Authority",
                member=member,
                signature=signature,
                body=body,
            )
        )


def _verdict(reply: Message | None) -> Verdict:
    if reply is None or reply.message_type is MessageType.ERROR:
        name = "the bus is gone" if reply is None else reply.error_name
        if name in _ABSENT:
            return Verdict.ABSENT
        log.error("polkit sent an unexpected answer: %s", name)
        return Verdict.DENIED
    if reply.signature != "(bba{ss})":
        log.error("polkit sent an unexpected answer: %s", reply.signature)
        return Verdict.DENIED
    allowed, challenge, details = reply.body[0]
    if allowed:
        return Verdict.ALLOWED
    if _DISMISSED in details:
        return Verdict.DISMISSED
    return Verdict.NEEDS_PASSWORD if challenge else Verdict.DENIED


class Authorizer:
    """Identifies callers and checks their rights.

    `trusted` users may do everything without polkit, so that they can repair a host where polkit is
    broken.
    """

    def __init__(
        self, bus: MessageBus, authority: Authority, trusted: frozenset[int] = frozenset({0})
    ) -> None:
        self._bus = bus
        self._authority = authority
        self._trusted = trusted
        self._uids: dict[str, int] = {}

    def trusts(self, uid: int) -> bool:
        return uid in self._trusted

    async def authorize(
        self, caller: str, uid: int, action: Action, subjects: list[Details], *, interactive: bool
    ) -> None:
        """Raises DeniedError unless the connection `caller` may act on all of the subjects."""
        for details in subjects:
            verdict = await self._authority.check(caller, action, details, interactive=interactive)
            if verdict is not Verdict.ALLOWED:
                log.warning("%s by uid %d refused", action.id, uid)
                error = _denied(action, verdict, interactive=interactive)
                which = f"{details['name']}: " if len(subjects) > 1 else ""
                raise type(error)(which + error.message, hint=error.hint)

    async def uid(self, caller: str) -> int:
        """Returns the user id of the connection `caller`. The bus never reuses connection names."""
        if (known := self._uids.get(caller)) is not None:
            return known
        try:
            async with asyncio.timeout(BUS_TIMEOUT_S):
                reply = await self._bus.call(
                    Message(
                        destination="org.freedesktop.DBus",
                        path="/org/freedesktop/DBus",
                        interface="org.freedesktop.DBus",
                        member="GetConnectionUnixUser",
                        signature="s",
                        body=[caller],
                    )
                )
        except TimeoutError:
            raise UnreachableError("timed out asking the bus for the caller's user id") from None
        if reply is None or reply.message_type is not MessageType.METHOD_RETURN:
            raise DeniedError("the bus cannot identify the calling user")
        (uid,) = reply.body
        if len(self._uids) >= UIDS_KEPT:
            self._uids.clear()
        self._uids[caller] = int(uid)
        return int(uid)


def clean_detail(value: str) -> str:
    """Makes a name that the caller chose safe for polkit's password dialogue.

    The bus closes the connection for a NUL byte, and a terminal obeys escape sequences.
    """
    shown = "".join(
        char if char.isprintable() else "\N{REPLACEMENT CHARACTER}" for char in value[:DETAIL_MAX]
    )
    return shown + "\N{HORIZONTAL ELLIPSIS}" if len(value) > DETAIL_MAX else shown


def _denied(action: Action, verdict: Verdict, *, interactive: bool) -> DeniedError:
    match verdict:
        case Verdict.ABSENT:
            return DeniedError(
                "only root may do this while polkit is not running",
                hint="run it with sudo, or install polkitd",
            )
        case Verdict.NEEDS_PASSWORD:
            return DeniedCanObtainError(
                f"this needs an administrator's password, but no prompt was possible ({action.id})",
                hint="run it with sudo, on a terminal, or in a session with a polkit"
                " authentication agent",
            )
        case Verdict.DISMISSED:
            return DeniedDismissedError(
                f"this needs an administrator's password, and none was given ({action.id})",
                hint="run it again and enter the password, or run it with sudo",
            )
    if interactive:  # polkit does not distinguish the two reasons
        return DeniedError(
            f"the password was wrong, or polkit does not allow this ({action.id})",
            hint="try the password again, or run it with sudo",
        )
    return DeniedError(f"polkit does not allow this ({action.id})", hint="run it with sudo")
