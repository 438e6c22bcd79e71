"""Makes the manual page org.vastsky.Vastsky1(5) from the table of D-Bus interfaces."""

import re
import textwrap
from collections.abc import Iterator

from tools.docgen.dbus_docs import ARGUMENTS, RESULTS, general_text, method_rules, property_text
from tools.docgen.dbus_manual_text import (
    ACTIONS,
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
from tools.docgen.record_docs import all_records, answer_records, docs_of, member_lines, type_text
from vastskyd.dbus.errors import ERROR_PREFIX
from vastskyd.dbus.interface_types import SILENT, Interface, Method, Property, Typed
from vastskyd.dbus.interfaces import INTERFACES, OF_KIND
from vastskyd.dbus.object_paths import BUS_NAME, ROOT
from vastskyd.dbus.polkit_actions import Action
from vastskyd.dbus.variants import members
from vastskyd.model.errors import BY_CODE

_WIDTH = 100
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
        _item(f"*{_escaped(ROOT)}*", ROOT_OBJECT),
        *(
            _item(
                f"*{_escaped(f'{ROOT}/{kind}/')}ID*",
                f"{interface.description} Interface **{interface.name}**.",
            )
            for kind, interface in OF_KIND.items()
        ),
        OBJECTS,
    ]
    for interface in INTERFACES:
        parts += _interface(interface)
    parts += ["# ARGUMENTS AND OPTIONS", *map(_argument, ARGUMENTS), "# VALUES", VALUES]
    parts += ["# JOBS", JOBS, "# RECORDS", *_records(), "# ERRORS", ERRORS, *_errors()]
    parts += ["# WHO MAY CALL", ACTIONS, *map(_action, Action), "# FILES", FILES]
    parts += ["# EXAMPLES", EXAMPLES, "# VERSIONING", VERSIONING, "# SEE ALSO", SEE_ALSO]
    return "\n\n".join(part.strip("\n") for part in parts) + "\n"


def _escaped(text: str) -> str:
    """Escapes Markdown, but shows what is in backticks in italics."""
    escaped = re.sub(r"([_*<>\[\]]|-(?=-)|(?<=-)-)", r"\\\1", text)
    return escaped.replace("`", "*")


def _paragraph(text: str, indent: str = "") -> str:
    return textwrap.fill(
        text,
        _WIDTH,
        initial_indent=indent and ":   ",
        subsequent_indent=indent,
        break_long_words=False,
        break_on_hyphens=False,
    )


def _item(term: str, text: str) -> str:
    return f"{term}\n{_paragraph(text, '    ')}"


# --- an interface


def _interface(interface: Interface) -> Iterator[str]:
    yield f"# THE {interface.short.upper()} INTERFACE"
    yield _paragraph(f"**{interface.name}**: {_escaped(interface.description)}")
    yield _synopsis(interface)
    yield "## Methods"
    for method in interface.methods:
        yield _item(f"**{method.name}**", _method_text(method))
    if interface.signals:
        yield "## Signals"
    for signal in interface.signals:
        arguments = (f"*{name}*: {_escaped(RESULTS[name])}" for name, _ in signal.arguments)
        yield _item(f"**{signal.name}**", " ".join((signal.description, *arguments)))
    yield "## Properties"
    for prop in interface.properties:
        text = _escaped(property_text(interface, prop))
        yield _item(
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


def _method_text(method: Method) -> str:
    parts = [_escaped(method.description)]
    options = [_option(method, typed) for typed in method.known_options if typed[0] != SILENT]
    if options:
        parts.append(f"Options: {', '.join(options)}.")
    if records := answer_records(method):
        parts.append(f"Answer: *{records[0].__name__}*.")
    return " ".join((*parts, *map(_escaped, method_rules(method))))


def _option(method: Method, typed: Typed) -> str:
    name, kind = typed
    default = members(method.request)[name].default
    if isinstance(default, float):
        default = f"{default:g}"
    suffix = f", default {default}" if default and not isinstance(default, bool | tuple) else ""
    return f"{_escaped(name)} ({kind}{suffix})"


def _property_type(interface: Interface, prop: Property) -> str:
    return prop.signature or type_text(members(interface.record)[prop.member].type, prop.member)


def _change(interface: Interface, prop: Property) -> str:
    if not prop.changes:
        return "Constant."
    return "Sends no signal." if interface in WITHOUT_SIGNALS else "Sends PropertiesChanged."


# --- what the interfaces share


def _argument(name: str) -> str:
    typed = {
        kind
        for method in _METHODS
        for known, kind in (*method.inputs, *method.known_options)
        if known == name
    }
    return _item(f"**{_escaped(name)}** ({', '.join(sorted(typed))})", _escaped(general_text(name)))


def _records() -> Iterator[str]:
    for record in all_records():
        yield f"## {record.__name__}"
        yield _paragraph(_escaped(docs_of(record).purpose))
        for name, kind, text in member_lines(record):
            yield _item(f"**{_escaped(name)}** ({kind})", _escaped(text))


def _errors() -> Iterator[str]:
    for code, error in BY_CODE.items():
        text = " ".join((error.__doc__ or "").split())
        yield _item(f"**{ERROR_PREFIX}{code}**", _escaped(text))


def _action(action: Action) -> str:
    names = [method.name for method in _METHODS if method.action is action]
    if action is Action.DESTROY_DATA:
        names += [f"{m.name} with {' or '.join(m.destroys)}" for m in _METHODS if m.destroys]
    return _item(f"**{action.id}**", _escaped(", ".join(dict.fromkeys(names))) + ".")
