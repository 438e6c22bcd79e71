"""Checks the text of a configuration file."""

import difflib
import re
import tomllib
import unicodedata
from collections.abc import Iterator
from operator import itemgetter
from pathlib import Path
from typing import Any

import msgspec

from vastskyd.config.pasted import plain
from vastskyd.config.settings import ALLOWED_VALUES, CHECKS, NAME_CHECKS, TABLES, Config, config_of
from vastskyd.config.toml_format import printable, written, written_key
from vastskyd.model.errors import InvalidError

_SHOWN_LENGTH = 80
_CONTINUED_MAX = 256
_LISTS = ("roles", "addresses", "auto_enroll")
_NOT_TOML = (ValueError, RecursionError)  # a number of 5000 digits is a plain ValueError
_POSITION = re.compile(r" \(at (?:line (\d+), column (\d+)|end of document)\)$")
_VALUE_MAY_END = re.compile("]|\"\"\"|'''")
_CORRECT_TOML = (
    'write each setting once, as in port = 8884, and text in straight quotes, as in rack = "r12"'
)


class Place(msgspec.Struct, frozen=True):
    """A line of a file. Line 0 stands for the whole file."""

    file: Path
    line: int

    def __str__(self) -> str:
        return f"{self.file}:{self.line}" if self.line else str(self.file)


class Setting(msgspec.Struct, frozen=True):
    """A setting with an allowed value."""

    key: str
    value: Any
    place: Place


class Mistake(msgspec.Struct, frozen=True):
    """An error in a configuration file, with a suggested correction. `key` is the affected setting,
    or empty if any setting may be affected."""

    place: Place
    key: str
    wrong: str
    correction: str

    def __str__(self) -> str:
        return f"{self.place}: {self.wrong}; {self.correction}"


def check_text(file: Path, text: str) -> Iterator[Setting | Mistake]:
    """Yields the settings and the mistakes in a text, in the order of its lines. If the text is not
    TOML, yields only the first syntax error."""
    text = plain(text)
    try:
        settings = _settings(text)
    except _NOT_TOML as error:
        yield _syntax_error(file, text, error)
        return
    for line, key, value in settings:
        place = Place(file, line)
        if key not in ALLOWED_VALUES:
            yield _unknown_setting(place, key, value)
        elif _is_allowed(key, value):
            yield Setting(key, value, place)
        else:
            yield from _wrong_values(place, key, value)


def impossible_names(setting: Setting) -> Iterator[str]:
    """Yields a warning for each element of the setting that nothing can have as its name."""
    for name in setting.value if setting.key in NAME_CHECKS else ():
        try:
            NAME_CHECKS[setting.key](name)
        except InvalidError as error:
            wrong = f"{_shortened(written(name))} in {setting.key} is not a name, and is ignored"
            yield f"{setting.place}: {wrong}; {error.hint}"


def _settings(text: str) -> list[tuple[int, str, Any]]:
    """Returns the line, the dotted key and the value of each setting in a TOML text."""
    values = dict(_flat(tomllib.loads(text)))
    lines: dict[str, int] = {}
    last = 1
    for last, tables in _statements(text):
        for key, _ in _flat(tables):
            lines.setdefault(key, last)
    found = [(lines.get(key, last), key, values[key]) for key in values]
    return sorted(found, key=itemgetter(0))


