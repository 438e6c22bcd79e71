"""Tests option descriptions and the released spellings of renamed options."""

import click
import pytest

from tests.cli.command_fixtures import _command, _commands
from tools.docgen.dbus_docs import argument_text
from vastskyd.cli.field_docs import option_text
from vastskyd.cli.main import main
from vastskyd.dbus.interfaces import method_for
from vastskyd.model.api import requests

RENAMED = [
    ("volume list {}", "--unhealthy", "--unwell"),
    ("volume take data {} 5s", "--timeout", "--within"),
    ("volume leave data {} 5s", "--timeout", "--within"),
    ("node maintain m1 {} 5m", "--duration", "--for"),
    ("node maintain m1 {}", "--until-online", "--until-back"),
    ("node maintain m1 {}", "--evacuate", "--empty"),
    ("disk enrol /dev/sdb {}", "--ignore-smart", "--failing"),
    ("cluster set {} disk", "--failure-domain", "--copies-apart"),
    ("cluster token {} 5m", "--lifetime", "--valid"),
    ("cluster recover {}", "--allow-missing", "--without-missing"),
    ("events {} data", "--subject", "--about"),
]


@pytest.mark.parametrize(("line", "name", "old_name"), RENAMED)
def test_old_spellings_work_but_are_hidden(line: str, name: str, old_name: str) -> None:
    path = next(each for each in _commands(main) if line.startswith(" ".join(each)))
    command = _command(path)
    new, old = (
        command.make_context("test", line.format(each).split()[len(path) :])
        for each in (name, old_name)
    )
    assert new.params == old.params
    words = command.get_help(new).replace(",", " ").split()
    assert name in words
    assert old_name not in words


@pytest.mark.parametrize("path", _commands(main), ids=" ".join)
def test_every_option_is_described(path: tuple[str, ...]) -> None:
    for param in _command(path).params:
        if param.param_type_name == "option":
            assert param.help.partition(" [default")[0].endswith("."), param.name


def test_every_integer_fits_a_dbus_message() -> None:
    for path in _commands(main):
        for param in _command(path).params:
            if isinstance(param.type, click.types.IntParamType):
                bounds = getattr(param.type, "min", None), getattr(param.type, "max", None)
                assert all(each is not None and abs(each) < 2**63 for each in bounds), (path, param)


def test_help_and_dbus_reference_share_the_field_description() -> None:
    (keep,) = (each for each in _command(("volume", "set")).params if each.name == "keep")
    shared = option_text(requests.SetSnapshotSchedule.keep)
    assert keep.help.startswith(f"{shared} [default: ")
    _, method = method_for(requests.SetSnapshotSchedule)
    assert argument_text(method, "keep") == f"{shared} 1 to 100."
