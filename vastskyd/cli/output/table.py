"""Prints tables: one line per row in a pipe, and no wider than the screen on a terminal.

On a narrow terminal, long cells wrap and the least important columns are dropped. rich can print
tables too, but importing it takes longer than most commands.
"""

from collections.abc import Sequence
from itertools import zip_longest

import click
import msgspec

from vastskyd.cli.outcome import outcome
from vastskyd.cli.output.text import cell, has_screen, heading
from vastskyd.cli.output.wrap import fold, pad, terminal_size, width

_GAP = 2  # spaces between columns
_NARROWEST = 8

Row = tuple[str, ...]


class Column(msgspec.Struct, frozen=True):
    """A table column. On a narrow screen it first shrinks to the width `least` (0: never). Then
    columns are dropped, the highest `spare` first (0: never)."""

    title: str
    spare: int = 0
    least: int = 0


def print_table(columns: Sequence[Column], rows: Sequence[Row]) -> None:
    """Prints the header even if there are no rows, because scripts skip the first line."""
    max_width = terminal_size().columns if has_screen() else None
    filled = [tuple(each or "-" for each in row) for row in rows]
    for lines in lay_out(columns, filled, max_width):
        for line in lines:
            outcome().has_data = True
            click.echo(line)


def lay_out(
    columns: Sequence[Column],
    rows: Sequence[Row],
    max_width: int | None,
    max_lines: int | None = None,
) -> list[list[str]]:
    """Returns the lines of the header, then the lines of each row. `max_width` is None for no
    limit. A row's last cell is truncated after `max_lines` lines."""
    titles = tuple(heading(column.title) for column in columns)
    table = [titles, *(tuple(cell(each) for each in row) for row in rows)]
    widths = [max(map(width, cells)) for cells in zip(*table, strict=True)]
    if max_width is not None:
        widths = fit(columns, widths, max_width)
    return [_lines(row, widths, max_lines) for row in table]


def fit(columns: Sequence[Column], wanted: Sequence[int], max_width: int) -> list[int]:
    """Returns the width of each column; 0 for a dropped column."""
    widths = list(wanted)
    least = [
        min(want, max(column.least, len(column.title))) if column.least else want
        for column, want in zip(columns, wanted, strict=True)
    ]
    for at in sorted(range(len(columns)), key=lambda at: (columns[at].spare, at), reverse=True):
        if not columns[at].spare or _total(least) <= max_width:
            break
        widths[at] = least[at] = 0
    for narrowest in (least, [min(each, _NARROWEST) for each in least]):
        while _total(widths) > max_width:
            at = max(range(len(widths)), key=lambda at: (widths[at] > narrowest[at], widths[at]))
            if widths[at] <= narrowest[at]:
                break
            widths[at] -= 1
    return widths


def _total(widths: Sequence[int]) -> int:
    return sum(each + _GAP for each in widths if each) - _GAP


def _lines(row: Row, widths: Sequence[int], max_lines: int | None) -> list[str]:
    cells = [fold(each, to) if to else [] for each, to in zip(row, widths, strict=True)]
    if max_lines is not None and len(cells[-1]) > max_lines:
        last = fold(cells[-1][max_lines - 1], widths[-1] - 1)[0]
        cells[-1][max_lines - 1 :] = [f"{last}…"]
    return [
        (" " * _GAP)
        .join(pad(each, to) for each, to in zip(line, widths, strict=True) if to)
        .rstrip()
        for line in zip_longest(*cells, fillvalue="")
    ]
