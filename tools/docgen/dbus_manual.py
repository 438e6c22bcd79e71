"""Generates the manual page org.vastsky.Vastsky1(5) from the D-Bus interface definitions."""

from collections.abc import Iterator

from tools.docgen.dbus_docs import RESULTS, argument_text, method_rules, property_text
from tools.docgen.dbus_manual_text import (
    ACTIONS,
    COMMON_OPTIONS,
    DESCRIPTION,
    ERRORS,
    EXAMPLES,
    FILES,
    JOBS,
    OBJECTS,
    ROOT_OBJECT,
    SEE_ALSO,
    VALUES,
    VERSIONING,
)
from tools.docgen.dbus_xml import WITHOUT_SIGNALS
from tools.docgen.markdown import escaped, item, paragraph
from tools.docgen.record_docs import all_records, answer_records, docs_of, member_lines, type_text
from vastskyd.dbus.errors import ERROR_PREFIX
from vastskyd.dbus.interface_types import CALL_OPTIONS, Interface, Method, Property
from vastskyd.dbus.interfaces import INTERFACES, OF_KIND
from vastskyd.dbus.object_paths import BUS_NAME, ROOT
from vastskyd.dbus.polkit_actions import Action
from vastskyd.dbus.variants import members
from vastskyd.model.api.requests import ChangeRequest, Paged
from vastskyd.model.errors import BY_CODE
from vastskyd.model.record import Record

_COMMON_OPTIONS = {
    "dry_run": ChangeRequest,
    "idempotency_key": ChangeRequest,
    "after": Paged,
    "limit": Paged,
}
_METHODS = tuple(method for interface in INTERFACES for method in interface.methods)


def manual_page() -> str:
    """Returns the page in Markdown."""
    parts = [
        "% ORG.VASTSKY.VASTSKY1(5) vastskyd | D-Bus interface",
        "# NAME",
        f"{BUS_NAME} - the D-Bus interface of vastskyd",
        "# DESCRIPTION",
        DESCRIPTION,
        "# OBJECTS",
        item(f"*{escaped(ROOT)}*", ROOT_OBJECT),
        *(
            item(
                f"*{escaped(f'{ROOT}/{kind}/')}ID*",
                f"{interface.description} Interface **{interface.name}**.",
            )
            for kind, interface in OF_KIND.items()
        ),
        OBJECTS,
    ]
    for interface in INTERFACES:
        parts += _interface(interface)
    parts += ["# COMMON OPTIONS", COMMON_OPTIONS, *_common_options(), "# VALUES", VALUES]
    parts += ["# JOBS", JOBS, "# RECORDS", *_records(), "# ERRORS", ERRORS, *_errors()]
    parts += ["# AUTHORIZATION", ACTIONS, *map(_action, Action), "# FILES", FILES]
    parts += ["# EXAMPLES", EXAMPLES, "# VERSIONING", VERSIONING, "# SEE ALSO", SEE_ALSO]
    return "\n\n".join(part.strip("\n") for part in parts) + "\n"


# --- an interface


def _interface(interface: Interface) -> Iterator[str]:
    yield f"# THE {interface.short.upper()} INTERFACE"
    yield paragraph(f"**{interface.name}**: {escaped(interface.description)}")
    yield _synopsis(interface)
    for method in interface.methods:
        yield from _method(method)
    if interface.signals:
        yield "### Signals"
    for signal in interface.signals:
        arguments = (f"*{name}*: {escaped(RESULTS[name])}" for name, _ in signal.arguments)
        yield item(f"**{signal.name}**", " ".join((signal.description, *arguments)))
    yield "### Properties"
    for prop in interface.properties:
        text = escaped(property_text(interface, prop))
        yield item(
            f"**{prop.name}** ({_property_type(interface, prop)})",
            f"{text} {_change(interface, prop)}",
        )


def _synopsis(interface: Interface) -> str:
    """Lists the interface's members as the manual pages of systemd do."""
    lines = [f"interface {interface.name} {{", "  methods:"]
    for method in interface.methods:
        arguments = [f"in  {kind} {name}" for name, kind in method.inputs]
        arguments += [f"out {kind} {name}" for name, kind in method.outputs]
        lines += _call(method.name, arguments)
    if interface.signals:
        lines += ["  signals:"]
    for signal in interface.signals:
        lines += _call(signal.name, [f"{kind} {name}" for name, kind in signal.arguments])
    lines += ["  properties:"]
    lines += [f"    readonly {interface.signature_of(p)} {p.name};" for p in interface.properties]
    return "\n".join(f"    {line}" for line in [*lines, "}"])


def _call(name: str, arguments: list[str]) -> list[str]:
    separator = ",\n" + " " * (len(name) + 5)
    return f"    {name}({separator.join(arguments)});".split("\n")


def _method(method: Method) -> Iterator[str]:
    yield f"### {method.name}()"
    yield paragraph(escaped(method.description))
    common = [name for name in method.option_names if _is_common(method, name)]
    for name in (*method.argument_names, *method.option_names):
        if name not in common:
            yield _argument(method, name)
    notes = [f"Common options: {', '.join(common)}."] if common else []
    notes += [f"Returns `{record.__name__}`." for record in answer_records(method)[:1]]
    if notes := [*notes, *method_rules(method)]:
        yield paragraph(escaped(" ".join(notes)))


def _is_common(method: Method, name: str) -> bool:
    """Whether the option is inherited from a base request, and thus documented only once."""
    if name in CALL_OPTIONS:
        return True
    return name in method.option_names and issubclass(method.request, _COMMON_OPTIONS.get(name, ()))


def _argument(method: Method, name: str) -> str:
    if name in CALL_OPTIONS:
        details = f"{CALL_OPTIONS[name]}; option"
    else:
        field = members(method.request)[name]
        details = type_text(field.type, name)
        default = f"{field.default:g}" if isinstance(field.default, float) else field.default
        default = method.implied.get(name, default)
        if name in method.option_names:
            shown = (
                default and not field.required and not isinstance(default, bool | tuple | Record)
            )
            details += f"; option, default {default}" if shown else "; option"
    return item(f"**{escaped(name)}** ({details})", escaped(argument_text(method, name)))


def _property_type(interface: Interface, prop: Property) -> str:
    return prop.signature or type_text(members(interface.record)[prop.member].type, prop.member)


def _change(interface: Interface, prop: Property) -> str:
    if not prop.changes:
        return "Constant."
    return "Emits no signal." if interface in WITHOUT_SIGNALS else "Emits PropertiesChanged."


# --- sections shared by all interfaces


def _common_options() -> Iterator[str]:
    for name in (*_COMMON_OPTIONS, *CALL_OPTIONS):
        yield _argument(next(m for m in _METHODS if _is_common(m, name)), name)


def _records() -> Iterator[str]:
    for record in all_records():
        yield f"### {record.__name__}"
        yield paragraph(escaped(docs_of(record).purpose))
        for name, kind, text in member_lines(record):
            yield item(f"**{escaped(name)}** ({kind})", escaped(text))


def _errors() -> Iterator[str]:
    for code, error in BY_CODE.items():
        text = " ".join((error.__doc__ or "").split())
        yield item(f"**{ERROR_PREFIX}{code}**", escaped(text))


def _action(action: Action) -> str:
    names = [method.name for method in _METHODS if method.action is action]
    if action is Action.DESTROY_DATA:
        names += [f"{m.name} with {' or '.join(m.destroys)}" for m in _METHODS if m.destroys]
    return item(f"**{action.id}**", escaped(", ".join(dict.fromkeys(names))) + ".")
