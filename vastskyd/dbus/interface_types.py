"""Defines the types that map D-Bus methods to requests, and properties to record members.

A method's arguments are the request's members without a default, in their order. The other members
are options in an a{sv}, which every method takes as its last argument, so that options can be added
later. Members that identify the object are taken from its path. `asked_by` cannot be passed,
because vastskyd itself sets it.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import chain
from typing import Any

import msgspec

from vastskyd.dbus.object_paths import BUS_NAME, NO_OBJECT, ref_of
from vastskyd.dbus.polkit_actions import Action
from vastskyd.dbus.variants import (
    OBJECT,
    Wrap,
    empty_value,
    entries,
    member_to_dbus,
    members,
    record_in,
    record_out,
    signature,
    unwrap,
    value_to_dbus,
    variant,
)
from vastskyd.model.api import requests
from vastskyd.model.api.methods import ADMIN_REQUESTS, LOCAL_REQUESTS
from vastskyd.model.errors import FailedError, InvalidError, NotFoundError, VastskyError
from vastskyd.model.record import Record

ANSWERS = ADMIN_REQUESTS | LOCAL_REQUESTS
SILENT = "auth.no_user_interaction"
TAG = "tag"
CALL_OPTIONS = {SILENT: "b", TAG: "s"}
"""The options of all methods, with their signatures. They are not part of the request."""
_TAG_LENGTH_MAX = 128
_NEVER_PASSED = ("asked_by",)

Typed = tuple[str, str]  # an argument's name and signature


class ParsedCall(msgspec.Struct, frozen=True):
    request: Record
    silent: bool  # polkit must not prompt for a password
    tag: str


@dataclass(frozen=True)
class Method:
    name: str
    request: type[Record]
    action: Action | None = None  # the required polkit action; None: all users may call
    destroys: tuple[str, ...] = ()  # options that require Action.DESTROY_DATA
    target: tuple[str, ...] = ()  # members that the object's name contains, separated by colons
    arguments: tuple[str, ...] | None = None  # None: as described above
    options: tuple[str, ...] | None = None  # None: as described above
    returns_one: bool = False  # returns the only record of the answer's list
    returns_path: bool = False  # returns the path of the only record of the answer's list
    raises: tuple[type[VastskyError], ...] = ()  # besides the errors that all methods may raise
    needs_root: bool = False  # polkit cannot grant it, because the caller would gain root's rights
    extra_s: float = 0.0  # how much longer than other methods it may take
    own_description: str = ""  # only if the request's docstring describes another method

    @property
    def description(self) -> str:
        return self.own_description or " ".join((self.request.__doc__ or "").split())

    @property
    def is_restricted(self) -> bool:
        return self.needs_root or self.action is not None

    @cached_property
    def argument_names(self) -> tuple[str, ...]:
        if self.arguments is not None:
            return self.arguments
        known = members(self.request).items()
        return tuple(name for name, each in known if each.required and name not in self.target)

    @cached_property
    def option_names(self) -> tuple[str, ...]:
        """The options that are members of the request."""
        if self.options is not None:
            return self.options
        elsewhere = (*self.argument_names, *self.target, *_NEVER_PASSED)
        secret = (requests.CreateToken, requests.ServeVolume, requests.PasswordRequest)
        if issubclass(self.request, secret):
            # A retry would require the manager to store a secret, or a digest of it.
            elsewhere = (*elsewhere, "idempotency_key")
        return tuple(name for name in members(self.request) if name not in elsewhere)

    @cached_property
    def carries_all(self) -> bool:
        """Whether callers can pass all members of the request, except for the idempotency key."""
        passed = {*self.argument_names, *self.option_names, *self.target, *_NEVER_PASSED}
        return passed >= set(members(self.request)) - {"idempotency_key"}

    def _typed(self, names: tuple[str, ...]) -> tuple[Typed, ...]:
        known = members(self.request)
        return tuple((name, signature(known[name].type, name)) for name in names)

    @cached_property
    def inputs(self) -> tuple[Typed, ...]:
        return (*self._typed(self.argument_names), ("options", "a{sv}"))

    @cached_property
    def known_options(self) -> tuple[Typed, ...]:
        return (*self._typed(self.option_names), *CALL_OPTIONS.items())

    @cached_property
    def answer(self) -> type[Record]:
        return ANSWERS[self.request]

    @cached_property
    def implied(self) -> dict[str, int]:
        """The values of omitted options that differ from the request's defaults, which are part of
        the protocol between hosts. No `copies` means the cluster's default."""
        has_number = "copies" in self.option_names and members(self.request)["copies"].default
        return {"copies": 0} if has_number else {}

    @property
    def starts_job(self) -> bool:
        return self.answer is requests.JobStarted

    @cached_property
    def outputs(self) -> tuple[Typed, ...]:
        known = members(self.answer)
        if self.answer is requests.Done:
            return ()
        first, *others = known
        if self.starts_job or self.returns_path:
            return (("job" if self.starts_job else "object", "o"),)
        if self.returns_one:
            return ((first.removesuffix("s"), "a{sv}"),)
        if others and others != ["next"]:
            return (("answer", "a{sv}"),)
        return tuple((name, signature(known[name].type, name)) for name in known)

    @cached_property
    def in_signature(self) -> str:
        return "".join(kind for _, kind in self.inputs)

    @cached_property
    def out_signature(self) -> str:
        return "".join(kind for _, kind in self.outputs)

    # --- in the service ---

    def parse(self, body: list[Any], name: str = "") -> ParsedCall:
        """Converts the arguments of a call to the object with this name into a request."""
        *values, options = body
        for option in options:
            if option not in (*self.option_names, *CALL_OPTIONS):
                known = ", ".join((*self.option_names, *CALL_OPTIONS))
                raise InvalidError(
                    f"{self.name} has no option {option!r}", hint=f"valid options: {known}"
                )
        options = dict(options)
        if "idempotency_key" in options and unwrap(options["idempotency_key"]) == "":
            raise InvalidError(
                f"{self.name}: idempotency_key is empty", hint="omit it, or pass a non-empty key"
            )
        silent = unwrap(options.pop(SILENT, False))
        if not isinstance(silent, bool):
            raise InvalidError(f"{self.name}: {SILENT} must be a boolean", hint="use type b")
        tag = unwrap(options.pop(TAG, ""))
        if not isinstance(tag, str) or len(tag) > _TAG_LENGTH_MAX:
            message = f"{self.name}: {TAG} must be a string of at most {_TAG_LENGTH_MAX} characters"
            raise InvalidError(message, hint="use type s")
        given = dict(zip(self.argument_names, values, strict=True)) | options | self._named(name)
        given = self.implied | given
        try:
            return ParsedCall(record_in(self.request, given, strict=True), silent, tag)
        except InvalidError as error:
            raise InvalidError(f"{self.name}: {error.message}", hint=error.hint) from None

    def _named(self, name: str) -> dict[str, str]:
        """Splits the object's name into the members of `target`."""
        if not self.target:
            return {}
        parts = name.split(":", len(self.target) - 1)
        if len(parts) < len(self.target):
            wanted = ":".join(self.target).upper()
            raise InvalidError(f"{self.name} needs an object named {wanted}, not {name!r}")
        return dict(zip(self.target, parts, strict=True))

    @property
    def destroying_actions(self) -> tuple[Action, ...]:
        """The actions for `destroys`. The right to destroy a volume gives no access to it."""
        if self.action is Action.ATTACH_VOLUME or self.action is Action.CHANGE_VOLUME:
            return Action.DESTROY_DATA, self.action
        return (Action.DESTROY_DATA,)

    def actions_for(self, request: Record) -> tuple[Action, ...]:
        if any(getattr(request, option) for option in self.destroys):
            return self.destroying_actions
        if isinstance(request, requests.SetCluster) and request.trusted is not None:
            return Action.MANAGE_CLUSTER, Action.CHANGE_CLUSTER
        if isinstance(request, requests.CreateVolume) and request.follow:
            # A follower can keep its main volume from starting, moving and being deleted.
            return Action.CREATE_VOLUME, Action.CHANGE_VOLUME
        return () if self.action is None else (self.action,)

    def answer_body(self, answer: Record) -> list[Any]:
        """Returns the output arguments for `encode_reply`."""
        if not isinstance(answer, self.answer):
            raise TypeError(f"{self.name} is answered by {type(answer).__name__}")
        if not self.outputs:
            return []
        if self.starts_job:
            return [_path(getattr(answer, "job", None))]
        known = members(self.answer)
        if self.returns_one or self.returns_path:
            found = getattr(answer, next(iter(known)))
            if len(found) != 1:
                raise NotFoundError(f"there is no such {self.outputs[0][0]}")
            return [_path(found[0]) if self.returns_path else _with_path(found[0])]
        if self.out_signature == "a{sv}":
            return [answer]
        return [_with_path(getattr(answer, name)) for name, _ in self.outputs]

    # --- in the client ---

    def name_of(self, request: Record) -> str:
        """Returns the name of the object to which the request has to be sent."""
        return ":".join(getattr(request, member) for member in self.target)

    def call_body(self, request: Record, wrap: Wrap) -> list[Any]:
        written = record_out(request, wrap)
        options = {}
        for name in self.option_names:
            member = members(self.request)[name]
            is_default = (
                name not in self.implied and getattr(request, member.name) == member.default
            )
            if name in written and not is_default:
                options[name] = written[name]
        return [*(member_to_dbus(request, name, wrap) for name in self.argument_names), options]

    def read_answer(self, body: list[Any]) -> Record:
        """Converts output arguments to the answer. Does not work for methods that return a path."""
        known = members(self.answer)
        if not self.outputs:
            values = {}
        elif self.returns_one:
            values = {next(iter(known)): list(body)}
        elif self.out_signature == "a{sv}":
            (values,) = body
        else:
            values = dict(zip(known, body, strict=False))
        try:
            return record_in(self.answer, values)
        except InvalidError as error:
            raise FailedError(
                f"the answer to {self.name} cannot be parsed: {error.message}",
                hint="if vastskyd was upgraded, restart it: `systemctl restart vastskyd`",
            ) from None


