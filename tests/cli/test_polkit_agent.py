"""Tests how vastskyctl lets pkttyagent ask for a password. A shell script replaces pkttyagent."""

import asyncio
import os
import re
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cli.terminal_fixtures import LIMIT_S, PERSON, Terminal
from tests.dbus.fake_cluster import FakeCluster
from tests.dbus.fake_polkit import FakePolkit
from tests.dbus.private_bus import private_bus
from tests.dbus.somebody_else import NOBODY, needs_root, reachable_directory
from tests.waiting import block_until, has_exited
from vastskyd.dbus.server import serve
from vastskyd.model.api import requests

pytestmark = needs_root

# Logs its steps to a file, and writes "Password: " with the terminal's echo off, like pkttyagent.
# It does so before it says that it is registered: polkit's answer, which comes at once, ends it.
AGENT = """\
#!/bin/bash
note() { echo "$*" >>@/noted; }
trap 'note ended; kill $!; exit' TERM
note "$$" "$*"
env >@/environment
while (($#)); do
    [[ $1 = --notify-fd ]] && fd=$2
    shift
done
sleep 90 {fd}>&- &
sleep 0.2
note registered
stty -echo </dev/tty
echo -n "Password: " >/dev/tty
[[ -e @/never ]] || exec {fd}>&-
wait
"""


class Setup:
    """A bus with vastskyd and polkit, a replacement for pkttyagent, and terminals."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.cluster = FakeCluster()
        self.polkit = FakePolkit()
        self.end_s = LIMIT_S
        self.agent = directory / "pkttyagent"
        self.agent.write_text(AGENT.replace("@", str(directory)))
        self.agent.chmod(0o755)

    def program(self, uid: int = NOBODY, register_s: float = LIMIT_S) -> list[str]:
        person = PERSON.format(
            agent=str(self.agent), uid=uid, register_s=register_s, end_s=self.end_s
        )
        return [sys.executable, "-c", person]

    def terminal(self, *arguments: str, uid: int = NOBODY, register_s: float = LIMIT_S) -> Terminal:
        return Terminal(
            *arguments, program=self.program(uid, register_s),
            more={"SECRET": "x", "LC_ALL": "C.UTF-8"},
        )  # fmt: skip

    def noted(self) -> list[str]:
        noted = self.directory / "noted"
        return noted.read_text().splitlines() if noted.exists() else []

    def asks_for(self) -> int:
        """Returns the process id for which the agent was started."""
        return int(self.noted()[0].split()[2].split(",")[0])

    def until_asked(self) -> None:
        block_until(lambda: self.polkit.asked)

    def until_agent_exits(self) -> None:
        block_until(lambda: has_exited(int(self.noted()[0].split()[0])))


@pytest.fixture
def setup(monkeypatch: pytest.MonkeyPatch) -> Iterator[Setup]:
    with reachable_directory() as directory, private_bus(directory) as address:
        os.chmod(directory, 0o777)
        monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", address)
        running = Setup(directory)
        stop, ready = asyncio.Event(), threading.Event()
        loop = asyncio.new_event_loop()

        async def run() -> None:
            await running.polkit.start(address)
            server = await serve(running.cluster, address)
            ready.set()
            await stop.wait()
            await server.close()
            await running.polkit.stop()

        thread = threading.Thread(target=lambda: loop.run_until_complete(run()))
        thread.start()
        assert ready.wait(LIMIT_S)
        yield running
        loop.call_soon_threadsafe(stop.set)
        thread.join(LIMIT_S)
        assert not thread.is_alive()
        loop.close()


def test_the_agent_runs_during_the_call(setup: Setup) -> None:
    setup.polkit.answer = (True, False)
    with setup.terminal("volume", "detach", "data", "--no-wait") as terminal:
        assert terminal.finish() == 0
        assert "has started" in terminal.said
        setup.until_agent_exits()
        assert terminal.echoes
        begun, *then = setup.noted()
        asked = rf"\d+ --process {terminal.process.pid},\d+ --notify-fd \d+ --fallback"
        assert re.fullmatch(asked, begun)
        assert then == ["registered", "ended"]
    assert [flags for *_, flags in setup.polkit.asked] == [1]
    assert isinstance(setup.cluster.changes()[0], requests.DetachVolume)


def test_vastskyctl_waits_until_the_agent_is_registered(setup: Setup) -> None:
    setup.polkit.silent = True
    with setup.terminal("volume", "delete", "data", "--yes") as terminal:
        setup.until_asked()
        assert setup.noted()[1:] == ["registered"]
        terminal.read_until("Password: ")
        terminal.until_silent()


def test_the_agent_gets_a_minimal_environment(setup: Setup) -> None:
    with setup.terminal("volume", "detach", "data") as terminal:
        assert terminal.finish() == 6
    lines = (setup.directory / "environment").read_text().splitlines()
    names = {line.partition("=")[0] for line in lines} - {"_", "PWD", "SHLVL"}  # the shell's own
    assert names <= {"PATH", "TERM", "LC_ALL", "LANG", "DBUS_SYSTEM_BUS_ADDRESS"}
    assert {"PATH=/usr/bin:/bin", "LC_ALL=C.UTF-8"} <= set(lines)


def test_agent_stops_when_the_call_is_refused(setup: Setup) -> None:
    with setup.terminal("volume", "delete", "data", "--yes") as terminal:
        assert terminal.finish() == 6
        setup.until_agent_exits()
        assert terminal.echoes
        assert "Password: \r\nvastskyctl: the password was wrong" in terminal.said
    assert not setup.cluster.changes()


def test_agent_stops_after_ctrl_c(setup: Setup) -> None:
    setup.polkit.silent = True
    with setup.terminal("volume", "delete", "data", "--yes") as terminal:
        setup.until_asked()
        terminal.read_until("Password: ")
        terminal.write("\x03")
        assert terminal.finish() == 130
        assert "Traceback" not in terminal.said
        setup.until_agent_exits()
        assert terminal.echoes
    assert not setup.cluster.changes()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_agent_exits_when_vastskyctl_is_killed(setup: Setup, number: signal.Signals) -> None:
    """The shell reports the signal as vastskyctl's exit status."""
    setup.polkit.silent = True
    shell = ["bash", "-c", '"$@"; echo "status $?"; sleep 90', "bash"]
    program = [*shell, *setup.program(), "volume", "delete", "data", "--yes"]
    with Terminal(program=program) as terminal:
        setup.until_asked()
        terminal.read_until("Password: ")
        os.kill(setup.asks_for(), number)
        terminal.read_until(f"status {128 + number}")
        setup.until_agent_exits()
    assert setup.noted()[-1] == "ended", "it got SIGTERM before SIGKILL"


