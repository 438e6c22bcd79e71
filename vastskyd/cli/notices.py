"""Prints warnings and notes so that a command that was silent in a script stays silent.

Any text on standard error makes cron send mail, and some callers take it for a failure.
"""

import os
import sys
from typing import Final

import click

from vastskyd.cli.outcome import outcome

_RELEASED: Final = (
    " by policy ",
    "no standby head is left for ",
    " was removed: mount its folder ",
    " is in maintenance, and may be switched off",
    ", which is in maintenance",
    "too few heads remain: ",
    " must close ",
    "the folder of backup target ",
    "no head can replace ",
    "the job may have to wait: ",
    "zeroing the space of ",
)
"""Identifies the manager's warnings and hints that scripts for 0.6.0 receive. Managers send them as
plain text. Do not add to this list."""

_DATA_LOSS: Final = (" to bad sectors", "do not erase ", "its kept legs are wiped")
"""Identifies the warnings of lost blocks, or of giving up what may be their last copy. A silent
success would be a wrong result."""

ALWAYS_PRINTED: Final = (*_RELEASED, *_DATA_LOSS)


def is_attended() -> bool:
    """Whether standard error is a terminal, or is merged with standard output."""
    try:
        return sys.stderr.isatty() or os.path.sameopenfile(sys.stdout.fileno(), sys.stderr.fileno())
    except (AttributeError, OSError):  # a closed stream is None
        return False


def may_print(message: str) -> bool:
    """Whether a command that succeeds may write the message to standard error."""
    return is_attended() or any(each in message for each in ALWAYS_PRINTED)


def note(line: str) -> None:
    """Prints the line for a person. A script gets it only in a dry run, or before an error."""
    if is_attended():
        click.echo(line, err=True)
    elif click.get_current_context().params.get("dry_run") and not outcome().as_json:
        click.echo(line)
    else:
        outcome().withheld.append(line)


def warn(message: str, *, always: bool = False) -> None:
    """Notes the warning once, and adds it to the JSON output. `always` is for a case in which no
    release has succeeded silently."""
    if message in outcome().warnings:
        return
    outcome().warnings.append(message)
    if always or outcome().always_warns or may_print(message):
        click.echo(f"warning: {message}", err=True)
    else:
        note(f"warning: {message}")


def print_withheld() -> None:
    while outcome().withheld:
        click.echo(outcome().withheld.pop(0), err=True)
