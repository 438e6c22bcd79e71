"""Runs vastskyctl against a D-Bus service on a private bus, in a separate thread."""

import asyncio
import inspect
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from click.testing import CliRunner, Result

from tests.dbus.fake_cluster import FakeCluster
from tests.dbus.private_bus import private_bus
from tests.waiting import HANG_LIMIT_S
from vastskyd.cli.main import main
from vastskyd.dbus.job_objects import JobTracker
from vastskyd.dbus.server import serve
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import Job

Run = Callable[..., Result]
START_S = HANG_LIMIT_S
CHANGED = '{\n  "changed": true\n}\n'


def runner() -> CliRunner:
    """Returns a runner that captures standard error separately, also with click before 8.2."""
    options: dict[str, Any] = {"mix_stderr": False}
    known = inspect.signature(CliRunner).parameters
    return CliRunner(**{name: value for name, value in options.items() if name in known})


@pytest.fixture(scope="module")
def shared_bus(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A bus keeps nothing of closed connections, and each test starts its own service."""
    with private_bus(tmp_path_factory.mktemp("bus")) as address:
        yield address


@pytest.fixture
def bus_address(shared_bus: str, monkeypatch: pytest.MonkeyPatch) -> str:
    monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", shared_bus)
    return shared_bus


@contextmanager
def answering(bus_address: str) -> Iterator[FakeCluster]:
    """Runs the service for the duration of the context, and yields its fake cluster."""
    fake = FakeCluster()
    stop = asyncio.Event()
    ready = threading.Event()
    loop = asyncio.new_event_loop()

    async def run() -> None:
        server = await serve(fake, bus_address)
        ready.set()
        await stop.wait()
        await server.close()

    thread = threading.Thread(target=lambda: loop.run_until_complete(run()))
    thread.start()
    assert ready.wait(START_S)
    yield fake
    loop.call_soon_threadsafe(stop.set)
    thread.join(START_S)
    assert not thread.is_alive()
    loop.close()


@pytest.fixture
def cluster(bus_address: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeCluster]:
    """Starts the service and returns its fake cluster, which tests may modify. However slow
    vastskyctl is, it gets each of the job's `steps`."""
    show, shown = JobTracker.show, list[Job]()

    async def show_and_note(tracker: JobTracker, request: requests.ShowJob) -> views.JobList:
        shown.extend(filter(None, [request.seen]))
        answer = await show(tracker, request)
        shown.extend(answer.jobs)
        return answer

    monkeypatch.setattr(JobTracker, "show", show_and_note)
    with answering(bus_address) as fake:
        fake.shown_to_client = shown
        yield fake


@pytest.fixture
def run(cluster: FakeCluster) -> Run:
    """Returns a function that runs a command in a pipe, as in `run("volume", "list")`."""

    def invoke(*arguments: str, typed: str = "") -> Result:
        return runner().invoke(main, arguments, input=typed)

    return invoke


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shortens all pauses, and lifts the time limit of completion."""
    monkeypatch.setattr("vastskyd.cli.job_wait.PAUSE_S", 0.01)
    monkeypatch.setattr("vastskyd.cli.job_wait.RECONNECT_S", 0.0)
    monkeypatch.setattr("vastskyd.dbus.object_sync.FIRST_POLL_S", 3600.0)  # no requests of its own
    monkeypatch.setattr("vastskyd.dbus.job_objects.PAUSE_S", 0.01)
    monkeypatch.setattr("vastskyd.dbus.job_objects.RETRY_S", 0.01)
    monkeypatch.setattr("vastskyd.cli.completion.LIMIT_S", HANG_LIMIT_S)
    monkeypatch.setenv("TZ", "UTC")


@pytest.fixture
def attended(monkeypatch: pytest.MonkeyPatch) -> None:
    """Prints warnings and notes as on a terminal."""
    monkeypatch.setattr("vastskyd.cli.notices.is_attended", lambda: True)
