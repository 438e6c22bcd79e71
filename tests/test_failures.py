"""The rows of docs/reference/failures.md match the tests of the fault matrix."""

import ast
import re
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
_ROW = re.compile(r"^\| ([a-z0-9-]+) \|", re.MULTILINE)


def _tests() -> set[str]:
    found = set()
    for path in (ROOT / "tests/cluster").rglob("test_matrix_*_lab.py"):
        for node in ast.parse(path.read_text()).body:
            if isinstance(node, ast.FunctionDef) and node.name.startswith("test_"):
                found.add(node.name.removeprefix("test_").replace("_", "-"))
    return found


def test_documented_faults_match_the_tests() -> None:
    rows = _ROW.findall((ROOT / "docs/reference/failures.md").read_text())
    assert sorted(rows) == sorted(_tests())
