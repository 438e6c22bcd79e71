"""Writes the command line that gives a command's options certain values.

The spellings come from the options' declarations, so a new or renamed option needs no code here.
"""

import shlex
from collections.abc import Iterator, Mapping, Sequence

import click

PROGRAM = "vastskyctl"


def command_line(
    command: click.Command, words: Sequence[str], settings: Mapping[str, object]
) -> str:
    """Returns the command, quoted for the shell.

    `words` are the command's path and arguments. `settings` has the options' values by the names of
    their parameters; empty values and defaults are omitted. Raises KeyError for a name that the
    command lacks, so that no setting is dropped silently.
    """
    options = {each.name: each for each in command.params if isinstance(each, click.Option)}
    spelled = (word for name, value in settings.items() for word in _spell(options[name], value))
    return shlex.join((PROGRAM, *words, *spelled))


def _spell(option: click.Option, value: object) -> Iterator[str]:
    if value in (None, "") or value == option.default:
        return
    if option.is_flag:
        yield from (option.opts if value else option.secondary_opts)[:1]
        return
    for each in value if isinstance(value, tuple) else (value,):
        yield from (option.opts[0], str(each))
