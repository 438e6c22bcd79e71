"""`vastskyd --simulate` as a process: its modes, exit status, signals and cleanup."""

import contextlib
import os
import pty
import select
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.requirements import require_program

SIMULATE = (sys.executable, "-m", "vastskyd", "--simulate")
TIMEOUT_S = 120


@pytest.fixture(autouse=True)
def isolated(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Fails if files are left behind, or if anything connects to a stand-in for the system bus."""
    require_program("dbus-daemon", "dbus-daemon")
    with tempfile.TemporaryDirectory() as name, socket.socket(socket.AF_UNIX) as system_bus:
        system_bus.bind(f"{name}/system")
        system_bus.listen()
        monkeypatch.setenv("TMPDIR", name)
        monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", f"unix:path={name}/system")
        yield
        assert os.listdir(name) == ["system"]
        assert not select.select([system_bus], [], [], 0)[0]


def run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        command, input="", capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )


def test_tour_runs_without_a_terminal() -> None:
    done = run(*SIMULATE, "--")
    assert (done.returncode, done.stderr) == (0, "")
    for text in ("nothing can be mounted", "degraded", "redundant", "Verified"):
        assert text in done.stdout


def test_output_and_status_of_a_command_are_passed_on() -> None:
    done = run(*SIMULATE, "--", "sh", "-c", "sim poweroff host9 || sim poweroff host2 && exit 42")
    assert (done.returncode, done.stdout) == (42, "host2 is off\n")
    assert "the hosts are host1, host2, host3" in done.stderr


@pytest.mark.parametrize(
    ("arguments", "status", "text"),
    [
        (("--", "--help"), 0, "sim poweroff HOST"),
        (("--", "no-such-program"), 127, "cannot run no-such-program"),
        (("--check-config",), 2, "cannot be combined"),
    ],
)
def test_usage(arguments: tuple[str, ...], status: int, text: str) -> None:
    done = run(*SIMULATE, *arguments)
    assert done.returncode == status
    assert text in done.stdout + done.stderr


def test_missing_dbus_daemon_is_named(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    done = run(*SIMULATE)
    assert done.returncode == 1
    assert done.stderr.startswith("vastskyd: dbus-daemon is missing")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_signal_stops_the_command_and_the_bus(number: int) -> None:
    script = "sim list >/dev/null; echo $$ $VASTSKY_SIMULATION; exec cat"
    command = ("env", "--default-signal", *SIMULATE, "--", "sh", "-c", script)
    with (
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process,
        socket.socket(socket.AF_UNIX) as bus,
    ):
        assert process.stdout is not None
        child, directory = process.stdout.readline().decode().split()
        bus.connect(f"{directory}/bus")
        process.send_signal(number)
        assert process.wait(TIMEOUT_S) == 128 + number
        assert not Path("/proc", child).exists()
        assert select.select([bus], [], [], 0)[0], "the bus is still running"


def test_ctrl_c_in_the_shell_keeps_the_cluster() -> None:
    terminal, other_end = pty.openpty()

    def expect(typed: str, wanted: str) -> None:
        os.write(terminal, typed.encode())
        seen = b""
        while wanted.encode() not in seen:
            assert select.select([terminal], [], [], TIMEOUT_S)[0], seen
            seen += os.read(terminal, 1)

    command = (require_program("setsid", "util-linux"), "--ctty", *SIMULATE)
    with contextlib.ExitStack() as stack:
        process = stack.enter_context(
            subprocess.Popen(command, stdin=other_end, stdout=other_end, stderr=other_end)
        )
        os.close(other_end)
        stack.callback(os.close, terminal)
        stack.callback(process.terminate)
        expect("", "nothing can be mounted")
        expect("", "(simulated)")
        # Without job control, SIGINT reaches vastskyd too.
        expect("set +m; echo $((6 * 7))nd | cat - /dev/tty\n", "42nd")
        expect("\x03", "(simulated)")
        expect("vastskyctl status; exit 3\n", "3 of 3 online")
        assert process.wait(TIMEOUT_S) == 3


def test_daemon_imports_neither_the_simulator_nor_what_only_some_hosts_need() -> None:
    code = "import sys, vastskyd.command_line, vastskyd.program; print(*sys.modules)"
    modules = run(sys.executable, "-c", code).stdout.split()
    assert "vastskyd.node.daemon" in modules
    assert not {"vastskyd.simulator", "sqlite3", "jeepney"}.intersection(modules)
    of_managers = {"vastskyd.manager.state.context", "vastskyd.manager.commands"}
    assert not of_managers.intersection(modules)


def test_manager_imports_no_time_zones_until_a_schedule_has_one() -> None:
    code = "import sys, vastskyd.manager.leadership.supervisor; print(*sys.modules)"
    modules = run(sys.executable, "-c", code).stdout.split()
    assert "vastskyd.manager.features.backups.times" in modules
    assert "zoneinfo" not in modules
