"""Lists the interfaces that users and their programs depend on."""

import re
import subprocess
import sys
import xml.etree.ElementTree as ET
from enum import Enum
from importlib import import_module
from pathlib import Path
from typing import Any

import click
from msgspec import inspect

import vastskyd
from vastskyd.cli import exit_codes
from vastskyd.cli.main import main as vastskyctl
from vastskyd.config.settings import ALLOWED_VALUES
from vastskyd.model import errors, record
from vastskyd.model.api import views
from vastskyd.model.cluster import events, jobs, records
from vastskyd.model.metrics import Metric
from vastskyd.model.protocol.peer_requests import BY_METHOD
from vastskyd.xmlrpc.faults import fault_of
from vastskyd.xmlrpc.methods import METHODS

from . import import_moved
from .protocol import kinds

json_types = import_moved("tools.docgen.json_types", "tools.json_types")
TREE = Path(vastskyd.__file__).parents[1]


def offered() -> dict[str, Any]:
    failures = [kind("") for kind in _classes(errors, errors.VastskyError)]
    commands = all_commands(vastskyctl, "vastskyctl")
    return {
        "commands": {name: _words(command) for name, command in commands.items()},
        "arguments": {name: _arguments(command) for name, command in commands.items()},
        "daemon_options": _daemon_options(),
        "exit_codes": {error.code: exit_codes.exit_code(error) for error in failures}
        | {"success": exit_codes.OK, "interrupted": exit_codes.INTERRUPTED},
        "json": _json_types(),
        "settings": sorted(ALLOWED_VALUES),
        "metrics": _metrics(),
        "xmlrpc_methods": sorted(METHODS),
        "xmlrpc_faults": {error.code: fault_of(error).code for error in failures},
        "peer_methods": sorted(BY_METHOD),
        "enumerations": _enumerations(),
        "units": sorted(path.name for path in (TREE / "units").iterdir()),
        "polkit_actions": _find(r'<action id="(.+?)"', "packaging/org.vastsky.vastsky1.policy"),
        "deb_packages": _find(r"^Package: (\S+)", "packaging/debian/control"),
        "rpm_packages": _find(r"^(?:Name:|%package) +(?:-n )?(\S+)", "packaging/rpm/vastskyd.spec"),
    }


def dbus_xml() -> str:
    """Returns the D-Bus interfaces without their documentation."""
    root = ET.parse(TREE / "packaging/org.vastsky.Vastsky1.xml").getroot()
    for parent in list(root.iter()):
        for documentation in parent.findall("annotation[@name='org.gtk.GDBus.DocString']"):
            parent.remove(documentation)
            parent.text = None
    ET.indent(root)
    return ET.tostring(root, encoding="unicode") + "\n"


def _find(pattern: str, file: str) -> list[str]:
    return re.findall(pattern, (TREE / file).read_text(), re.M)


def _classes(module: object, base: type) -> list[Any]:
    return [x for x in vars(module).values() if isinstance(x, type) and issubclass(x, base)]


def all_commands(command: click.Command, name: str) -> dict[str, click.Command]:
    found = {name: command}
    if isinstance(command, click.Group):
        for word, each in command.commands.items():
            found |= all_commands(each, f"{name} {word}")
    return found


def _words(command: click.Command) -> list[str]:
    """Returns the options of a command, and OPTION=CHOICE for each choice."""
    words = []
    for option in command.params:
        if isinstance(option, click.Option):
            choices = getattr(option.type, "choices", ())
            words += option.opts + option.secondary_opts
            words += [f"{name}={choice}" for name in option.opts for choice in choices]
    return sorted(words)


def _arguments(command: click.Command) -> list[int]:
    """Returns the numbers of positional arguments that a command accepts, up to 3."""
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    most = 3 if any(each.nargs < 0 for each in arguments) else len(arguments)
    return list(range(sum(each.required for each in arguments), most + 1))


def _daemon_options() -> list[str]:
    command = [sys.executable, "-m", "vastskyd", "--help"]
    usage = subprocess.check_output(command, cwd=TREE, text=True, timeout=300)
    return sorted(set(re.findall(r"(?<=\s)--\w[\w-]*", usage)))


def _json_types() -> dict[str, dict[str, str]]:
    (page,) = TREE.glob("docs/**/json.md")  # its folder depends on the release
    documented = _find(r"^### (\w+)\n", str(page))
    modules = (
        views,
        events,
        jobs,
        record,
        records,
        json_types.requests,
        json_types.view,
        json_types.backup,
    )
    return {
        kind.__name__: {
            field.encode_name: json_types.type_word(field.type)
            for field in inspect.type_info(kind).fields
        }
        for module in modules
        for kind in _classes(module, record.Record)
        if module is views or kind is record.Record or kind.__name__ in documented
    }


def _metrics() -> dict[str, list[str]]:
    """Returns the labels of each metric."""
    modules = [
        import_module(".".join(path.relative_to(TREE).with_suffix("").parts))
        for path in sorted((TREE / "vastskyd").rglob("*.py"))
        if "Metric(" in path.read_text()
    ]
    values = [value for module in modules for value in vars(module).values()]
    values += [each for value in values if isinstance(value, tuple) for each in value]
    return {each.name: list(each.labels) for each in values if isinstance(each, Metric)}


def _enumerations() -> dict[str, list[str]]:
    modules = sorted({kind.__module__ for kind in kinds()})
    found = (kind for name in modules for kind in _classes(sys.modules[name], Enum))
    return {kind.__name__: [each.value for each in kind] for kind in found if len(kind)}
