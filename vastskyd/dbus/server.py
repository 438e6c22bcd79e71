"""Connects vastskyd to the system bus, and answers calls until the connection ends."""

import asyncio
import contextlib
import logging
import os
from collections.abc import Callable

from vastskyd.dbus.authorization import Authority, Authorizer, Polkit
from vastskyd.dbus.backend import Cluster
from vastskyd.dbus.call_limits import CallLimits
from vastskyd.dbus.change_signals import ChangeSignals
from vastskyd.dbus.dispatch import Service
from vastskyd.dbus.errors import ProtocolError, internal_error
from vastskyd.dbus.exported_objects import ExportedObjects
from vastskyd.dbus.interfaces import INTERFACES
from vastskyd.dbus.job_objects import JobTracker
from vastskyd.dbus.message_bus import (
    BusType,
    Message,
    MessageBus,
    MessageFlag,
    MessageType,
    NameFlag,
    RequestNameReply,
    SignatureTree,
    error_reply,
)
from vastskyd.dbus.object_paths import BUS_NAME
from vastskyd.dbus.object_sync import ObjectSync
from vastskyd.model.errors import ConflictError, UnreachableError, VastskyError
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

ANSWER_TIMEOUT_S = 120.0  # a backstop: each request has its own, shorter timeout
_EXTRA_S = {m.name: m.extra_s for each in INTERFACES for m in each.methods if m.extra_s}
BUS_TIMEOUT_S = 10.0
DBUS = "org.freedesktop.DBus"
WAITS = ("Wait", "GetRevision")
_DISCONNECTED = f"type='signal',sender='{DBUS}',member='NameOwnerChanged',arg2=''"
MAX_SIGNATURES = 1000
SYNC_RETRY_S = 5.0


class DbusServer:
    """Owns the bus name and answers calls to it. Created by `serve`."""

    def __init__(
        self, bus: MessageBus, cluster: Cluster, authority: Authority, trusted: frozenset[int]
    ) -> None:
        self._bus = bus
        exported = ExportedObjects(self._emit)
        self._jobs = JobTracker(cluster, exported, self._update_objects)
        self._sync = ObjectSync(cluster, exported, self._jobs)
        self._authorizer = Authorizer(bus, authority, trusted)
        self._changes = ChangeSignals(cluster, exported.send_changed)
        self._service = Service(cluster, exported, self._jobs, self._changes, self._authorizer)
        self._syncing: asyncio.Task[None] | None = None
        self._calls: set[asyncio.Task[None]] = set()
        self._waits: dict[str, set[asyncio.Task[None]]] = {}  # calls of WAITS by connection
        self._limits = CallLimits()
        bus.add_message_handler(self._on_message)

    def start(self) -> None:
        self._sync.update()
        self._syncing = asyncio.create_task(self._keep_syncing(), name="object sync")

    def _update_objects(self) -> None:
        try:
            self._sync.update()
        except Exception as raised:  # noqa: BLE001  # a job's end must be reported nevertheless
            as_vastsky_error("the D-Bus objects cannot be updated", raised)

    async def close(self) -> None:
        """Cancels running calls, releases the name and disconnects.

        The bus sends an error to the callers of cancelled calls.
        """
        await cancel_all(*self._calls, self._syncing)
        await self._jobs.close()
        await self._changes.close()
        if self._bus.connected:
            with contextlib.suppress(Exception):
                await asyncio.wait_for(self._bus.release_name(BUS_NAME), BUS_TIMEOUT_S)
            self._bus.disconnect()  # type: ignore[no-untyped-call]
        await self.wait_closed()

    async def wait_closed(self) -> None:
        """Waits until the connection is closed, by `close` or by the bus."""
        with contextlib.suppress(Exception):
            await self._bus.wait_for_disconnect()  # type: ignore[no-untyped-call]

    def _on_message(self, message: Message) -> bool | None:
        """Starts a task for a call. Returns True so that dbus-next does not answer it itself."""
        if message.message_type is MessageType.SIGNAL:
            self._on_signal(message)
        if message.message_type is not MessageType.METHOD_CALL:
            return None
        if len(SignatureTree._cache) > MAX_SIGNATURES:
            SignatureTree._cache.clear()  # callers can fill it with new signatures
        sender = message.sender or ""
        try:
            self._limits.begin(sender)
        except ProtocolError as error:
            self._send(message, error_reply(message, error))
            return True
        task = asyncio.get_running_loop().create_task(self._answer(message, sender))
        self._calls.add(task)
        task.add_done_callback(self._calls.discard)
        if message.member in WAITS:
            self._waits.setdefault(sender, set()).add(task)
            task.add_done_callback(lambda ended: self._forget_wait(sender, ended))
        return True

    def _forget_wait(self, sender: str, ended: asyncio.Task[None]) -> None:
        self._waits[sender].discard(ended)
        if not self._waits[sender]:
            del self._waits[sender]

    def _on_signal(self, signal: Message) -> None:
        """Cancels the subscription and the waiting calls of a caller that has disconnected.

        Other calls run to completion, so that a join, for example, is not left half done.
        """
        if signal.sender == DBUS and signal.member == "NameOwnerChanged":
            for task in self._waits.get(signal.body[0], ()):
                task.cancel()
            self._changes.unsubscribe(signal.body[0])

    async def _answer(self, call: Message, sender: str) -> None:
        try:
            async with asyncio.timeout(ANSWER_TIMEOUT_S + _EXTRA_S.get(call.member, 0.0)):
                reply = await self._reply(call, sender)
            self._send(call, reply)
        except TimeoutError:
            self._send(call, error_reply(call, UnreachableError("the request timed out")))
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            as_vastsky_error(f"{call.member} by {call.sender}", raised)
            self._send(call, error_reply(call, internal_error()))
        finally:
            self._limits.end(sender)

    async def _reply(self, call: Message, sender: str) -> Message:
        try:
            uid = await self._authorizer.uid(sender)
            with self._limits.user_call(sender, uid, is_root=self._authorizer.trusts(uid)):
                return await self._service.reply(call)
        except (VastskyError, ProtocolError) as error:
            return error_reply(call, error)

    def _send(self, call: Message, reply: Message) -> None:
        if call.flags & MessageFlag.NO_REPLY_EXPECTED or not self._bus.connected:
            return
        try:
            sent = self._bus.send(reply)
        except Exception:  # for example if the answer does not match its signature
            log.exception("the answer to %s cannot be sent", call.member)
            sent = self._bus.send(error_reply(call, internal_error()))
        sent.add_done_callback(lambda done: done.exception())  # marks errors as handled

    def _emit(self, signal: Message) -> None:
        if not self._bus.connected:
            return
        try:
            sent = self._bus.send(signal)
        except Exception:  # for example if the values do not match the signature
            log.exception("the signal %s of %s cannot be sent", signal.member, signal.path)
        else:
            sent.add_done_callback(lambda done: done.exception())

    async def _keep_syncing(self) -> None:
        """Restarts the synchronisation of objects after errors, which must not stop the service."""
        while True:
            try:
                await self._sync.run()
            except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
                as_vastsky_error("the D-Bus objects cannot be updated", raised)
            await asyncio.sleep(SYNC_RETRY_S)


