"""Tests that every program refuses endless and oversized input."""

import resource
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cli.conftest import Run
from tests.waiting import HANG_LIMIT_S
from vastskyd.cli.client import Client
from vastskyd.manager.commands.snapshots import checked_schedule
from vastskyd.model.api import requests, views
from vastskyd.model.errors import InvalidError
from vastskyd.model.units import MIB
from vastskyd.objects.errors import ConfigError
from vastskyd.objects.program.directory import CREDENTIALS, read_credentials

READERS = {
    "token": "vastskyctl join -",
    "cursor": "vastskyctl events --exec /bin/true --cursor-file /dev/zero",
    "domain": "vastsky-libvirt-hook guest prepare begin -",
    "password": "vastskyctl backup target add t /srv/t --password-file -",
    "key": "vastskyctl cluster key load",
    "settings": "vastskyctl config show --config /dev/zero",
    "archive": "vastskyctl cluster restore - --dry-run",
}


@pytest.mark.default_cases("token", "cursor", "domain")
@pytest.mark.parametrize("reader", READERS)
@pytest.mark.usefixtures("cluster")
def test_endless_input_is_refused(reader: str) -> None:
    program, *arguments = READERS[reader].split()
    with open("/dev/zero", "rb") as zeros:
        done = subprocess.run(
            [Path(sys.executable).with_name(program), *arguments],
            stdin=zeros, capture_output=True, text=True, timeout=HANG_LIMIT_S, check=False,
            preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_DATA, (300 * MIB, 300 * MIB)),
        )  # fmt: skip
    assert done.returncode == (1 if reader == "archive" else 2), done.stderr
    assert not {"MemoryError", "Usage:"} & set(done.stderr.split()), done.stderr


def test_oversized_credentials_are_refused(tmp_path: Path) -> None:
    (tmp_path / CREDENTIALS).write_text("#" * 2 * MIB)
    with pytest.raises(ConfigError, match="is larger than"):
        read_credentials(tmp_path)


@pytest.mark.parametrize("command", ["volume list --match", "node fail"], ids=["body", "path"])
def test_oversized_call_is_a_usage_error(run: Run, command: str) -> None:
    done = run(*command.split(), "a" * 70_000)
    assert done.exit_code == 2
    assert "64 KiB" in done.stderr


@pytest.mark.usefixtures("cluster")
def test_client_sends_no_call_that_the_daemon_finds_too_long() -> None:
    refused = set()
    with Client() as client:
        for length in range(65_280, 65_400, 4):
            try:
                client.ask(requests.ListVolumes(match="a" * length), views.VolumeList)
            except InvalidError:
                refused.add(length)
    assert min(refused) > 65_280


@pytest.mark.parametrize("every_s", [1e25, float("inf"), float("nan"), -60])
def test_snapshot_interval_is_bounded(every_s: float) -> None:
    with pytest.raises(InvalidError, match="interval between snapshots"):
        checked_schedule(every_s, 1)
