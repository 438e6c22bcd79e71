"""vastskyd in a shell: what it says is seen there."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.requirements import require_root
from vastskyd.config.system_paths import start_hint
from vastskyd.node.systemd import _is_journal

NOBODY = 65534
# The modules are read as root: nobody may not be let into their directory.
AS_NOBODY = f"""
import os, sys
import vastskyd.command_line, vastskyd.config.files, vastskyd.program
from vastskyd.__main__ import main
os.setgroups([]); os.setgid({NOBODY}); os.setuid({NOBODY})
sys.argv = ["vastskyd"]
main()
"""


def test_only_the_journals_own_stream_is_the_journal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A shell that systemd started hands JOURNAL_STREAM on, and has a terminal."""
    with (tmp_path / "stream").open("w") as stream, (tmp_path / "terminal").open("w") as terminal:
        status = os.fstat(stream.fileno())
        monkeypatch.setenv("JOURNAL_STREAM", f"{status.st_dev}:{status.st_ino}")
        assert _is_journal(stream.fileno())
        assert not _is_journal(terminal.fileno())
        monkeypatch.delenv("JOURNAL_STREAM")
        assert not _is_journal(stream.fileno())


def test_who_is_not_root_is_told_so() -> None:
    require_root("change to another user")
    done = subprocess.run(
        [sys.executable, "-c", AS_NOBODY], capture_output=True, text=True, check=False,
        env=os.environ | {"JOURNAL_STREAM": "1:2"},
    )  # fmt: skip
    assert done.returncode == 1
    hint = start_hint("use `systemctl start vastskyd`")
    assert done.stderr == f"vastskyd must run as root; {hint}\n"
