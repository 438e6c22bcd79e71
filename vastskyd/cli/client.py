"""Sends requests to this host's vastskyd over D-Bus, and returns typed answers.

Commands import this module lazily through `connect`, so that --help does not load it.
"""

import operator
import sys
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from functools import partial

import msgspec

from vastskyd.config.system_paths import start_hint
from vastskyd.dbus.blocking_connection import BlockingConnection, Call, Reply
from vastskyd.dbus.errors import error_in
from vastskyd.dbus.interfaces import OF_KIND, method_for
from vastskyd.dbus.object_paths import BUS_NAME, NO_OBJECT, ROOT, ObjectRef
from vastskyd.dbus.variants import client_variant
from vastskyd.model.api import requests, views
from vastskyd.model.api.paging import joined
from vastskyd.model.errors import (
    BusyError,
    DeniedError,
    FailedError,
    InvalidError,
    UnreachableError,
    VastskyError,
)
from vastskyd.model.ids import JobId
from vastskyd.model.record import Record

CALL_TIMEOUT_S = 130.0  # longer than vastskyd's own time limits
ALIVE_TIMEOUT_S = 30.0  # longer than dbus-daemon waits for a service to start: 25 s
_PEER = "org.freedesktop.DBus.Peer"
_DBUS_ERROR = "org.freedesktop.DBus.Error."
# Errors of the bus or systemd when vastskyd could not be started.
_NOT_STARTED = (f"{_DBUS_ERROR}Spawn.", "org.freedesktop.systemd1.")


class _StillStartingError(UnreachableError):
    """The bus timed out waiting for vastskyd, but systemd is still starting it."""


class Client:
    """A connection to vastskyd, opened on the first request and reopened if it is lost.

    `ask_password` allows a polkit password prompt on the terminal. `may_start` allows D-Bus to
    activate vastskyd if it is stopped. `observe` receives each request with its result.
    `mediate` receives a function that sends a request, and each request. It returns the answer.
    """

    def __init__(
        self,
        bus_address: str = "",
        timeout_s: float = CALL_TIMEOUT_S,
        *,
        ask_password: bool = False,
        may_start: bool = True,
        observe: Callable[["Client", Record, Record | VastskyError], None] = lambda *_: None,
        mediate: Callable[[Callable[[Record], Record], Record], Record] = operator.call,
    ) -> None:
        self._mediate = mediate
        self._observe = observe
        self._address = bus_address
        self._timeout_s = timeout_s
        self._ask_password = ask_password and sys.stdin is not None and sys.stdin.isatty()
        self._may_start = may_start
        self._bus: BlockingConnection | None = None

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        if self._bus is not None:
            self._bus.close()

    def ask[A: Record](self, request: Record, answer: type[A], *, quietly: bool = False) -> A:
        """Returns the answer to a request from methods.ADMIN_REQUESTS or methods.LOCAL_REQUESTS.
        Raises the error that vastskyd returns, and UnreachableError if it does not answer.
        `quietly`: raise DeniedError instead of asking for a password."""
        _, method = method_for(type(request))
        ask_password = self._ask_password and not quietly
        with _password_agent() if ask_password and method.action is not None else nullcontext():
            try:
                found = self._mediate(partial(self._ask, interactive=ask_password), request)
            except VastskyError as error:
                self._observe(self, request, error)
                raise
        self._observe(self, request, found)
        if not isinstance(found, answer):
            raise TypeError(f"{type(request).__name__} is answered by {type(found).__name__}")
        return found

    def _ask(self, request: Record, interactive: bool) -> Record:
        timeout_s = self._timeout_s + getattr(request, "wait_s", 0.0)
        timeout_s += method_for(type(request))[1].extra_s
        deadline_s = time.monotonic() + timeout_s
        try:
            bus = self._connected(deadline_s)
            call = partial(_call, bus, auto_start=self._may_start, interactive=interactive)
            answer = call(deadline_s, request)
            while isinstance(request, requests.Paged) and (more := getattr(answer, "next", "")):
                request = msgspec.structs.replace(request, after=more)
                if isinstance(request, requests.ListChanges):  # takes longer for larger volumes
                    deadline_s = time.monotonic() + timeout_s
                answer = joined(answer, call(deadline_s, request))
            return answer
        except TimeoutError:
            raise UnreachableError(
                f"vastskyd did not answer within {timeout_s:.0f} s; the request may have succeeded",
                hint="see `vastskyctl job list` and `journalctl -u vastskyd`",
            ) from None

    def _connected(self, deadline_s: float) -> BlockingConnection:
        if self._bus is None or self._bus.closed:
            try:
                self._bus = BlockingConnection(self._address, _alive_by(deadline_s))
            except Exception as error:
                raise UnreachableError(
                    f"the system bus cannot be reached: {error or 'it does not answer'}",
                    hint=start_hint("see `systemctl status dbus`"),
                ) from error
            self._ping(self._bus, deadline_s)
        return self._bus

    def _ping(self, bus: BlockingConnection, deadline_s: float) -> None:
        """Raises UnreachableError early if vastskyd hangs: a request may take CALL_TIMEOUT_S."""
        ping = Call(BUS_NAME, ROOT, _PEER, "Ping", auto_start=self._may_start)
        why_not = UnreachableError(
            "vastskyd is running but does not answer",
            hint="see `systemctl status vastskyd` and `journalctl -u vastskyd`",
        )
        while True:
            try:
                _reply(bus, ping, _alive_by(deadline_s))
            except TimeoutError:
                raise why_not from None
            except _StillStartingError as error:
                why_not = error
                continue
            except BusyError:
                pass  # a refusal also shows that it is alive
            return


