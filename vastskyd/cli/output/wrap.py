"""Wraps long lines at the terminal's width, but never inside a quoted command."""

import os
import re
import sys
import unicodedata
from collections.abc import Sequence
from contextlib import suppress
from typing import TextIO

import click

# A word with its leading spaces. A command in backticks, or in click's quotes, is one word.
_WORD = re.compile(r" *(?:`[^`]*`|'vastsky\w+ [^']*'|[^ ])+")
_HANG = 2  # the indent of continuation lines
_DEFAULT_SIZE = (80, 24)  # columns and lines


def stream_width(stream: TextIO) -> int | None:
    if not stream.isatty() or os.environ.get("TERM") == "dumb":
        return None
    try:
        columns = int(os.environ.get("COLUMNS", "0"))
        return max(columns, 0) or os.get_terminal_size(stream.fileno()).columns or None
    except (OSError, ValueError):  # text that `watch` collects and draws later
        return terminal_size().columns


def terminal_size() -> os.terminal_size:
    """Like shutil.get_terminal_size. shutil is slow to import, because it loads the compressors."""
    found: Sequence[int] = (0, 0)
    with suppress(AttributeError, OSError, ValueError):  # closed, or no terminal
        found = os.get_terminal_size(sys.__stdout__.fileno())  # type: ignore[union-attr]
    columns = _size_from_environment("COLUMNS") or found[0] or _DEFAULT_SIZE[0]
    return os.terminal_size(
        (columns, _size_from_environment("LINES") or found[1] or _DEFAULT_SIZE[1])
    )


def _size_from_environment(name: str) -> int:
    try:
        return max(0, int(os.environ.get(name, "")))
    except ValueError:
        return 0


def wrapped(text: str, max_width: int | None, hang: int | None = None) -> str:
    """Wraps the text to `max_width`, keeping long words and quoted commands intact. Continuation
    lines are indented by `hang`, or by two more than the first line."""
    if max_width is None:
        return text
    return "\n".join(
        part for line in text.split("\n") for part in _wrap_line(line, max_width, hang)
    )


def _wrap_line(line: str, max_width: int, hang: int | None) -> list[str]:
    if width(line) <= max_width:
        return [line]
    indent = " " * (len(line) - len(line.lstrip(" ")) + _HANG if hang is None else hang)
    if len(indent) > max_width // 2:
        indent = " " * _HANG
    lines = [""]
    for word in _WORD.findall(line):
        if lines[-1].strip() and width(lines[-1]) + width(word) > max_width:
            lines.append(indent + word.lstrip(" "))
        else:
            lines[-1] += word
    return lines


def fold(text: str, max_width: int) -> list[str]:
    """Wraps the text to `max_width` (at least 2), splitting words that are too long."""
    if width(text) <= max_width:
        return [text]
    lines = []
    for line in wrapped(click.unstyle(text), max_width, hang=0).split("\n"):
        while width(line) > max_width:
            end = next(at for at in range(max_width, 0, -1) if width(line[:at]) <= max_width)
            lines.append(line[:end])
            line = line[end:]  # noqa: PLW2901
        lines.append(line)
    return lines


def width(text: str) -> int:
    """Returns the width of the text on a terminal, where colours take no space."""
    shown = click.unstyle(text)
    return len(shown) if shown.isascii() else sum(map(_char_width, shown))


def pad(text: str, to: int) -> str:
    return text + " " * (to - width(text))


def _char_width(char: str) -> int:
    if unicodedata.category(char) in ("Mn", "Me", "Cf"):
        return 0
    return 2 if unicodedata.east_asian_width(char) in ("W", "F") else 1
