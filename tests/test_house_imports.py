"""Code that tests share is in fixture modules."""

import re

from tests.rewriting import ROOT


def test_no_module_imports_a_test_module() -> None:
    paths = [*ROOT.glob("tests/**/*.py"), *ROOT.glob("tools/**/*.py")]
    tests = {path.stem for path in paths if path.stem.startswith("test_")}
    imports = re.compile(r"^ *(?:from \S+ )?import (?:\([^)]*|[^#\n]*)", re.MULTILINE)
    found = [
        f"{path.relative_to(ROOT)} imports {name}"
        for path in paths
        for statement in imports.findall(path.read_text())
        for name in tests.intersection(re.findall(r"\w+", statement))
    ]
    assert not found, f"move shared code to tests/sim/fixtures/ or a *_fixtures.py: {found}"