def _add_match(rule: str) -> Message:
    return Message(
        destination=DBUS,
        path="/org/freedesktop/DBus",
        interface=DBUS,
        member="AddMatch",
        signature="s",
        body=[rule],
    )


async def serve(
    cluster: Cluster,
    bus_address: str | None = None,
    trusted: frozenset[int] | None = None,
) -> DbusServer:
    """Connects to the bus and starts to answer calls to BUS_NAME.

    `bus_address` defaults to the system bus, `trusted` (the users who need no polkit) to root and
    the user that runs vastskyd. Raises ConflictError if another process owns the name, and
    UnreachableError if the bus cannot be reached or refuses the name.
    """
    try:
        bus = MessageBus(bus_address or "", BusType.SYSTEM)
    except Exception as error:
        raise UnreachableError(f"cannot connect to the system bus: {error}") from error
    try:
        await asyncio.wait_for(bus.connect(), BUS_TIMEOUT_S)
    except Exception as error:
        bus.abandon()
        raise UnreachableError(
            f"cannot connect to the system bus: {str(error) or 'timed out'}"
        ) from error
    users = frozenset({0, os.geteuid()}) if trusted is None else trusted
    server = DbusServer(bus, cluster, Polkit(bus), users)
    try:
        server.start()
    except BaseException:
        await server.close()
        raise
    try:
        await asyncio.wait_for(bus.call(_add_match(_DISCONNECTED)), BUS_TIMEOUT_S)
        taken = await asyncio.wait_for(
            bus.request_name(BUS_NAME, NameFlag.DO_NOT_QUEUE), BUS_TIMEOUT_S
        )
    except Exception as error:
        await server.close()
        raise UnreachableError(f"the system bus refuses {BUS_NAME}: {error}") from error
    if taken is not RequestNameReply.PRIMARY_OWNER:
        await server.close()
        raise ConflictError(
            f"{BUS_NAME} is already owned on the bus",
            hint=f"`busctl status {BUS_NAME}` shows the owner",
        )
    return server


async def keep_serving(
    cluster: Cluster,
    bus_address: str | None = None,
    retry_s: float = 5.0,
    tried: Callable[[], object] = lambda: None,
) -> None:
    """Serves until cancelled, and reconnects whenever the bus closes the connection.

    Calls `tried` after each attempt to connect.
    """
    failed = ""
    while True:
        try:
            server = await serve(cluster, bus_address)
            failed = ""
            tried()
            try:
                await server.wait_closed()
            finally:
                await server.close()
            log.warning("the system bus closed the connection")
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            error = as_vastsky_error("D-Bus", raised)
            if error.message != failed:  # logged once, not every few seconds
                log.error("D-Bus is unavailable: %s", error.message)
            failed = error.message
            tried()
        await asyncio.sleep(retry_s)
