"""A mutant is a small change to one file that disables a safety mechanism."""

import ast
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Mutant:
    """`off` describes the resulting fault. `changes` are (old text, new text); each old text occurs
    exactly once. `tests` should detect it, fastest first. With `lab` they need guests, and `narrow`
    selects the contract tests to run there."""

    name: str
    off: str
    file: str
    changes: tuple[tuple[str, str], ...]
    tests: tuple[str, ...]
    lab: bool = False
    narrow: str = ""

    def stale(self, root: Path) -> str:
        """Returns why the mutant no longer applies, or an empty string."""
        text = (root / self.file).read_text()
        for old, _ in self.changes:
            if (count := text.count(old)) != 1:
                return f"{self.file} has this {count} times: {old!r}"
        if error := _syntax_error(self.file, self._changed(text)):
            return f"{self.file}: invalid syntax after the change: {error}"
        for test in self.tests:
            if missing := _missing(root, test):
                return missing
        return ""

    @contextmanager
    def applied(self, root: Path) -> Iterator[None]:
        path = root / self.file
        original = path.read_text()
        _rewrite(path, self._changed(original))
        try:
            yield
        finally:
            _rewrite(path, original)

    def _changed(self, text: str) -> str:
        for old, new in self.changes:
            text = text.replace(old, new)
        return text


def _rewrite(path: Path, text: str) -> None:
    path.write_text(text)
    # Python would not notice a change that keeps the size and is made within the same second.
    for bytecode in path.parent.glob(f"__pycache__/{path.stem}.*.pyc"):
        bytecode.unlink()


def _syntax_error(file: str, text: str) -> str:
    """Returns what is wrong with a Python module or a shell script. Other files are not checked."""
    if file.endswith(".py"):
        try:
            ast.parse(text)
        except SyntaxError as error:
            return str(error)
    elif file.endswith((".bash", ".sh")):
        command = ["bash", "-n", "-O", "extglob"]
        done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
        return done.stderr.strip() if done.returncode else ""
    return ""


def _missing(root: Path, test: str) -> str:
    file, _, name = test.partition("::")
    path = root / file
    if not path.exists():
        return f"there is no {file}"
    function = name.partition("[")[0]
    # A test that runs for several layouts is imported instead of defined.
    if function and not re.search(rf"def {function}\(|\n    {function},", path.read_text()):
        return f"there is no test {test}"
    return ""


def mutant(name: str, off: str, file: str, change: tuple[str, str], *tests: str) -> Mutant:
    return Mutant(name, off, file, (change,), tests)
