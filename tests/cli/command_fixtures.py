"""Lists the commands of vastskyctl, and checks command lines and their documented results."""

import os
import re
import shlex
import subprocess
import sys

import click

from vastskyd.cli.main import main

PROGRAM = "from vastskyd.cli.start import main; main()"
# Example values for placeholders that are not plain words, and for files that must exist.
FILLED_IN = {"SIZE": "1G", "TIME": "1h", "/etc/vastsky/notify": "/bin/true"}
TYPED_VALUES = {
    "--layout": "raid5",
    "--legs": "3",
    "--role": "storage",
    "--copies": "2",
    "explain": "1G",
    "grow x1": "1G",
    "set remove x1": "1",
    "set weight x1": "1",
}
FORMATTED = "x1"  # replaces the values in an f-string


def as_program(*arguments: str, to: str = "/dev/null", **more: str) -> tuple[int, str]:
    """Returns the exit status and the text on standard error."""
    with open(to, "wb") as out:
        done = subprocess.run(
            [sys.executable, "-c", PROGRAM, *arguments], stdout=out, stderr=subprocess.PIPE,
            text=True, env=os.environ | more, check=False,
        )  # fmt: skip
    return done.returncode, done.stderr


def _commands(command: click.Command, path: tuple[str, ...] = ()) -> list[tuple[str, ...]]:
    if not isinstance(command, click.Group):
        return [path]
    found = []
    for name, below in command.commands.items():
        found += _commands(below, (*path, name))
    return found


def _command(path: tuple[str, ...]) -> click.Command:
    command: click.Command = main
    for name in path:
        assert isinstance(command, click.Group)
        command = command.commands[name]
    return command


OPTIONS = {
    option
    for path in _commands(main)
    for param in (*main.params, *_command(path).params)
    for option in param.opts
} | {"--help", "--version"}


def refusal(line: str, *, mentioned: bool) -> str:
    """Returns why the command is invalid, or an empty string. `mentioned` also accepts the name of
    a command without its arguments, and of an option."""
    for option, value in TYPED_VALUES.items():
        line = line.replace(f"{option} {FORMATTED}", f"{option} {value}")
    words = [FILLED_IN.get(word, word) for word in shlex.split(line)[1:]]
    if words[:1] == ["--no-ask-password"]:
        words = words[1:]
    if words[:1] == ["COMMAND"] or not words:
        return ""
    if words[0].startswith("-"):
        return "" if mentioned and words[0] in OPTIONS else f"there is no option {words[0]}"
    command: click.Command = main
    while isinstance(command, click.Group) and words:
        name, *words = words
        if name not in command.commands:
            return f"there is no command {name}"
        command = command.commands[name]
    if mentioned and not words:
        return ""
    try:
        command.make_context(command.name, words)
    except click.exceptions.Exit:  # --help
        return ""
    except click.UsageError as error:
        return error.format_message()
    return ""


def promised(command: click.Command) -> set[str]:
    """Returns the types that the command's help names."""
    text = (command.help or "").partition("With --json:")[2]
    names = re.findall(r"\b[A-Z]\w+", re.split(r"\n\n|\f", text)[0])
    assert names, "the help does not say what --json prints"
    return set(names)


PRINTED = {" ".join(path): promised(_command(path)) for path in _commands(main)}
