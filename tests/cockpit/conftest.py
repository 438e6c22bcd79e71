"""Provides a simulated cluster, and its page in a browser that all tests share."""

import contextlib
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.cockpit.browser import Browser, browser
from tests.requirements import require_program
from tests.stages import check_packages
from tools.ui.stage import PAGE, Stage, find_cockpit, stage
from vastskyd.dbus.backend import Cluster
from vastskyd.model.errors import NotFoundError
from vastskyd.simulator.live.cluster import ALL_ROLES, THREE_HOSTS
from vastskyd.simulator.live.host import SimulatedHost

SPEED = 20.0
# host3 has the least space, so the first volume has no replica there.
SHAPE = THREE_HOSTS | {"host3": (THREE_HOSTS["host3"][0], 1)}

Show = Callable[..., "Shown"]


class Shown:
    """The browser, and the servers behind its page."""

    def __init__(self, there: Stage, window: Browser) -> None:
        self.stage = there
        self.browser = window

    def go(self, place: str = "") -> Browser:
        """Loads a page, as in `go("volumes/data")`."""
        if self.browser.run("return location.origin") == self.stage.url:
            self.browser.open("about:blank")  # a new fragment alone would not reload it
        self.browser.open(f"{self.stage.url}{PAGE}#/{place}")
        return self.browser


@pytest.fixture(scope="package")
def cockpit_installed() -> None:
    require_program("dbus-daemon", "dbus-daemon")
    require_program("msgfmt", "gettext")
    check_packages("cockpit-ws", "cockpit-bridge", "cockpit-system")
    try:
        find_cockpit()
    except NotFoundError as error:
        pytest.skip(f"{error.message}: {error.hint}")


@pytest.fixture(scope="package")
def window(cockpit_installed: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with browser(tmp_path_factory.mktemp("browser")) as shared:
        shared.fail_on_disconnect()
        shared.scale_timers()
        yield shared


@pytest.fixture
def show(window: Browser) -> Iterator[Show]:
    """Returns a function that serves the page of a cluster. The page must log no errors."""
    with contextlib.ExitStack() as stack:
        # tmp_path can be too long for the name of a socket.
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))

        def begin(
            cluster: Cluster, *, language: str = "en",
            installed: Path | None = None, trusted: frozenset[int] | None = None,
        ) -> Shown:  # fmt: skip
            there = stack.enter_context(
                stage(cluster, folder, installed=installed, trusted=trusted)
            )
            window.reset(language)
            stack.callback(lambda: print((folder / "cockpit.log").read_text()))
            return Shown(there, window)

        yield begin
        assert window.errors() == []


@pytest.fixture
def host() -> Iterator[SimulatedHost]:
    """The first host of a cluster of three, whose disks are enrolled."""
    # One manager, because the tests show its outage and add the others in the console. Two
    # copies, so that a host is left for rebuilds and moves.
    with SimulatedHost(SHAPE, one_manager=True, auto_copies=False, speed=SPEED).running() as there:
        yield there
        there.do(lambda cluster: cluster.world.check())


@pytest.fixture
def single() -> Iterator[SimulatedHost]:
    """A host with three disks that is not in a cluster yet."""
    with SimulatedHost({"host1": (ALL_ROLES, 3)}, founded=False, speed=SPEED).running() as there:
        yield there
