"""Delivers warnings and notes without disturbing scripts.

Any text on standard error makes cron send mail, and some callers take it for a failure. Standard
output may carry data. The journal is always possible.
"""

import os
import socket
import sys
from contextlib import suppress

import click

from vastskyd.cli.outcome import outcome
from vastskyd.cli.output.text import cell, plain
from vastskyd.cli.simulation import is_simulated

SYSLOG = "/dev/log"
_USER_WARNING = 12  # the facility and priority of syslog(3)
_SYSLOG_TIMEOUT_S = 0.5  # syslog(3) would wait for a hung journal without a limit


def is_attended() -> bool:
    """Whether standard error is a terminal, or is merged with standard output."""
    try:
        return sys.stderr.isatty() or os.path.sameopenfile(sys.stdout.fileno(), sys.stderr.fileno())
    except (AttributeError, OSError):  # a closed stream is None
        return False


def _is_dry_run() -> bool:
    return bool(click.get_current_context().params.get("dry_run"))


def note(line: str, *, is_warning: bool = False) -> None:
    """Prints the line for a person. A script gets it in a dry run, before an error, or, if it is a
    warning, from `append_warnings`."""
    if is_attended():
        click.echo(plain(line), err=True)
    elif _is_dry_run() and not outcome().as_json:
        click.echo(plain(line))
    else:
        outcome().withheld.append((plain(line), is_warning))


def warn(message: str, *, important: bool = False) -> None:
    """Delivers the warning once. An `important` one goes to standard error even in a script: it
    concerns a loss of data, or a case in which no release has succeeded silently."""
    state, line = outcome(), f"warning: {message}"
    if message in state.warnings:
        return
    state.warnings.append(message)
    write_to_journal(line)
    if important or state.always_warns:
        state.important_warnings.append(message)
        click.echo(plain(line), err=True)
    else:
        note(line, is_warning=True)


def write_to_journal(line: str) -> None:
    """Logs a line that a script may discard. Omits the arguments, which may contain a token."""
    if sys.stderr.isatty() or _is_dry_run() or is_simulated():
        return
    command = click.get_current_context().command_path.partition(" ")[2]
    entry = f"<{_USER_WARNING}>vastskyctl[{os.getpid()}]: {command}: {cell(line)}"
    with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as journal:
        journal.settimeout(_SYSLOG_TIMEOUT_S)
        journal.connect(SYSLOG)
        journal.send(entry.encode(errors="replace"))


def append_warnings() -> None:
    """Prints the withheld warnings of a successful command after its summary. Output that is empty
    or has data stays as it is."""
    state = outcome()
    if state.has_summary and not (state.has_data or state.as_json):
        for line, is_warning in state.withheld:
            if is_warning:
                click.echo(line)


def print_withheld() -> None:
    while outcome().withheld:
        click.echo(outcome().withheld.pop(0)[0], err=True)
