"""Defines the options that choose a volume's layout and its number of copies or legs."""

import re
import sys
from collections.abc import Callable
from functools import wraps
from typing import Final, TypedDict

import click

from vastskyd.cli.options import Choice, option
from vastskyd.cli.outcome import wants_json
from vastskyd.model.api import requests
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import COPIES_MAX, Layout

_MIRROR_LIMITS: Final = (
    "note: layout mirror has no scrub, no partial resync and no repair of bad sectors;"
    " `vastskyctl volume set NAME --layout raid1` converts it online"
)
_AUTO: Final = "auto"
_LEGS: Final = sorted({legs for traits in LAYOUTS.values() for legs in traits.legs})


class Legs(TypedDict):
    """The members of a request that --legs sets."""

    legs: int
    auto_legs: bool


class Shape(Legs):
    """The members of a request for a new volume that `layout_options` sets."""

    layout: Layout
    copies: int


NO_LEGS: Final = Legs(legs=0, auto_legs=False)


def _legs(ctx: click.Context, param: click.Parameter, value: str | None) -> Legs:
    if value is None:
        return NO_LEGS
    if found := re.fullmatch(r"([0-9]{1,2})\+([0-9])", value):  # data and parity, as in the output
        value, ctx.meta["parity"] = str(int(found[1]) + int(found[2])), int(found[2])
    if value.lower() == _AUTO:
        return Legs(legs=0, auto_legs=True)
    if value not in map(str, _LEGS):
        raise click.BadParameter(f"write {_ranges()}, or {_AUTO}", ctx, param)
    return Legs(legs=int(value), auto_legs=False)


def _ranges() -> str:
    with_parity = ((layout, traits.legs) for layout, traits in LAYOUTS.items() if traits.legs)
    return ", ".join(f"{legs[0]} to {legs[-1]} for {layout}" for layout, legs in with_parity)


def _complete_legs(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    layout = ctx.params.get("layout")
    numbers = (layout and LAYOUTS[layout].legs) or _LEGS
    return [word for word in (*map(str, numbers), _AUTO) if word.startswith(incomplete)]


def legs_option(default_text: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    return option(
        "--legs", metavar=f"N|{_AUTO}", callback=_legs, shell_complete=_complete_legs,
        default_text=default_text,
        help=f"The number of data and parity legs, each on a different host or disk:"
        f" {_ranges()}. `{_AUTO}` uses all storage hosts, and adds a leg when a host is"
        " added.",
    )  # fmt: skip


def check_count(layout: Layout, copies: int | None, legs: Legs) -> None:
    """Rejects the one of --copies and --legs that the layout does not have."""
    if LAYOUTS[layout].parity_legs and copies:
        raise click.UsageError(f"layout {layout} has legs instead of copies: use --legs N")
    if not LAYOUTS[layout].parity_legs and legs != NO_LEGS:
        raise click.UsageError(
            f"layout {layout} has no parity: use --copies N, or --legs with --layout raid5 or raid6"
        )
    parity = LAYOUTS[layout].parity_legs
    if click.get_current_context().meta.get("parity", parity) != parity:
        raise click.UsageError(f"layout {layout} has N+{parity} legs: change --legs or --layout")


def note_limits(layout: Layout | None) -> None:
    """Only a terminal gets the note, so that the output of scripts stays the same."""
    if layout is Layout.MIRROR and sys.stderr and sys.stderr.isatty() and not wants_json():
        click.echo(_MIRROR_LIMITS, err=True)


def layout_options(command: Callable[..., None]) -> Callable[..., None]:
    """Adds --copies, --layout and --legs for a new volume, which the command gets as `shape`."""

    @option("--copies", field=requests.CreateVolume.copies, type=click.IntRange(1, COPIES_MAX),
            metavar="N", default_text="the cluster's, or 1 with --layout linear")  # fmt: skip
    @option("--layout", field=requests.CreateVolume.layout, type=Choice(Layout), default="raid1",
            show_default=True)  # fmt: skip
    @legs_option("the number of storage hosts")
    @wraps(command)
    def with_shape(copies: int | None, layout: Layout, legs: Legs, **others: object) -> None:
        check_count(layout, copies, legs)
        note_limits(layout)
        copies = copies or (0 if LAYOUTS[layout].redundant else 1)
        command(shape=Shape(layout=layout, copies=copies, **legs), **others)

    return with_shape
