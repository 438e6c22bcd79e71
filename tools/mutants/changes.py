"""Finds the mutants that the changes since an earlier release concern."""

import ast
import json
from collections.abc import Iterable, Iterator
from dataclasses import replace
from enum import StrEnum
from functools import cache
from pathlib import Path

from tools.mutants.mutant import Mutant
from tools.releases.history import run_in_tree

_Function = ast.FunctionDef | ast.AsyncFunctionDef
_PRINT_TABLE = """
import json
from tools.mutants.table import MUTANTS
print(json.dumps([[m.name, m.file, m.changes, m.tests, m.lab, m.narrow] for m in MUTANTS]))
"""


class Change(StrEnum):
    MUTANT = "new or changed mutant"
    CODE = "changed code"
    TEST = "changed test"


class _Source:
    """A file of a tree. Only Python files have functions."""

    def __init__(self, path: Path) -> None:
        self.text = path.read_text() if path.is_file() else ""
        self._module = ast.parse(self.text) if path.suffix == ".py" else None
        self._functions = list(_functions(self._module)) if self._module else []

    def code(self, function: str | None) -> list[str]:
        """Returns a function or the whole file in a form to compare. For Python, that form omits
        comments, docstrings and formatting."""
        if self._module is None:
            return [self.text]
        if function is None:
            return [_dump(self._module)]
        return [_dump(node) for name, node in self._functions if name == function]

    def functions_with(self, text: str) -> set[str | None]:
        """Returns the functions that contain a part of the text, and None if a part is outside
        all functions."""
        before, found, _ = self.text.partition(text)
        if not found:
            return {None}
        lines = enumerate(text.split("\n"), before.count("\n") + 1)
        return {self._function_at(number) for number, line in lines if line.strip()} or {None}

    def _function_at(self, line: int) -> str | None:
        for name, node in self._functions:
            first = min(each.lineno for each in (node, *node.decorator_list))
            if first <= line <= (node.end_lineno or first):
                return name
        return None

    def origin(self, name: str) -> tuple[str, str] | None:
        """Returns the file from which a name is imported, and its name there."""
        for node in self._module.body if self._module else ():
            if isinstance(node, ast.ImportFrom) and node.module:
                for alias in node.names:
                    if name == (alias.asname or alias.name):
                        return f"{node.module.replace('.', '/')}.py", alias.name
        return None


def _functions(
    parent: ast.Module | ast.ClassDef, prefix: str = ""
) -> Iterator[tuple[str, _Function]]:
    """Yields functions and methods, named as in pytest's IDs. A nested function is a part of the
    one around it."""
    for node in parent.body:
        if isinstance(node, _Function):
            yield prefix + node.name, node
        elif isinstance(node, ast.ClassDef):
            yield from _functions(node, f"{prefix}{node.name}::")


def _dump(tree: ast.AST) -> str:
    for node in ast.walk(tree):
        if isinstance(node, ast.Module | ast.ClassDef | _Function):
            node.body = [each for each in node.body if not _is_docstring(each)]
    return ast.dump(tree)


def _is_docstring(node: ast.stmt) -> bool:
    return isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)


class _Comparison:
    def __init__(self, earlier: Path, root: Path) -> None:
        self._earlier, self._root = earlier, root
        self._source = cache(_Source)

    def code_differs(self, mutant: Mutant) -> bool:
        source = self._source(self._root / mutant.file)
        functions = {each for old, _ in mutant.changes for each in source.functions_with(old)}
        return any(self._differs(mutant.file, function) for function in functions)

    def test_differs(self, test: str) -> bool:
        file, _, function = test.partition("[")[0].partition("::")
        source = self._source(self._root / file)
        if function and source.code(function):
            return self._differs(file, function)
        # A module that imports a test supplies its fixtures, so all of that module counts.
        origin = source.origin(function)
        return self._differs(file, None) or (origin is not None and self._differs(*origin))

    def _differs(self, file: str, function: str | None) -> bool:
        old, new = self._source(self._earlier / file), self._source(self._root / file)
        if not new.text or not new.code(function):
            return True  # nothing shows that it is unchanged
        return old.text != new.text and old.code(function) != new.code(function)


def _table_of(tree: Path) -> set[Mutant]:
    """Returns the mutants of a tree, without their descriptions."""
    rows = json.loads(run_in_tree(tree, "-c", _PRINT_TABLE))
    return {
        Mutant(name, "", file, tuple(map(tuple, changes)), tuple(tests), lab, narrow)
        for name, file, changes, tests, lab, narrow in rows
    }


def changed_mutants(table: Iterable[Mutant], earlier: Path, root: Path) -> dict[Mutant, Change]:
    """Returns the mutants whose definition, mutated function or test differs between two trees.

    A function that was moved or renamed differs. For code outside a function, such as a constant
    or a shell script, the whole file is compared.
    """
    known, comparison = _table_of(earlier), _Comparison(earlier, root)
    changed = {}
    for mutant in table:
        tests = (*mutant.tests, *(f"tests/{test}" for test in mutant.narrow.split()))
        if replace(mutant, off="") not in known:
            changed[mutant] = Change.MUTANT
        elif comparison.code_differs(mutant):
            changed[mutant] = Change.CODE
        elif any(map(comparison.test_differs, tests)):
            changed[mutant] = Change.TEST
    return changed
