"""Answers D-Bus calls: parses each call, checks the caller's rights and forwards the request.

The dispatcher of dbus-next is not used, because it does not expose the caller, sends tracebacks to
callers and refuses calls without an interface name.
"""

import asyncio
import logging
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec

from vastskyd.dbus.authorization import Authorizer
from vastskyd.dbus.backend import Cluster
from vastskyd.dbus.change_signals import ChangeSignals
from vastskyd.dbus.errors import ProtocolError, internal_error
from vastskyd.dbus.exported_objects import ExportedObjects
from vastskyd.dbus.interface_types import Interface, Method
from vastskyd.dbus.interfaces import MANAGER, OF_KIND, show_request
from vastskyd.dbus.introspection import object_xml, parent_xml, root_xml
from vastskyd.dbus.job_objects import JobTracker
from vastskyd.dbus.message_bus import Message, MessageFlag, Variant, error_reply
from vastskyd.dbus.object_paths import ROOT, Kind, ObjectRef, display_name, ref_of
from vastskyd.dbus.replies import encode_reply
from vastskyd.dbus.subjects import describe, resolve_arguments
from vastskyd.dbus.variants import members
from vastskyd.model.api import requests, views
from vastskyd.model.errors import DeniedError, FailedError, UnreachableError, VastskyError
from vastskyd.model.record import Record

log = logging.getLogger(__name__)

_PROPERTIES = "org.freedesktop.DBus.Properties"
_INTROSPECTABLE = "org.freedesktop.DBus.Introspectable"
_OBJECT_MANAGER = "org.freedesktop.DBus.ObjectManager"
_PEER = "org.freedesktop.DBus.Peer"
# Clients update these answers from signals, which therefore must not overtake them.
_BEFORE_SIGNALS = ("GetManagedObjects", "GetAll", "Get")

Reply = tuple[str, list[Any]]  # signature and body


