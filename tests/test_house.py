"""The house rules, as tests."""

import ast
import re
import subprocess
import sys
import tomllib
from collections import Counter
from pathlib import Path
from typing import TypeGuard

import pytest

import vastskyd

ROOT = Path(__file__).resolve().parent.parent
TOOLS = Path(sys.executable).parent
TOOL_LIMIT_S = 600
LINES_MAX = 600
MODULES_MAX = 30
MODULES = sorted((ROOT / "vastskyd").rglob("*.py"))


def check(*command: str) -> None:
    """Fails with what the tool says, and nothing else."""
    done = subprocess.run(
        [TOOLS / command[0], *command[1:]],
        cwd=ROOT,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=TOOL_LIMIT_S,
        check=False,
    )
    if done.returncode != 0:
        said = done.stdout.strip() or f"exit {done.returncode}, and no word"
        pytest.fail(f"{' '.join(command)}:\n{said}", pytrace=False)


def test_ruff_finds_nothing() -> None:
    check("ruff", "check", "--output-format=concise", ".")


def test_code_is_formatted() -> None:
    check("ruff", "format", "--check", ".")


def test_types_are_right() -> None:
    check("mypy")


def test_imports_go_down() -> None:
    check("lint-imports")


def is_enumeration(node: ast.stmt) -> TypeGuard[ast.ClassDef]:
    bases = node.bases if isinstance(node, ast.ClassDef) else []
    return any(ast.unparse(each).endswith("Enum") for each in bases)


def lines_outside_tables(path: Path) -> int:
    """Counts a module's lines. A table, which is an assignment at module level, counts as one. So
    does each row of a table that is an enumeration."""
    text = path.read_text()
    top = ast.parse(text).body
    rows = [row for each in top if is_enumeration(each) for row in each.body]
    tables = (each for each in (*top, *rows) if isinstance(each, ast.Assign | ast.AnnAssign))
    return text.count("\n") - sum((each.end_lineno or each.lineno) - each.lineno for each in tables)


def test_modules_are_short_apart_from_tables() -> None:
    candidates = (path for path in MODULES if path.read_text().count("\n") > LINES_MAX)
    sizes = {path: lines_outside_tables(path) for path in candidates}
    long = [f"{path.relative_to(ROOT)}: {n} lines" for path, n in sizes.items() if n > LINES_MAX]
    assert not long, f"split modules of more than {LINES_MAX} lines by subject: {long}"


def test_packages_have_few_modules() -> None:
    sizes = Counter(path.parent for path in MODULES)
    large = [f"{path.relative_to(ROOT)}: {n}" for path, n in sizes.items() if n > MODULES_MAX]
    assert not large, f"split packages of more than {MODULES_MAX} modules by subject: {large}"


def test_shell_scripts_can_be_read() -> None:
    autopkgtests = ("packaging/debian/tests/smoke", "packaging/debian/tests/cluster")
    others = (".ci/run", "tests/vagrant/with-libvirt")
    packaged = (
        "packaging/install-system-files",
        "packaging/refuse-removal",
        "packaging/remove-guards",
    )
    for script in ("run", *others, *packaged, *autopkgtests):
        subprocess.run(["bash", "-n", ROOT / script], check=True)


def test_package_has_the_version_of_the_program() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    changelog = (ROOT / "packaging/debian/changelog").read_text()
    newest = re.match(r"vastskyd \((.+?)\)", changelog)
    assert newest is not None
    assert newest[1] == project["version"] == vastskyd.__version__


def test_the_upgrade_command_selects_this_version() -> None:
    """The shell sorts 0.10.0 before 0.9.0, and apt installs the last of several versions."""
    guide = (ROOT / "docs/guide/upgrading.md").read_text()
    assert re.findall(r"--only-upgrade (\./\S+)", guide) == [f"./*_{vastskyd.__version__}_all.deb"]


def test_every_dependency_is_explained() -> None:
    text = (ROOT / "pyproject.toml").read_text()
    project = tomllib.loads(text)["project"]
    extras = project["optional-dependencies"]
    for_users = [each for name in extras.keys() - {"dev", "vagrant"} for each in extras[name]]
    explained = "".join(re.findall(r"^(.+)  # ", text, re.M))
    missing = [each for each in [*project["dependencies"], *for_users] if each not in explained]
    assert not missing, f"pyproject.toml has no comment that says why: {missing}"
