"""A pytest plugin for resumable runs: `--results DIRECTORY` records the result of each file, and
deselects files that already have one. A recorded failure fails every later run, and is not retried.
A test with the marker `resumable` has a result of its own.

./run names the directory after the contents of the tree. With xdist, use `--dist loadfile`.
"""

from collections import Counter, defaultdict
from collections.abc import Generator
from pathlib import Path
from urllib.parse import quote

import pytest

SUFFIX = ".result"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--results", type=Path, metavar="DIRECTORY", help="record and resume there")


def pytest_configure(config: pytest.Config) -> None:
    if directory := config.getoption("results"):
        config.pluginmanager.register(Results(directory.resolve()))


class Results:
    """A result lists the ids of the file's failed tests, one per line."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._resumable: set[str] = set()
        self._remaining: Counter[Path] = Counter()
        self._failed: defaultdict[Path, set[str]] = defaultdict(set)

    def _path(self, test_id: str) -> Path:
        file, _, name = test_id.partition("::")
        unit = f"{file}/{quote(name, safe='[]')}" if test_id in self._resumable else file
        return self._directory / (unit + SUFFIX)

    def _recorded(self) -> list[list[str]]:
        paths = sorted(self._directory.rglob(f"*{SUFFIX}"))
        return [path.read_text().splitlines() for path in paths]

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, config, items: list[pytest.Item]) -> None:
        self._resumable = {item.nodeid for item in items if item.get_closest_marker("resumable")}
        finished = {item for item in items if self._path(item.nodeid).exists()}
        config.hook.pytest_deselected(items=list(finished))
        items[:] = [item for item in items if item not in finished]
        self._remaining.update(self._path(item.nodeid) for item in items)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self._failed[self._path(report.nodeid)].add(report.nodeid)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        outcome = yield
        path = self._path(item.nodeid)
        self._remaining[path] -= 1
        if not self._remaining[path]:
            path.parent.mkdir(parents=True, exist_ok=True)
            partial = path.with_suffix(".new")
            partial.write_text("".join(f"{each}\n" for each in sorted(self._failed[path])))
            partial.rename(path)
        return outcome

    def pytest_sessionfinish(self, session: pytest.Session, exitstatus: int) -> None:
        recorded = self._recorded()
        if recorded and exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED):
            session.exitstatus = (
                pytest.ExitCode.TESTS_FAILED if any(recorded) else pytest.ExitCode.OK
            )

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        recorded = self._recorded()
        terminalreporter.section(f"recorded: {len(recorded)} results, {recorded.count([])} passed")
        for failed in recorded:
            for test_id in failed:
                terminalreporter.line(f"recorded failure: {test_id}")