def _alive_by(deadline_s: float) -> float:
    """Returns the deadline for the reply to a ping sent now."""
    return min(deadline_s, time.monotonic() + ALIVE_TIMEOUT_S)


def _password_agent() -> AbstractContextManager[None]:
    from vastskyd.cli.polkit_agent import password_agent  # noqa: PLC0415 - slow to load

    return password_agent()


def _call(
    bus: BlockingConnection,
    deadline_s: float,
    request: Record,
    *,
    auto_start: bool = True,
    interactive: bool = False,
) -> Record:
    """Sends one call. Returns the answer (one page of a list), the started job, or Done for a dry
    run."""
    interface, method = method_for(type(request))
    path = ROOT
    for kind, known in OF_KIND.items():
        if known is interface:
            name = method.name_of(request)
            if not name:
                raise InvalidError(f"the name of the {kind.removesuffix('s')} is empty")
            path = ObjectRef(kind, name).path
    call = Call(
        destination=BUS_NAME,
        path=path,
        interface=interface.name,
        member=method.name,
        signature=method.in_signature,
        body=tuple(method.call_body(request, client_variant)),
        auto_start=auto_start,
        interactive=interactive,
    )
    reply = _reply(bus, call, deadline_s)
    effects = {name: getattr(reply, name) for name in requests.Done.__struct_fields__}
    if not method.outputs or (reply.body == [NO_OBJECT] and getattr(request, "dry_run", False)):
        return requests.Done(**effects)
    if not method.starts_job:
        return method.read_answer(reply.body)
    started = ObjectRef.parse(reply.body[0])
    if started is None:
        raise FailedError(f"{method.name} returned {reply.body[0]}, which is not a job")
    show = requests.ShowJob(job=JobId(started.name))
    found = _call(bus, deadline_s, show)
    if not isinstance(found, views.JobList):
        raise TypeError(f"ShowJob is answered by {type(found).__name__}")
    return requests.JobStarted(job=found.jobs[0], **effects)


def _reply(bus: BlockingConnection, call: Call, deadline_s: float) -> Reply:
    try:
        reply = bus.call(call, deadline_s)
    except TimeoutError:
        raise
    except (OSError, EOFError) as error:
        raise UnreachableError(f"the connection to the system bus broke: {error}") from None
    if not reply.error_name:
        return reply
    text = reply.body[0] if reply.body and isinstance(reply.body[0], str) else ""
    raise error_in(reply.error_name, text) or _bus_error(reply.error_name, text, call.member)


def _not_running() -> UnreachableError:
    return UnreachableError("vastskyd is not running on this host", hint=start_hint())


def _bus_error(name: str, text: str, member: str) -> Exception:
    if name.startswith(_NOT_STARTED):
        return _not_running()
    match name.removeprefix(_DBUS_ERROR):
        case "ServiceUnknown" | "NameHasNoOwner":
            return _not_running()
        case "TimedOut":
            return _StillStartingError(
                "vastskyd is still starting",
                hint="see `systemctl status vastskyd` and `journalctl -u vastskyd`",
            )
        case "AccessDenied":
            return DeniedError(
                "this command requires root", hint="run it as root: sudo vastskyctl ..."
            )
        case "LimitsExceeded":
            return BusyError(
                text, hint="try again, or run it as root: some calls are reserved for root"
            )
        case "NoReply" | "Disconnected" | "Timeout":
            return UnreachableError(
                "vastskyd exited before it answered; the request may have succeeded",
                hint="see `vastskyctl job list` and `journalctl -u vastskyd`",
            )
        case "UnknownMethod" | "UnknownInterface" | "UnknownObject" | "InvalidArgs":
            return FailedError(
                f"the running vastskyd does not understand {member}",
                hint="after an upgrade, restart it: `systemctl restart vastskyd`",
            )
    return FailedError(f"{name}: {text}")