def test_an_agent_that_ignores_sigterm_is_killed(setup: Setup) -> None:
    setup.end_s = 0.1
    setup.agent.write_text(setup.agent.read_text().replace("trap '", "trap '' TERM INT; : '"))
    with setup.terminal("volume", "delete", "data", "--yes") as terminal:
        assert terminal.finish() == 6
        setup.until_agent_exits()
        assert terminal.echoes


def test_the_wait_for_registration_is_limited(setup: Setup) -> None:
    (setup.directory / "never").touch()
    with setup.terminal("volume", "delete", "data", "--yes", register_s=0.5) as terminal:
        assert terminal.finish() == 6
        if setup.noted():  # under load the agent is stopped before its first line
            setup.until_agent_exits()
        assert terminal.echoes
    assert len(setup.polkit.asked) == 1


@pytest.mark.parametrize("spoilt", ["missing", "no program", "ends at once"])
def test_without_an_agent_permission_is_denied(setup: Setup, spoilt: str) -> None:
    if spoilt == "missing":
        setup.agent.unlink()
    else:
        setup.agent.write_text("#!/bin/false\n" if spoilt == "ends at once" else "\0")
    setup.polkit.answer = (False, True)
    with setup.terminal("volume", "detach", "data") as terminal:
        assert terminal.finish() == 6
        assert "no prompt was possible" in terminal.said
        assert "Traceback" not in terminal.said


@pytest.mark.parametrize(
    ("arguments", "uid", "flags"),
    [
        (["volume", "detach", "data"], 0, None),
        (["volume", "list"], NOBODY, None),
        (["job", "wait", "j1"], NOBODY, None),
        (["cluster", "recover", "--dry-run"], NOBODY, None),
        (["--no-ask-password", "volume", "detach", "data"], NOBODY, 0),
    ],
    ids=str,
)
def test_no_unnecessary_password_prompt(
    setup: Setup, arguments: list[str], uid: int, flags: int | None
) -> None:
    """For root, vastskyd does not ask polkit at all."""
    setup.polkit.answer = (True, False)
    with setup.terminal(*arguments, uid=uid) as terminal:
        assert terminal.finish() == 0
    assert setup.noted() == []
    assert [asked[3] for asked in setup.polkit.asked] == ([] if flags is None else [flags])


def test_no_password_prompt_without_a_terminal(setup: Setup) -> None:
    done = subprocess.run(
        [*setup.program(), "volume", "detach", "data"], stdin=subprocess.DEVNULL,
        capture_output=True, text=True, timeout=LIMIT_S, check=False,
    )  # fmt: skip
    assert done.returncode == 6
    assert setup.noted() == []
    assert [flags for *_, flags in setup.polkit.asked] == [0]


def test_no_password_prompt_in_the_background(setup: Setup) -> None:
    """The kernel stops background jobs that read from the terminal."""
    in_background = 'set -m; "$@" & wait $!; echo "status $?"'
    program = ["bash", "-c", in_background, "bash", *setup.program(), "volume", "detach", "data"]
    with Terminal(program=program) as terminal:
        terminal.read_until("status 6")
    assert setup.noted() == []
