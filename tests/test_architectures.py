"""vastskyd refuses to start on an architecture with other ioctl numbers."""

import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from vastskyd import command_line

REFUSED = ["ppc", "ppc64", "ppc64le", "mips", "mips64", "sparc64", "alpha", "parisc", "parisc64"]
ACCEPTED = ["x86_64", "i686", "aarch64", "armv7l", "riscv64", "s390x", "loongarch64"]


@pytest.fixture
def daemon(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Replaces the daemon's main loop, and provides a valid command line as root."""
    config = tmp_path / "vastskyd.toml"
    config.touch()
    monkeypatch.setattr(sys, "argv", ["vastskyd", "--config", str(config)])
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr("vastskyd.program.run", run := Mock())
    return run


@pytest.mark.parametrize("machine", REFUSED)
def test_other_ioctl_numbers_are_refused(
    machine: str, daemon: Mock, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("platform.machine", lambda: machine)
    with pytest.raises(SystemExit) as raised:
        command_line.main()
    assert raised.value.code == 2  # systemd does not restart it
    assert f"does not support the architecture {machine}," in capsys.readouterr().err
    daemon.assert_not_called()


@pytest.mark.parametrize("machine", ACCEPTED)
def test_generic_ioctl_numbers_are_accepted(
    machine: str, daemon: Mock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("platform.machine", lambda: machine)
    command_line.main()
    daemon.assert_called_once()
