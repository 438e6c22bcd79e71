"""Prints human-readable text and JSON. Tables are in `table`.

Colours appear on terminals only (click removes them elsewhere), and not with NO_COLOR or TERM=dumb.
"""

import os
import re
import sys
import time
from collections.abc import Sequence

import click
import msgspec

from vastskyd.cli.outcome import outcome
from vastskyd.cli.output.wrap import pad, stream_width, width, wrapped
from vastskyd.model.errors import InvalidError, VastskyError
from vastskyd.model.record import Record

_GAP = 2  # spaces between columns
_NAMES_MAX = 10
_COLOURS = {
    "green": "ok online redundant in-sync done attached available passed serving synchronized",
    "yellow": "degraded rebuilding behind joining enrolling draining retiring creating fencing"
    " attaching detaching unfenced running starting deleting warning unknown late unpruned"
    " copying outdated",
    "red": "critical unreachable failed failing stalled unavailable error damaged",
}
_COLOUR_OF = {word: colour for colour, words in _COLOURS.items() for word in words.split()}

# Matches colours, in group 1, and characters that could mislead on a terminal: control characters,
# and bidirectional text controls.
_NOT_TEXT = re.compile(
    r"(\x1b\[[0-9;]*m)|[\x00-\x08\x0b-\x1f\x7f-\x9f\u200e\u200f\u202a-\u202e\u2066-\u2069]"
)


def plain(text: str) -> str:
    """Replaces control characters, which can occur in process and disk names."""
    return _NOT_TEXT.sub(lambda found: found[1] or "\N{REPLACEMENT CHARACTER}", text)


def say(text: str = "", *, err: bool = False, hang: int | None = None) -> None:
    """Prints text, wrapping long lines on a terminal. `hang` is the indent of continuation
    lines."""
    outcome().has_data |= not err
    max_width = stream_width(sys.stderr if err else sys.stdout)
    click.echo(wrapped(plain(text), max_width, hang), err=err)


def summarize(text: str) -> None:
    """Prints what a command has done. Unlike other output, this may be followed by warnings."""
    outcome().has_summary = True
    click.echo(wrapped(plain(text), stream_width(sys.stdout), None))


def print_script(lines: Sequence[str]) -> None:
    """Prints lines for a shell, which must not be wrapped."""
    click.echo(plain("\n".join(lines)))


def cell(text: str) -> str:
    """Returns the text on one line, without tabs and control characters."""
    return plain(" ".join(text.replace("\t", " ").splitlines()))


def has_screen() -> bool:
    """Whether standard output is a terminal that can move its cursor."""
    return sys.stdout.isatty() and not _is_dumb()


def _is_dumb() -> bool:
    return os.environ.get("TERM") == "dumb"


def _has_style() -> bool:
    """Follows https://no-color.org: an empty NO_COLOR does not count."""
    return not os.environ.get("NO_COLOR") and not _is_dumb()


def paint(word: str) -> str:
    """Returns the name of a state in its colour."""
    colour = _COLOUR_OF.get(word)
    return click.style(word, fg=colour) if colour and _has_style() else word


def heading(word: str) -> str:
    return click.style(word, bold=True) if _has_style() else word


def print_json(record: Record, *, one_line: bool = False, changed: bool | None = None) -> None:
    """Prints the record as described in docs/reference/json.md, with the error that is being
    handled. `changed` reports a change that the command has made without a request."""
    members, state = msgspec.to_builtins(record), outcome()
    if (changed, state.changed) != (None, None):
        members["changed"] = bool(changed or state.changed)
    if state.changed_settings:
        members["changed_settings"] = state.changed_settings
    if state.planned_changes:
        members["planned_changes"] = state.planned_changes
    if state.warnings:
        members["warnings"] = state.warnings
    if state.important_warnings:
        members["important_warnings"] = state.important_warnings
    if isinstance(error := sys.exception(), click.UsageError):
        error = InvalidError(error.format_message(), hint="see `vastskyctl COMMAND --help`")
    if isinstance(error, VastskyError) and error not in state.excused:
        texts = {"code": error.code, "message": error.message, "hint": error.hint}
        members["error"] = {k: text.encode(errors="replace").decode() for k, text in texts.items()}
    state.has_json = not one_line
    encoded = msgspec.json.encode(members)
    click.echo(encoded if one_line else msgspec.json.format(encoded, indent=2))


def print_result(
    record: Record, text: str, *, changed: bool | None = None, err: bool = False
) -> None:
    """Prints the record if --json was given, and otherwise the text."""
    if outcome().as_json:
        print_json(record, changed=changed)
    else:
        say(text, err=err)


def columns(rows: Sequence[Sequence[str]]) -> list[str]:
    if not rows:
        return []
    rows = [[cell(each) for each in row] for row in rows]
    widths = [max(width(cell) for cell in column) for column in zip(*rows, strict=True)]
    return [(" " * _GAP).join(map(pad, row, widths)).rstrip() for row in rows]


def print_properties(*properties: tuple[str, str]) -> None:
    """Prints name-value pairs, omitting empty values."""
    shown = [(heading(name), value) for name, value in properties if value]
    hang = max((width(name) for name, _ in shown), default=0) + _GAP
    for line in columns(shown):
        say(line, hang=hang)


def print_list(title: str, lines: Sequence[str]) -> None:
    if lines:
        say(f"\n{title}:")
    for line in lines:
        say(f"  {line}")


def interactive() -> bool:
    return sys.stdin.isatty() and sys.stdout.isatty()


def require_terminal() -> None:
    """Raises a usage error if there is no terminal for a confirmation prompt."""
    if not interactive():
        raise click.UsageError("confirmation required: without a terminal, use --yes")


def confirm(question: str, *, yes: bool = False) -> None:
    if not yes:
        require_terminal()
        click.confirm(question, abort=True)


def name_some(names: Sequence[str], total: int = 0) -> str:
    """Lists the first names, and counts the others. `total` includes names that were omitted."""
    more = max(total, len(names)) - _NAMES_MAX
    return ", ".join(names[:_NAMES_MAX]) + (f" and {more} more" if more > 0 else "")


def format_time(time_s: float) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(time_s)) if time_s else ""


def format_share(done_bytes: int, total_bytes: int) -> str:
    """Returns "45 %", for example; an empty string if there is no total."""
    return f"{100 * done_bytes // total_bytes} %" if total_bytes > 0 else ""
