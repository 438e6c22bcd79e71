"""A release run selects each mutant whose definition, function or test has changed."""

from dataclasses import asdict, replace
from pathlib import Path

import pytest

from tools.mutants.changes import Change, changed_mutants
from tools.mutants.mutant import Mutant, mutant

FILES = {
    "guard.py": '''
LIMIT = 3

class Guard:
    @staticmethod
    def allows(count):
        """Checks a count."""
        def small():
            return count < LIMIT
        return small() and count > 0

    def other(self):
        return "method"

def allows():
    return "function"
''',
    "steps.bash": "mountpoint /srv || exit 1\necho done\n",
    "tests/test_guard.py": """
from tests.scenarios import test_shared
layout = "raid1"

@cases(1, 2)
def test_guard():
    assert "guard"

def test_other():
    assert "other"
""",
    "tests/scenarios.py": "def test_shared():\n    assert 'shared'\ndef helper():\n    pass\n",
    "tests/test_plain.py": "def test_plain():\n    assert 'plain'\n",
    "tests/test_guest.py": "def test_guest():\n    assert 'guest'\n",
}
PLAIN, CHECK = "tests/test_plain.py::test_plain", ("count < LIMIT", "True")
METHOD = mutant("method", "", "guard.py", CHECK, "tests/test_guard.py::test_guard[1]")
TABLE = (
    METHOD,
    mutant("constant", "", "guard.py", ("LIMIT = 3", "LIMIT = 9"), PLAIN),
    mutant("script", "", "steps.bash", ("exit 1", "true"), PLAIN),
    mutant("imported", "", "guard.py", CHECK, PLAIN, "tests/test_guard.py::test_shared"),
    mutant("whole-file", "", "guard.py", CHECK, "tests/test_guard.py"),
    Mutant("guest", "", "guard.py", (CHECK,), (PLAIN,), True, "test_guest.py::test_guest"),
    Mutant("two-changes", "", "guard.py", (CHECK, ('"function"', "0")), (PLAIN,)),
)
OF_THE_METHOD = "method imported whole-file guest two-changes"


def select(tmp_path: Path, edited: dict[str, str], table=TABLE) -> dict[str, Change]:
    rows = [asdict(each) for each in TABLE]
    released = {
        "tools/__init__.py": "",
        "tools/mutants/table.py": "from types import SimpleNamespace\n"
        f"MUTANTS = [SimpleNamespace(**row) for row in {rows}]",
    }
    for tree, files in (("old", FILES | released), ("new", FILES | edited)):
        for name, text in files.items():
            (tmp_path / tree / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / tree / name).write_text(text)
    changed = changed_mutants(table, tmp_path / "old", tmp_path / "new")
    return {each.name: change for each, change in changed.items()}


EDITS = {
    "docstring": ("guard.py", "Checks a count.", "Checks.", ""),
    "comment": ("guard.py", "class Guard:", "# A guard.\n\nclass Guard:", ""),
    "other-method": ("guard.py", '"method"', "1", "constant"),
    "function-of-that-name": ("guard.py", '"function"', '"function", 1', "constant two-changes"),
    "outer-function": ("guard.py", "count > 0", "count", f"constant {OF_THE_METHOD}"),
    "decorator": ("guard.py", "@staticmethod", "@cache", f"constant {OF_THE_METHOD}"),
    "renamed-class": ("guard.py", "class Guard", "class Gate", f"constant {OF_THE_METHOD}"),
    "stale": ("guard.py", "count < LIMIT", "count <= LIMIT", f"constant {OF_THE_METHOD}"),
    "script": ("steps.bash", "echo done", "echo", "script"),
    "test": ("tests/test_guard.py", '"guard"', "1", "method imported whole-file"),
    "cases": ("tests/test_guard.py", "1, 2", "1, 3", "method imported whole-file"),
    "other-test": ("tests/test_guard.py", '"other"', "1", "imported whole-file"),
    "imported-test": ("tests/scenarios.py", "'shared'", "1", "imported"),
    "beside-imported-test": ("tests/scenarios.py", "pass", "return", ""),
    "test-in-a-guest": ("tests/test_guest.py", "'guest'", "1", "guest"),
}


@pytest.mark.parametrize(("file", "old", "new", "selected"), EDITS.values(), ids=EDITS)
def test_an_edit_selects_the_mutants_that_it_concerns(tmp_path, file, old, new, selected):
    assert old in FILES[file]
    reason = Change.TEST if file.startswith("tests/") else Change.CODE
    found = select(tmp_path, {file: FILES[file].replace(old, new)})
    assert found == dict.fromkeys(selected.split(), reason)


@pytest.mark.parametrize(
    "fields",
    [
        {"name": "new"},
        {"file": "moved.py"},
        {"changes": (("count < LIMIT", "False"),)},
        {"tests": (PLAIN,)},
    ],
    ids=["new", "moved-function", "other-change", "other-test"],
)
def test_a_new_or_changed_mutant_of_unchanged_code_is_selected(tmp_path, fields):
    changed = replace(METHOD, **fields)
    found = select(tmp_path, {"moved.py": FILES["guard.py"]}, [changed])
    assert found == {changed.name: Change.MUTANT}


def test_a_new_description_selects_nothing(tmp_path):
    assert not select(tmp_path, {}, [replace(METHOD, off="other words")])
