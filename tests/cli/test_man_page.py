"""Tests that vastskyctl(1) documents every command, its options and its JSON output."""

import re
from pathlib import Path

import click
import pytest

from tests.cli.command_fixtures import PRINTED, _command, _commands
from vastskyd.cli import exit_codes
from vastskyd.cli.main import main

PAGE = Path(__file__).resolve().parents[2] / "docs" / "man" / "vastskyctl.1.md"
TEXT = PAGE.read_text().replace("\\", "")
MANUAL = [
    "NAME", "SYNOPSIS", "DESCRIPTION", "COMMANDS", "OPTIONS", "EXIT STATUS", "ENVIRONMENT",
    "FILES", "EXAMPLES", "SEE ALSO",
]  # fmt: skip
# Documented once, in OPTIONS.
EVERYWHERE = {
    "--if-exists",
    "--if-not-exists",
    "--json",
    "--no-wait",
    "--dry-run",
    "--idempotency-key",
    "--watch",
    "--help",
}


def section(title: str) -> str:
    return TEXT.partition(f"\n# {title}\n")[2].partition("\n# ")[0]


def documented() -> dict[str, str]:
    """Returns the subsection of each command."""
    entries = section("COMMANDS").split("\n### ")[1:]
    return {entry.partition("\n")[0]: entry for entry in entries}


def options_of(path: tuple[str, ...]) -> list[click.Option]:
    return [param for param in _command(path).params if isinstance(param, click.Option)]


def definitions(text: str) -> dict[str, str]:
    """Returns each option's entry by its long name."""
    found = re.findall(r"^((?:\*\*-\w\*\*, )?\*\*(--[\w-]+)\*\*.*\n:(?:.+\n?)+)", text, re.M)
    return {name: " ".join(entry.split()) for entry, name in found}


def test_exactly_these_commands_are_documented() -> None:
    assert set(documented()) == {" ".join(path) for path in _commands(main)}


@pytest.mark.parametrize("path", _commands(main), ids=" ".join)
def test_each_option_has_an_entry_with_all_its_spellings(path: tuple[str, ...]) -> None:
    entry = documented()[" ".join(path)]
    own = definitions(entry)
    common = re.findall(
        r"--[\w-]+", re.split(r"Common options:|JSON\soutput:", entry + "JSON output:")[1]
    )
    options = {next(n for n in each.opts if n.startswith("--")): each for each in options_of(path)}
    assert sorted([*own, *common]) == sorted(options)
    for name, option in options.items():
        text = (definitions(section("OPTIONS")) | own)[name]
        assert all(f"**{spelling}**" in text for spelling in option.opts)
        if not (option.is_flag or isinstance(option.type, click.Choice)):
            assert f"**{name}** *{option.metavar}*" in text


@pytest.mark.parametrize("name", PRINTED)
def test_the_json_types_of_each_command_are_documented(name: str) -> None:
    text = re.split(r"JSON\soutput:", documented()[name])[1].partition("\n\n")[0]
    assert set(re.findall(r"\b[A-Z]\w+", text)) == PRINTED[name]


def test_common_options_are_explained_once() -> None:
    global_options = {name for param in main.params for name in param.opts}
    assert set(definitions(section("OPTIONS"))) == EVERYWHERE | global_options


def test_each_exit_status_is_documented() -> None:
    listed = {int(code) for code in re.findall(r"^\*\*(\d+)\*\*$", section("EXIT STATUS"), re.M)}
    assert listed == {
        exit_codes.OK,
        exit_codes.FAILED,
        exit_codes.INTERRUPTED,
        *exit_codes._CODES.values(),
    }


def test_it_has_the_usual_sections() -> None:
    titles = re.findall(r"^# (.+)$", TEXT, re.M)
    assert [title for title in titles if title in MANUAL] == MANUAL
