"""Prints the answer to a request: once, or with --watch every two seconds."""

import io
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import redirect_stdout
from functools import partial
from typing import Any

import click

from vastskyd.cli.connect import connect
from vastskyd.cli.options import json_option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.text import format_time, has_screen, plain, print_json, say
from vastskyd.cli.output.wrap import terminal_size, width
from vastskyd.model.api.requests import UserRequest
from vastskyd.model.errors import UnreachableError
from vastskyd.model.record import Record

INTERVAL_S = 2.0

type Print[A: Record] = Callable[[A], None]


def watch_options(command: Callable[..., None]) -> Callable[..., None]:
    """Adds --watch and --json, for `print_answer`."""
    watch = click.option("--watch", is_flag=True, help="Refresh every two seconds until Ctrl-C.")
    return watch(json_option(command))


def print_answer[A: Record](ask: Callable[[], A], show: Print[A], *, watch: bool = False) -> None:
    """Prints the result of `ask`, with `show` or as JSON. With `watch` it repeats, even while the
    manager is unreachable, and prints one JSON object per line."""
    if as_json := wants_json():
        show = partial(print_json, one_line=True) if watch else print_json
    if not watch:
        show(ask())
    elif as_json or not has_screen():
        _repeat(ask, show if as_json else _with_blank_line(show), _print_error)
    else:
        click.clear()
        _repeat(ask, _drawn(show), lambda error: _draw([plain(f"vastskyctl: {error.message}")]))


def print_query(request: UserRequest, show: Print[Any], *, watch: bool = False) -> None:
    """Connects to vastskyd, and prints its answer to the request like `print_answer`."""
    with connect() as client:
        print_answer(lambda: client.ask(request, request.ANSWER), show, watch=watch)


def _repeat[A: Record](
    ask: Callable[[], A], show: Print[A], report: Callable[[UnreachableError], None]
) -> None:
    while True:
        try:
            show(ask())
        except UnreachableError as error:
            report(error)
        sys.stdout.flush()
        time.sleep(INTERVAL_S)


def _print_error(error: UnreachableError) -> None:
    say(f"vastskyctl: {error.message}", err=True)


def _with_blank_line[A: Record](show: Print[A]) -> Print[A]:
    def print_it(answer: A) -> None:
        show(answer)
        say()

    return print_it


class _Page(io.StringIO):
    """Buffers output for a terminal. It claims to be one, so that colours are kept."""

    def isatty(self) -> bool:
        return True


def _drawn[A: Record](show: Print[A]) -> Print[A]:
    def draw(answer: A) -> None:
        page = _Page()
        with redirect_stdout(page):
            show(answer)
        _draw(page.getvalue().rstrip("\n").split("\n"))

    return draw


def _draw(lines: Sequence[str]) -> None:
    """Overwrites the screen in a single write, so that it does not flicker."""
    size = terminal_size()
    title = f"{format_time(time.time())}  refreshed every {INTERVAL_S:g} s; Ctrl-C to quit"
    page = fit([title, "", *lines], size.columns, size.lines - 1)
    sys.stdout.write("\x1b[H" + "".join(f"{line}\x1b[K\n" for line in page) + "\x1b[J")


def fit(lines: Sequence[str], columns: int, rows: int) -> list[str]:
    """Returns the lines that fit the screen. If some do not, the last line says how many."""
    heights = [max(1, -(-width(line) // max(columns, 1))) for line in lines]
    if sum(heights) <= rows:
        return list(lines)
    kept = 0
    while kept < len(lines) and sum(heights[: kept + 1]) < rows:
        kept += 1
    return [*lines[:kept], f"... {len(lines) - kept} more lines"]
