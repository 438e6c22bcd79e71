"""Notifications and logging under systemd, without systemd-python."""

import logging
import os
import socket
import sys
from pathlib import Path

import pytest

from vastskyd.kernel.systemd_notify import notify
from vastskyd.node.systemd import journal_handler


@pytest.fixture(autouse=True)
def without_systemd_python(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("systemd", "systemd.daemon", "systemd.journal"):
        monkeypatch.setitem(sys.modules, name, None)


@pytest.mark.parametrize("prefix", ["", "@"], ids=["path", "abstract"])
def test_notify(
    prefix: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", f"{prefix}{tmp_path}/s")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(prefix.replace("@", "\0") + f"{tmp_path}/s")
        notify("WATCHDOG=1\nSTATUS=ok")
        assert systemd.recv(100, socket.MSG_DONTWAIT) == b"WATCHDOG=1\nSTATUS=ok"
    notify("STOPPING=1")
    assert "cannot notify systemd" in caplog.text


def test_the_journal_receives_priorities(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with (tmp_path / "stream").open("w") as stream, monkeypatch.context() as patch:
        status = os.fstat(stream.fileno())
        patch.setenv("JOURNAL_STREAM", f"{status.st_dev}:{status.st_ino}")
        patch.setattr(sys, "stderr", stream)
        journal_handler().handle(logging.makeLogRecord({"levelno": logging.ERROR, "msg": "a\nb"}))
    note, *lines = (tmp_path / "stream").read_text().splitlines()
    assert "vastskyd[journal]" in note
    assert lines == ["<3>a", "<3>b"]
