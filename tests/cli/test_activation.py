"""Runs vastskyctl while D-Bus starts vastskyd."""

import shlex
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.cli.command_fixtures import as_program
from tests.cli.conftest import answering, runner
from tests.dbus.private_bus import private_bus
from tests.waiting import HANG_LIMIT_S
from vastskyd.cli.main import main
from vastskyd.dbus.object_paths import BUS_NAME

START_TIMEOUT_MS = 300
WAIT_S = HANG_LIMIT_S


def activated(directory: Path) -> tuple[str, Path]:
    """Returns a bus configuration that activates a service which never claims its name, and a file
    that logs each activation."""
    starts = directory / "starts"
    starts.touch()
    script = directory / "start"
    script.write_text(f"#!/bin/sh\necho started >> {shlex.quote(str(starts))}\nexec sleep 60\n")
    script.chmod(0o755)
    (directory / f"{BUS_NAME}.service").write_text(
        f"[D-BUS Service]\nName={BUS_NAME}\nExec={script}\n"
    )
    limit = f'<limit name="service_start_timeout">{START_TIMEOUT_MS}</limit>'
    return f"<servicedir>{directory}</servicedir>{limit}", starts


def test_client_waits_for_slow_activation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """dbus-daemon returns an error after its own time limit, while systemd keeps starting it."""
    more, starts = activated(tmp_path)
    with private_bus(tmp_path, more=more) as address, ThreadPoolExecutor() as pool:
        monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", address)
        asked = pool.submit(as_program, "status")
        deadline = time.monotonic() + WAIT_S
        while starts.read_text().count("\n") < 2:  # the first attempt timed out
            assert time.monotonic() < deadline, asked.result(0)
            threading.Event().wait(0.01)
        with answering(address):
            status, said = asked.result(WAIT_S)
    assert (status, said) == (0, "")


def test_activation_timeout_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    more, starts = activated(tmp_path)

    def monotonic() -> float:
        """Each attempt to start the service takes ten seconds on this clock."""
        return 10.0 * starts.read_text().count("\n")

    monkeypatch.setattr("vastskyd.cli.client.CALL_TIMEOUT_S", 30.0)
    for module in ("cli.client", "dbus.blocking_connection"):
        monkeypatch.setattr(f"vastskyd.{module}.time", SimpleNamespace(monotonic=monotonic))
    with private_bus(tmp_path, more=more) as address:
        monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", address)
        done = runner().invoke(main, ["status"])
    assert done.exit_code == 5
    assert done.stderr.startswith("vastskyctl: vastskyd is still starting\nhint: see `systemctl")
    assert starts.read_text()