@dataclass(eq=False)
class Service:
    """Turns each call into its reply. The caller of `reply` receives and sends the messages."""

    cluster: Cluster
    exported: ExportedObjects
    jobs: JobTracker
    changes: ChangeSignals
    authorizer: Authorizer
    _turn: asyncio.Lock = field(default_factory=asyncio.Lock, init=False)

    async def reply(self, call: Message) -> Message:
        """Returns the answer or error. Raises nothing, and hides the details of internal errors."""
        try:
            kind, body = await self._route(call)
            turn = None if call.member in _BEFORE_SIGNALS else self._turn
            return await encode_reply(call, kind, body, turn)
        except (VastskyError, ProtocolError) as error:
            return error_reply(call, error)
        except TimeoutError:
            return error_reply(call, UnreachableError("the request timed out"))
        except Exception:
            log.exception("%s by %s failed unexpectedly", call.member, call.sender)
            return error_reply(call, internal_error())

    async def _route(self, call: Message) -> Reply:
        """Finds the called member. Without an interface name, it may be of any interface."""
        ref = ObjectRef.parse(call.path)
        ours = OF_KIND[ref.kind] if ref is not None else MANAGER
        interface = call.interface or _interface_of(ours, call.member)
        if interface == _PEER:
            return _answer_peer(call)
        if interface == _INTROSPECTABLE and call.member == "Introspect":
            _check_signature(call, "")
            return "s", [await self._introspect(call.path, ref)]
        if ref is None and call.path != ROOT:
            await self._introspect(call.path, None)  # fails unless there are objects below it
        elif interface == _PROPERTIES:
            return await self._answer_properties(ours, ref, call)
        elif interface == _OBJECT_MANAGER and ref is None and call.member == "GetManagedObjects":
            _check_signature(call, "")
            return "a{oa{sa{sv}}}", [self.exported.managed()]
        elif interface == ours.name and (method := ours.method(call.member)) is not None:
            return await self._answer_method(method, ref and self.exported.by_id(ref), call)
        raise ProtocolError("UnknownMethod", f"{call.path} has no method {interface}.{call.member}")

    # --- objects ------------------------------------------------------------------------

    async def _introspect(self, path: str, ref: ObjectRef | None) -> str:
        if path == ROOT:
            return root_xml()
        if ref is None:
            xml = parent_xml(path, self.exported.paths())
            if xml is None:
                raise _no_object(path)
            return xml
        announced = self.exported.get(ref) is not None
        await self._record(ref)  # raises an error if the object does not exist
        return object_xml(ref, announced=announced)

    async def _record(self, ref: ObjectRef) -> Record:
        """Returns the object's record. Asks the manager if this host does not export the object."""
        exported = self.exported.get(self.exported.by_id(ref))
        if exported is not None:
            return exported
        request = show_request(ref)
        if request is None:
            raise _no_object(ref.path)
        answer = await self.cluster.forward(request)
        (found,) = getattr(answer, next(iter(members(type(answer)))))
        if not isinstance(found, OF_KIND[ref.kind].record):
            raise FailedError(f"the manager returned another kind of object for {ref.path}")
        return found

    # --- methods ------------------------------------------------------------------------

    async def _answer_method(self, method: Method, ref: ObjectRef | None, call: Message) -> Reply:
        _check_signature(call, method.in_signature)
        name = "" if ref is None else ref.name
        if ref is not None and ref.kind is Kind.ATTACHMENT and self.exported.get(ref) is None:
            raise _no_object(ref.path)
        parsed = method.parse(call.body, name)
        request = parsed.request
        if method.is_restricted:
            request = await self._authorize(method, ref, call)
        attachment = self.exported.get(ref) if ref and ref.kind is Kind.ATTACHMENT else None
        if isinstance(attachment, views.LocalVolume) and attachment.shared:
            request = msgspec.structs.replace(request, head=self.cluster.local().node)
        answer = await self._submit(request, call.sender or "")
        if isinstance(answer, requests.JobStarted) and answer.job.id:
            self.jobs.track(answer.job, request)
        if parsed.tag:
            self.exported.send_to_caller(call, "Tagged", parsed.tag)
        if not getattr(answer, "changed", True):  # the signatures of replies cannot be extended
            self.exported.send_to_caller(call, "Unchanged")
        for line in getattr(answer, "changed_settings", ()):
            self.exported.send_to_caller(call, "SettingChanged", line)
        for line in getattr(answer, "planned_changes", ()):
            self.exported.send_to_caller(call, "PlannedChange", line)
        for warning in getattr(answer, "warnings", ()):
            self.exported.send_to_caller(call, "Warning", warning)
            if not getattr(request, "dry_run", True):  # a change, whose caller may not listen
                log.info("%s of %s: warning: %s", method.name, call.path, warning)
        for warning in getattr(answer, "important_warnings", ()):
            self.exported.send_to_caller(call, "ImportantWarning", warning)
        return method.out_signature, method.answer_body(answer)

    async def _authorize(self, method: Method, ref: ObjectRef | None, call: Message) -> Record:
        """Returns the call's request if the caller may send it.

        The request then has ids instead of names, because another object could get a name while
        polkit asks for a password.
        """
        parsed = method.parse(call.body, "" if ref is None else ref.name)
        request, uid = parsed.request, await self.authorizer.uid(caller := call.sender or "")
        if method.needs_root and not self.authorizer.trusts(uid):
            log.warning("%s by uid %d refused", method.name, uid)
            raise DeniedError(f"only root may call {method.name}", hint="run it with sudo")
        if not self.authorizer.trusts(uid):
            own = []
            if ref is not None:
                object_id, name = await self._resolve(method, ref)
                parsed = method.parse(call.body, object_id)
                own.append(describe(object_id, name))
            request, others = await resolve_arguments(self.cluster, method, parsed.request)
            subjects = [each | {"method": method.name} for each in [*own, *others] or [{}]]
            may_ask = bool(call.flags & MessageFlag.ALLOW_INTERACTIVE_AUTHORIZATION)
            for action in method.actions_for(request):
                await self.authorizer.authorize(
                    caller, uid, action, subjects, interactive=may_ask and not parsed.silent
                )
        log.info("%s of %s by uid %d", method.name, call.path, uid)
        if isinstance(request, requests.ChangeRequest):
            return msgspec.structs.replace(request, asked_by=self._user(uid))
        return request

    async def _resolve(self, method: Method, ref: ObjectRef) -> tuple[str, str]:
        """Returns the object's id and name. A disk that is not enrolled has only a name."""
        if len(method.target) > 1:
            return ref.name, ref.name
        record = await self._record(ref)
        there = ref_of(record) or ref
        return there.name, display_name(record) or there.name

    def _user(self, uid: int) -> str:
        name = f"uid {uid}" if uid else "root"
        return f"{name} on {self.cluster.local().node}"

    async def _submit(self, request: Record, caller: str) -> Record:
        match request:
            case requests.Subscribe():
                self.changes.subscribe(caller)
                return requests.Done()
            case requests.Unsubscribe():
                self.changes.unsubscribe(caller)
                return requests.Done()
            case requests.ShowLocal():
                return self.cluster.local()
            case requests.ListChanges():
                return await self.cluster.list_changes(request)
            case requests.LoadKey():
                return await self.cluster.load_key(request)
            case requests.TakeOver():
                return await self.cluster.take_over(request)
            case requests.FenceNode():
                return await self.cluster.fence_node(request)
            case requests.ShowJob():
                return await self.jobs.show(request)
            case requests.InitCluster():
                return await self.cluster.init(request)
            case requests.JoinCluster():
                return await self.cluster.join(request)
        return await self.cluster.forward(request)

    # --- properties ---------------------------------------------------------------------

    async def _answer_properties(
        self, ours: Interface, ref: ObjectRef | None, call: Message
    ) -> Reply:
        """Answers Get, GetAll and Set. An empty interface name means the object's own interface."""
        expected = {"Get": "ss", "GetAll": "s", "Set": "ssv"}.get(call.member)
        if expected is None:
            raise ProtocolError("UnknownMethod", f"{_PROPERTIES} has no method {call.member}")
        _check_signature(call, expected)
        interface = call.body[0]
        if interface not in ("", ours.name, *_standard(ref)):
            raise ProtocolError("UnknownInterface", f"{call.path} has no interface {interface}")
        values: dict[str, Variant] = {}
        if interface in ("", ours.name):
            record = self.cluster.local() if ref is None else await self._record(ref)
            values = ours.values(record)
        if call.member == "GetAll":
            return "a{sv}", [values]
        name = call.body[1]
        if name not in values:
            raise ProtocolError(
                "UnknownProperty", f"{interface or ours.name} has no property {name}"
            )
        if call.member == "Set":
            raise ProtocolError("PropertyReadOnly", f"{name} is read-only")
        return "v", [values[name]]


