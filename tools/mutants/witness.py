"""A pytest plugin that records the test, location and kind of the first failure.

Only a failed assertion kills a mutant. Any other exception merely shows that the mutant is broken.
"""

import json
import os
from collections.abc import Generator
from pathlib import Path

import pytest

import vastskyd

REPORT = "VASTSKY_WITNESS"


def pytest_configure(config: pytest.Config) -> None:
    """Refuses to run if an installed vastskyd shadows the mutated copy."""
    home = Path(vastskyd.__file__).resolve().parents[1]
    if home != config.rootpath.resolve():
        raise pytest.UsageError(f"vastskyd is imported from {home}, not from the copy")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Runs the `long` cases last, because a default case usually detects the mutant."""
    items.sort(key=lambda item: item.get_closest_marker("long") is not None)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    path = Path(os.environ[REPORT])
    if report.failed and call.excinfo is not None and not path.exists():
        error, items = call.excinfo.value, item.session.items
        found = {
            "test": item.nodeid,
            "ran": [each.nodeid for each in items[: items.index(item) + 1]],
            "where": _where(item, call.excinfo),
            "kind": type(error).__name__,
            "assertion": is_assertion(error),
            "message": (str(error).splitlines() or [""])[0][:200],
        }
        path.write_text(json.dumps(found))
    return report


def is_assertion(error: BaseException) -> bool:
    if isinstance(error, BaseExceptionGroup):
        return all(is_assertion(each) for each in error.exceptions)
    return isinstance(error, AssertionError | pytest.fail.Exception)


def _where(item: pytest.Item, excinfo: pytest.ExceptionInfo[BaseException]) -> str:
    """Returns the innermost traceback line in a test file."""
    root = item.config.rootpath
    for entry in reversed(excinfo.traceback):
        path = Path(entry.path)
        if path.is_relative_to(root / "tests"):
            return f"{path.relative_to(root)}:{entry.lineno + 1}"
    return item.nodeid
