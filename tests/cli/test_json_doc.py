"""Checks that docs/reference/json.md names the type that each command prints with `--json`."""

import re
from pathlib import Path

from msgspec import inspect

from tests.cli.command_fixtures import PRINTED
from tools.docgen.json_types import type_word
from vastskyd.model.record import Record

PAGE = Path(__file__).resolve().parents[2] / "docs/reference/json.md"


def members(record: type[Record]) -> list[tuple[str, str]]:
    """Returns the name and the JSON type of each member."""
    described = inspect.type_info(record)
    assert isinstance(described, inspect.StructType)
    return [(field.name, type_word(field.type)) for field in described.fields]


def test_every_command_is_listed_with_its_types() -> None:
    table = PAGE.read_text().partition("\n## What each command prints\n")[2].partition("\n## ")[0]
    documented = {
        command: set(re.findall(r"\[(\w+)\]", types))
        for command, types in re.findall(r"^\| `([^`]+)` \| (.*) \|$", table, re.M)
    }
    assert documented == PRINTED
