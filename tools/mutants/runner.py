"""Applies one mutant at a time to a copy of the tree, and runs its tests."""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum
from functools import cached_property
from pathlib import Path
from typing import Any

from tools.mutants.mutant import Mutant
from tools.mutants.witness import REPORT

ROOT = Path(__file__).resolve().parents[2]
LIMIT_S = 300.0
LAB_LIMIT_S = 2400.0
_LEFT_OUT = shutil.ignore_patterns(
    ".git", ".venv", "build", "__pycache__", ".hypothesis", ".mypy_cache", ".ruff_cache",
    ".pytest_cache", "*.egg-info",
)  # fmt: skip
_PASSED, _FAILED = 0, 1
_POLL_S = 0.1
STOPPING = threading.Event()
"""Makes the runs of all threads end their tests, and raise KeyboardInterrupt."""


class Verdict(StrEnum):
    KILLED = "killed"
    SURVIVED = "SURVIVED"
    STALE = "STALE"
    CRASHED = "CRASHED"  # no assertion failed, something else did
    LATE = "LATE"


@dataclass(frozen=True)
class Outcome:
    mutant: Mutant
    verdict: Verdict
    said: str
    took_s: float = 0.0
    ran: tuple[str, ...] = ()


@dataclass(frozen=True)
class _Run:
    status: int | None
    output: str
    took_s: float
    witness: dict[str, Any]


class Copies(threading.local):
    """Gives each thread one copy of the tree for all its mutants, because compiling the modules
    takes longer than most tests."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    @cached_property
    def tree(self) -> Path:
        tree = Path(tempfile.mkdtemp(dir=self._directory)) / "tree"
        shutil.copytree(ROOT, tree, ignore=_LEFT_OUT, symlinks=True)
        return tree


def unmutated(copies: Copies, killed: Sequence[Outcome]) -> str:
    """Repeats the tests up to each kill on the unmodified tree. Returns their output if they
    fail, in which case the kills prove nothing."""
    for lab, limit_s in ((False, LIMIT_S), (True, LAB_LIMIT_S)):
        group = [each for each in killed if each.mutant.lab == lab]
        runs = sorted(each.ran for each in group)
        if tests := list(dict.fromkeys(test for ran in runs for test in ran)):
            narrow = " ".join(sorted({each.mutant.narrow for each in group} - {""}))
            done = _pytest(copies.tree, tests, narrow, limit_s * len(runs))
            if done.status != _PASSED:
                return done.output or "the tests ended without output"
    return ""


def tried(copies: Copies, mutant: Mutant) -> Outcome:
    if why := mutant.stale(copies.tree):
        return Outcome(mutant, Verdict.STALE, why)
    limit_s = LAB_LIMIT_S if mutant.lab else LIMIT_S
    with mutant.applied(copies.tree):
        done = _pytest(copies.tree, ["-x", *mutant.tests], mutant.narrow, limit_s)
    seen = done.witness
    if done.status is None:
        return Outcome(mutant, Verdict.LATE, "the tests timed out", done.took_s)
    if done.status == _PASSED:
        return Outcome(mutant, Verdict.SURVIVED, ", ".join(mutant.tests), done.took_s)
    if done.status != _FAILED or not seen:
        return Outcome(mutant, Verdict.CRASHED, done.output[-2000:], done.took_s)
    where = f"{seen['test']} ({seen['where']}: {seen['kind']}: {seen['message']})"
    verdict = Verdict.KILLED if seen["assertion"] else Verdict.CRASHED
    return Outcome(mutant, verdict, where, done.took_s, tuple(seen["ran"]))


def _pytest(tree: Path, arguments: Sequence[str], narrow: str, limit_s: float) -> _Run:
    if STOPPING.is_set():
        raise KeyboardInterrupt
    witness = tree.parent / "witness.json"
    witness.unlink(missing_ok=True)
    environment = os.environ | {
        "CI": "1",  # hypothesis tries the same examples each time
        "VASTSKY_FAIL_ON_SKIP": "1",
        "PYTHONPATH": str(tree),
        "PYTHONDONTWRITEBYTECODE": "",
        "VASTSKY_CONTRACT_ONLY": narrow,
        REPORT: str(witness),
    }
    command = (sys.executable, "-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider")
    began_s = time.monotonic()
    with subprocess.Popen(
        [*command, "-m", "", "-p", "tools.mutants.witness", *arguments],
        cwd=tree,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    ) as process:
        status, output = _wait(process, began_s + limit_s)
    if STOPPING.is_set():
        raise KeyboardInterrupt
    found = json.loads(witness.read_text()) if witness.exists() else {}
    return _Run(status, output, time.monotonic() - began_s, found)


def _wait(process: "subprocess.Popen[str]", end_s: float) -> tuple[int | None, str]:
    while time.monotonic() < end_s and not STOPPING.is_set():
        with suppress(subprocess.TimeoutExpired):
            output, _ = process.communicate(timeout=_POLL_S)
            return process.returncode, output
    return None, _ended(process)


def _ended(process: "subprocess.Popen[str]") -> str:
    # SIGINT comes first, so that the tests stop their guests and servers.
    for number in (signal.SIGINT, signal.SIGKILL):
        os.killpg(process.pid, number)
        try:
            return process.communicate(timeout=30)[0]
        except subprocess.TimeoutExpired:
            continue
    return ""