def _flat(table: dict[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Yields the dotted key and the value of each setting in a table and the tables below it."""
    for name, value in table.items():
        key = prefix + written_key(name)
        if isinstance(value, dict) and (value or key in TABLES):
            yield from _flat(value, f"{key}.")
        else:
            yield key, value


def _statements(text: str) -> Iterator[tuple[int, dict[str, Any]]]:
    """Yields the first line of each TOML statement, and the tables that the statement creates.
    After a syntax error, and after a value that seems to end more than 256 times, the rest of the
    text counts as one statement that creates none."""
    # tomllib does not return line numbers, so each statement is parsed separately.
    header = statement = ""
    first = 1
    continued = 0
    for number, line in enumerate(text.split("\n"), 1):
        statement += f"{line}\n"
        if number > first and not _VALUE_MAY_END.search(line):
            continue  # for speed with long lists
        is_header = statement.lstrip().startswith("[")
        try:
            yield first, tomllib.loads(statement if is_header else header + statement)
        except _NOT_TOML:  # the value continues on the next line
            continued += 1
            if continued > _CONTINUED_MAX:
                break
            continue
        continued = 0
        header = statement if is_header else header
        statement = ""
        first = number + 1
    if statement:
        yield first, {}


def _syntax_error(file: Path, text: str, error: BaseException) -> Mistake:
    position = _POSITION.search(str(error))
    *_, (number, _) = _statements(text)  # an unclosed value has no position, but it comes last
    reason = "number too long, or brackets nested too deeply"
    if position:
        reason = str(error)[: position.start()]
        number = int(position[1] or number)
    line = text.split("\n")[number - 1]
    character = line[int(position[2]) - 1 :][:1] if position and position[2] else ""
    if not character.isascii():
        reason = f"{printable(character)} is {unicodedata.name(character, 'unknown')}"
    wrong = f"not TOML ({reason}): {_shortened(printable(line.strip()))}"
    return Mistake(Place(file, number), "", wrong, _syntax_advice(text, number))


def _syntax_advice(text: str, number: int) -> str:
    """Returns the allowed values of the setting whose value is malformed in this line."""
    *_, (first, tables) = _statements(text)
    lines = text.split("\n")
    name, equals, _ = lines[first - 1].partition("=")
    if tables or first > number or not equals:
        return _CORRECT_TOML
    try:
        *_, (_, key, _) = _settings("\n".join([*lines[: first - 1], f"{name}= 0"]))
    except _NOT_TOML:
        return _CORRECT_TOML
    return _advice(key) if key in ALLOWED_VALUES else _CORRECT_TOML


def _advice(key: str) -> str:
    correction = f"write {ALLOWED_VALUES[key]}"
    default = Config().value_of(key)
    if default and key not in TABLES:
        correction += f", as in {key.rpartition('.')[2]} = {written(default)}"
    return correction


def _unknown_setting(place: Place, key: str, value: Any) -> Mistake:
    wrong = f"there is no option {_shortened(key)}"
    written_in, _, name = key.rpartition(".")
    # If two settings share a name, prefer the one in this table, otherwise the first.
    by_distance = sorted(ALLOWED_VALUES, key=lambda each: each.rpartition(".")[0] != written_in)
    known = {each.rpartition(".")[2]: each for each in reversed(by_distance)}
    close = difflib.get_close_matches(name, known, 1)
    if not close:
        return Mistake(place, key, wrong, "vastskyd.toml(5) lists all options")
    meant = known[close[0]]
    table = meant.rpartition(".")[0]
    if name != close[0] or meant in TABLES:
        correction = f"did you mean {meant}?"
    else:
        correction = f"write {name} " + (f"below [{table}]" if table else "above the first table")
    if not _is_allowed(meant, value):
        correction += f" ({ALLOWED_VALUES[meant]})"
    return Mistake(place, meant, wrong, correction)


def _wrong_values(place: Place, key: str, value: Any) -> Iterator[Mistake]:
    """Yields a mistake for each wrong element of a list, or one for the whole value."""
    correction = _advice(key)
    elements = value if key in _LISTS and isinstance(value, list) else []
    wrong = [each for each in elements if not _is_allowed(key, [each])]
    for each in wrong or [value]:
        verb = "have" if wrong else "be"
        yield Mistake(place, key, f"{key} cannot {verb} {_shortened(written(each))}", correction)


def _is_allowed(key: str, value: Any) -> bool:
    try:
        config = config_of({key: value})
        return key not in CHECKS or CHECKS[key](config)
    except (msgspec.ValidationError, ValueError, RecursionError, InvalidError):
        return False


def _shortened(text: str) -> str:
    return text if len(text) <= _SHOWN_LENGTH else f"{text[: _SHOWN_LENGTH - 3]}..."
