"""What all tests share: nothing is skipped in silence, and nothing is left behind."""

import asyncio
import contextlib
import gc
import inspect
import os
import signal
import subprocess
from collections.abc import AsyncIterator, Generator, Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from xdist.remote import Producer
from xdist.scheduler import LoadFileScheduling
from xdist.workermanage import WorkerController

from tests.rewriting import fixture_modules
from tests.stages import running_in, stage_of
from tests.tiers import mark_further_cases
from tools.slow_tests import SLOW_TESTS
from vastskyd.cli import notices

ROOT = Path(__file__).resolve().parent.parent
VAGRANT = ROOT / "tests/vagrant"
SHARED_CLUSTER = "tests/cluster"
SLOW_PATHS = ("tests/cockpit/", "tests/sim/", "tests/test_house.py")
PACKAGE_LIMIT_S = 900
SHARED_PROCESSES = ("shared_bus", "window")  # fixtures whose processes outlive a test

pytest.register_assert_rewrite(*fixture_modules())
notices.SYSLOG = os.devnull  # keeps warnings out of this machine's journal

# The seed is fixed, but Hypothesis also draws literals from the modules that a worker has imported,
# so examples can vary. Check each new property with `--hypothesis-profile thorough`.
settings.register_profile(
    "house",
    deadline=None,
    derandomize=True,
    suppress_health_check=[HealthCheck.too_slow],
    print_blob=True,
)
settings.register_profile(
    "thorough", settings.get_profile("house"), derandomize=False, max_examples=500
)
settings.load_profile("house")


def pytest_configure() -> None:
    # A shell starts background jobs with SIGINT ignored, and the programs that tests interrupt
    # would inherit that. A handler is not inherited.
    if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Modules and test items live until the end, so the garbage collector need not scan them."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.hookimpl(wrapper=True, tryfirst=True)  # pytest-asyncio replaces the items
def pytest_pycollect_makeitem() -> Generator[None, object, object]:
    cases = yield
    if cases and isinstance(cases, list):
        mark_further_cases(cases)
    return cases


@pytest.fixture(scope="session")
def debs() -> tuple[Path, ...]:
    """The Debian packages of this tree, built if need be."""
    return built("package")


@pytest.fixture(scope="session")
def rpms() -> tuple[Path, ...]:
    """The RPM packages of this tree, built if need be."""
    return built("rpm")


def built(command: str) -> tuple[Path, ...]:
    """The files that ./run makes, which installs what it needs for that."""
    done = subprocess.run(
        [ROOT / "run", command],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=PACKAGE_LIMIT_S,
        check=False,
    )
    if done.returncode != 0:
        pytest.fail(f"./run {command} failed:\n{done.stderr}", pytrace=False)
    return tuple(ROOT / line for line in done.stdout.splitlines())


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """What needs vagrant's machines is for ./run test-vagrant, which asks for it by name; ./run
    test says that it is left out."""
    if collection_path != VAGRANT:
        return None
    asked = (Path(word.partition("::")[0]).resolve() for word in config.args)
    return None if any(path.is_relative_to(VAGRANT) for path in asked) else True


class FileScheduling(LoadFileScheduling):
    """Gives each file to one worker, and all files that share a cluster to the same one: a second
    such cluster would take a quarter of two cores only by being there."""

    def _split_scope(self, nodeid: str) -> str:
        file = super()._split_scope(nodeid)
        folder = file.rpartition("/")[0]
        return folder if folder == SHARED_CLUSTER else file

    def _assign_work_unit(self, node: WorkerController) -> None:
        """Assigns slow files first, so that the workers finish together, and otherwise goes by
        path. xdist's order mixes the packages, which restarts their fixtures for each file."""
        first = min(self.workqueue, key=lambda scope: (not scope.startswith(SLOW_PATHS), scope))
        self.workqueue.move_to_end(first, last=False)
        super()._assign_work_unit(node)


def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> FileScheduling | None:
    return FileScheduling(config, log) if config.getvalue("dist") == "loadfile" else None


# --- nothing is skipped in silence ----------------------------------------------------------


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    with running_in(stage_of({marker.name for marker in item.iter_markers()})):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    _fail_forbidden_skip(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    _fail_forbidden_skip(report)
    return report


def _fail_forbidden_skip(report: pytest.TestReport | pytest.CollectReport) -> None:
    """The variable is not CI, which most services set even where the tests cannot be root."""
    forbidden = os.environ.get("VASTSKY_FAIL_ON_SKIP") == "1"
    if forbidden and report.skipped and not hasattr(report, "wasxfail"):
        reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else report.longrepr
        report.outcome = "failed"
        report.longrepr = f"skipped, which is a failure with VASTSKY_FAIL_ON_SKIP=1: {reason}"


# --- nothing is left behind -----------------------------------------------------------------


@pytest.hookimpl(tryfirst=True)  # before -m selects by marker
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    slow = set(SLOW_TESTS.read_text().splitlines())
    for item in items:
        if item.nodeid in slow:
            item.add_marker(pytest.mark.slow)
        if {"debs", "rpms"} & set(getattr(item, "fixturenames", ())):
            item.add_marker(pytest.mark.packages)
        if not isinstance(item, pytest.Function) or item.get_closest_marker("lab"):
            continue  # a lab's hosts outlive the test that started them again
        if "no_child_left" in item.fixturenames:
            continue  # the cases of a test share this list
        # First in, so that it looks after all other fixtures have cleaned up.
        item.fixturenames.insert(0, "no_child_left")
        if inspect.iscoroutinefunction(item.obj):
            item.fixturenames.insert(1, "no_task_left")


def _possible_children() -> list[str]:
    if not os.path.exists("/proc/thread-self/children"):  # needs CONFIG_PROC_CHILDREN
        return [name for name in os.listdir("/proc") if name.isdigit()]
    pids = []
    for thread in os.listdir("/proc/self/task"):
        with contextlib.suppress(OSError), open(f"/proc/self/task/{thread}/children") as listing:
            pids += listing.read().split()
    return pids


def _children() -> set[int]:
    """Children of this process that still run."""
    found = set()
    for pid in _possible_children():
        try:
            state, parent = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[:2]
        except (OSError, ValueError):
            continue  # it ended meanwhile
        if int(parent) == os.getpid() and state not in "ZX":
            found.add(int(pid))
    return found


@pytest.fixture
def no_child_left(request: pytest.FixtureRequest) -> Iterator[None]:
    for name in SHARED_PROCESSES:
        if name in request.fixturenames:
            request.getfixturevalue(name)
    before = _children()
    yield
    left = _children() - before
    if left:
        names = [Path(f"/proc/{pid}/cmdline").read_text().replace("\0", " ") for pid in left]
        pytest.fail(f"the test left processes behind: {names}", pytrace=False)


@pytest.fixture
async def no_task_left() -> AsyncIterator[None]:
    """Nor an error that nobody expected: vastskyd goes on after one, a test must not."""
    before = asyncio.all_tasks()
    faults: list[str] = []
    asyncio.get_running_loop().set_exception_handler(
        lambda _, context: faults.append(f"{context['message']} {context.get('exception')!r}")
    )
    yield
    if faults:
        pytest.fail(f"errors that nobody expected: {faults}", pytrace=False)
    for _ in range(3):  # those that were cancelled get their turn to end
        await asyncio.sleep(0)
    current = asyncio.current_task()
    left = [task for task in asyncio.all_tasks() - before if task is not current]
    if left:
        pytest.fail(f"the test left tasks behind: {left}", pytrace=False)