def on_object(target: str, *methods: Method) -> tuple[Method, ...]:
    """Returns the methods for an object whose name is their requests' member `target`."""
    return tuple(replace(each, target=each.target or (target,)) for each in methods)


def _path(record: Record | None) -> str:
    """Returns the path of the record's object. The job of a dry run has no id and no path."""
    ref = None if record is None else ref_of(record)
    return ref.path if ref is not None and ref.name else NO_OBJECT


def _with_path(value: Any) -> Any:
    """Adds its path to each record that describes an object."""
    if isinstance(value, tuple):
        return [_with_path(item) for item in value]
    ref = ref_of(value) if isinstance(value, Record) else None
    return value if ref is None else chain(entries(value), [(OBJECT, "o", ref.path)])


class Property(msgspec.Struct, frozen=True):
    name: str
    member: str  # the D-Bus name of the record's member that it shows
    description: str = ""  # empty: the member's description
    changes: bool = True
    signature: str = ""  # required with `read`, else the member's signature
    read: Callable[[Any], Any] | None = None  # computes the value from the record


class Signal(msgspec.Struct, frozen=True):
    name: str
    description: str
    arguments: tuple[Typed, ...]


class Interface(msgspec.Struct, frozen=True):
    short: str  # the last part of the name
    description: str
    record: type[Record]  # describes the object; the properties show its members
    methods: tuple[Method, ...]
    properties: tuple[Property, ...]
    signals: tuple[Signal, ...] = ()

    @property
    def name(self) -> str:
        return f"{BUS_NAME}.{self.short}"

    def method(self, name: str) -> Method | None:
        return next((method for method in self.methods if method.name == name), None)

    def signature_of(self, prop: Property) -> str:
        return prop.signature or signature(members(self.record)[prop.member].type, prop.member)

    def values(self, record: Record) -> dict[str, Any]:
        answer = {}
        for prop in self.properties:
            kind = self.signature_of(prop)
            value = (
                value_to_dbus(prop.read(record))
                if prop.read
                else member_to_dbus(record, prop.member)
            )
            answer[prop.name] = variant(kind, empty_value(kind) if value is None else value)
        return answer
