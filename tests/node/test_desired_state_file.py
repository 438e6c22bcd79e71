"""A head never reads back a desired state that it has replaced."""

import errno
from pathlib import Path
from unittest.mock import patch

import pytest

import vastskyd
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.node.head_memory import DesiredStateFile

FIRST, SECOND = (HeadDesiredState(sync_rate_min_kib_s=rate) for rate in (1, 2))


@pytest.fixture
def path(tmp_path: Path) -> Path:
    DesiredStateFile(tmp_path / "state").write(FIRST)
    return tmp_path / "state"


def test_state_survives_a_restart_and_is_private(path: Path) -> None:
    assert DesiredStateFile(path).read() == FIRST
    assert path.stat().st_mode & 0o077 == 0


def test_failed_write_leaves_no_older_state(path: Path) -> None:
    with patch.object(Path, "write_bytes", side_effect=OSError(errno.ENOSPC, "no space")):
        DesiredStateFile(path).write(SECOND)
    assert DesiredStateFile(path).read() is None


def test_state_of_another_installation_is_ignored(path: Path) -> None:
    with patch.object(vastskyd, "__file__", str(path)):
        assert DesiredStateFile(path).read() is None
