"""The table of problems agrees with the code, the web console and the troubleshooting guide."""

import re
from functools import cache
from pathlib import Path

import pytest

from vastskyd.model.api.problems import ProblemKind, Remedy
from vastskyd.model.api.views import Problem

TOP = Path(__file__).resolve().parents[2]
TABLE = TOP / "vastskyd/model/api/problems.py"
GUIDE = (TOP / "docs/guide/troubleshooting.md").read_text()
SECTIONS = dict(each.split("\n", 1) for each in GUIDE.split("\n## "))


@cache
def source() -> str:
    """Returns the product without the table, and with its continued strings joined."""
    modules = (each for each in (TOP / "vastskyd").rglob("*.py") if each != TABLE)
    return re.sub(r"""["']\n +f?["']""", "", "".join(each.read_text() for each in modules))


def test_each_remedy_is_a_section_of_the_guide() -> None:
    assert {*Remedy} - SECTIONS.keys() == set()


@pytest.mark.parametrize("remedy", Remedy)
def test_section_has_a_remedy_for_each_of_its_kinds(remedy: Remedy) -> None:
    kinds = [kind for kind in ProblemKind if kind.row.remedy is remedy]
    assert kinds
    assert [kind for kind in kinds if f"`{kind}`" not in SECTIONS[remedy]] == []


def test_no_name_has_two_rows() -> None:
    assert len(ProblemKind.__members__) == len(ProblemKind)


def test_each_kind_is_used() -> None:
    assert set(re.findall(r"\bProblemKind\.([A-Z_]+)", source())) == set(ProblemKind.__members__)


def test_problems_are_created_only_from_the_table() -> None:
    assert re.findall(r"(?<!class )\bProblem\(.*", source()) == []


def test_phrases_of_the_index_occur_in_messages() -> None:
    """The state of a disk or a volume is a variable part of its message."""
    missing = [
        (kind, part)
        for kind in ProblemKind
        for phrase in kind.row.phrases
        for part in map(str.strip, phrase.split("…"))
        if part not in source() and part != f"is {kind.partition('-')[2]}"
    ]
    assert missing == []


def test_console_names_only_existing_kinds() -> None:
    scripts = (each.read_text() for each in (TOP / "cockpit").glob("*.js"))
    lines = (line for text in scripts if "problem.hint" in text for line in text.splitlines())
    comparisons = (line for line in lines if re.search(r"kind [!=]== |problem\.kind\)", line))
    named = {name for line in comparisons for name in re.findall(r'"([a-z]+-[a-z-]+)"', line)}
    assert "volume-unknown" in named
    assert named <= set(ProblemKind)


def test_problem_has_a_plain_name_and_the_severity_of_its_kind() -> None:
    problem = Problem.of(ProblemKind.DISK_HUNG, "it hangs", "retire it")
    assert (type(problem.kind), problem.kind, problem.severity) == (str, "disk-hung", "error")
