"""Tests command aliases, suggestions after typos, and the width of --help."""

import click
import pytest

from tests.cli.command_fixtures import _command, _commands
from tests.cli.conftest import Run, runner
from tests.cli.terminal_fixtures import complete
from vastskyd.cli import aliases
from vastskyd.cli.main import main

GROUPS = sorted({path[:at] for path in _commands(main) for at in range(len(path))})
PATHS = {path[-1]: path for path in GROUPS if path}
ALIASES = [
    (group, word, command)
    for group, words in aliases._BY_GROUP.items()
    for word, command in {**words, "ls": "list"}.items()
    if command in _command(PATHS[group]).commands  # type: ignore[attr-defined]
]


def usage(*arguments: str, columns: int = 80) -> str:
    return runner().invoke(main, [*arguments, "--help"], env={"COLUMNS": str(columns)}).output


@pytest.mark.parametrize(("group", "word", "command"), ALIASES)
def test_aliases_run_the_same_command(group: str, word: str, command: str) -> None:
    path = PATHS[group]
    assert usage(*path, word) == usage(*path, command)
    assert f"\n  {word} " not in usage(*path)
    assert word not in complete(*path, "")


def test_aliases_name_existing_commands() -> None:
    assert {command for words in aliases._BY_GROUP.values() for command in words.values()} <= {
        command for _, _, command in ALIASES
    }
    assert set(aliases._ABSENT) <= {*main.commands, "key"}


@pytest.mark.usefixtures("cluster")
def test_plurals_list_the_objects(run: Run) -> None:
    for plural, group in aliases._PLURALS.items():
        assert run(plural).stdout == run(group, "list").stdout != ""
        assert run(plural, "--json").stdout == run(group, "list", "--json").stdout
    assert run("volumes", "show", "data").stdout == run("volume", "show", "data").stdout


SUGGESTIONS = [
    ("init", "`vastskyctl cluster init`"),
    ("enroll /dev/sdb", "`vastskyctl disk enrol`"),
    ("disk enrll", "`vastskyctl disk enrol`"),
    ("volume enrol", "`vastskyctl disk enrol`"),
    ("list", "`vastskyctl volume list`"),
    ("ls", "`vastskyctl disk list`"),
    ("objects set media", "`vastskyctl objects change STORE`"),
    ("cluster key list", "`vastskyctl node show NODE`"),
    ("backup target show nas", "mean `vastskyctl backup target list`?"),
    ("statsu", "`vastskyctl status`"),
    ("volume atach data", "`vastskyctl volume attach`"),
    ("volume shrink data 10G", "a volume cannot shrink"),
    ("shrink data 10G", "a volume cannot shrink"),
    ("resize data 10G", "`vastskyctl volume grow`"),
    ("snapshot data@monday", "`vastskyctl snapshot create data@monday`"),
    ("snapshot show data@monday", "`vastskyctl volume show VOLUME@SNAPSHOT`"),
    ("node add store3", "`vastskyctl cluster token`"),
]


@pytest.mark.parametrize(("typed", "expected"), SUGGESTIONS, ids=str)
def test_errors_suggest_a_command(typed: str, expected: str) -> None:
    done = runner().invoke(main, typed.split(), prog_name="vastskyctl")
    assert done.exit_code == 2
    assert expected in done.stderr


def test_help_is_a_command() -> None:
    for words in (["help", "volume", "create"], ["volume", "help"], ["help"]):
        wanted = [word for word in words if word != "help"]
        assert runner().invoke(main, words).output == usage(*wanted)


@pytest.mark.parametrize("path", [*GROUPS, *_commands(main)], ids=" ".join)
def test_help_fits_a_terminal(path: tuple[str, ...]) -> None:
    for columns in (80, 120):
        said = usage(*path, columns=columns)
        assert "..." not in said.partition("\nCommands:")[2]
        assert max(map(len, said.splitlines())) <= columns, said
        assert isinstance(_command(path), click.Command)
