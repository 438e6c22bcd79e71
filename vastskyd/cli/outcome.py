"""Tracks the running command: its output format, its changes, and the errors that it excuses."""

import click
import msgspec

from vastskyd.model.errors import NotFoundError, VastskyError


class Outcome(msgspec.Struct):
    """`changed` is None for a command that only reads. `skipped` has the names of excused ones."""

    as_json: bool = False
    if_exists: bool = False
    if_not_exists: bool = False
    changed: bool | None = None
    has_json: bool = False
    excused: list[VastskyError] = []
    skipped: set[str] = set()
    warnings: list[str] = []
    important_warnings: list[str] = []
    changed_settings: list[str] = []
    planned_changes: list[str] = []
    always_warns: bool = False
    withheld: list[tuple[str, bool]] = []  # each line, and whether it is a warning
    has_summary: bool = False
    has_data: bool = False  # any standard output other than a summary


def outcome() -> Outcome:
    ctx = click.get_current_context(silent=True)
    return Outcome() if ctx is None else ctx.find_root().ensure_object(Outcome)


def wants_json() -> bool:
    return outcome().as_json


def excused[E: VastskyError](error: E) -> E:
    """Returns the error, with which the command then succeeds."""
    outcome().excused.append(error)
    return error


def absent(error: NotFoundError) -> NotFoundError:
    """Returns the error, which --if-exists then excuses."""
    return excused(error) if outcome().if_exists else error