def _no_object(path: str) -> ProtocolError:
    return ProtocolError("UnknownObject", f"there is no object {path}")


def _standard(ref: ObjectRef | None) -> tuple[str, ...]:
    everywhere = (_PROPERTIES, _INTROSPECTABLE, _PEER)
    return (*everywhere, _OBJECT_MANAGER) if ref is None else everywhere


def _interface_of(ours: Interface, member: str) -> str:
    """Finds the interface of a member that was called without one."""
    if ours.method(member) is not None:
        return ours.name
    if member in ("Get", "GetAll", "Set"):
        return _PROPERTIES
    if member == "GetManagedObjects":
        return _OBJECT_MANAGER
    return _INTROSPECTABLE if member == "Introspect" else _PEER


def _answer_peer(call: Message) -> Reply:
    _check_signature(call, "")
    if call.member == "Ping":
        return "", []
    if call.member == "GetMachineId":
        return "s", [Path("/etc/machine-id").read_text(encoding="ascii").strip()]
    raise ProtocolError("UnknownMethod", f"{_PEER} has no method {call.member}")


def _check_signature(call: Message, expected: str) -> None:
    if call.signature != expected:
        raise ProtocolError(
            "InvalidArgs",
            f"{call.member} takes arguments of type {expected!r}, not {call.signature!r}",
        )
