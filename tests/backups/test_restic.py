"""Tests the checks before restic starts, and the handling of its output, without the real one."""

import os

import pytest

from tests.backups.test_access import SFTP
from tests.backups.volume import PASSWORD, Volume
from tests.requirements import require_program
from vastskyd.backups.failures import explain, message_of
from vastskyd.backups.target import Target
from vastskyd.backups.values import VolumeInfo
from vastskyd.model.backup_access import BackupAccess
from vastskyd.model.errors import DamagedError, DeniedError, DeviceError, InvalidError, NoSpaceError


@pytest.fixture
def install(tmp_path, monkeypatch):
    def script(commands, version="0.18.0"):
        path = tmp_path / "restic"
        path.write_text(f'#!/bin/sh\n[ "$1" != version ] || exec echo restic {version}\n{commands}')
        path.chmod(0o755)
        monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
        return Volume(tmp_path).target

    return script


def test_missing_restic_is_named(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(DeviceError, match="backups need restic"):
        Volume(tmp_path).target.check()


def test_old_restic_is_refused(install):
    with pytest.raises(DeviceError, match=r"0\.18 or later, and .* is version 0\.14"):
        install("exit 1", version="0.14.0").check()


def test_restic_does_not_inherit_its_settings_from_the_environment(install, monkeypatch):
    monkeypatch.setenv("RESTIC_PASSWORD_COMMAND", "false")
    monkeypatch.setenv("AWS_SESSION_TOKEN", "token")
    assert install('echo "[$RESTIC_PASSWORD_COMMAND$AWS_SESSION_TOKEN]"').volumes() == {}


def test_restic_stays_in_the_scheduling_group_of_its_caller(install, tmp_path):
    install(f"cut -d ' ' -f 6 /proc/$$/stat >{tmp_path}/session; echo []").check()
    assert int((tmp_path / "session").read_text()) == os.getsid(0)


@pytest.mark.long
def test_error_of_ssh_is_reported_even_if_restic_drops_it(install):
    require_program("ssh", "openssh-client")
    log = """$(echo "$*" | sed 's/.*sftp.args=-E\\([^ ]*\\).*/\\1/')"""
    install(f'echo "Host key verification failed." >>{log}; echo "ssh command exited" >&2; exit 1')
    with pytest.raises(DeniedError, match="unknown SSH host key"):
        Target(SFTP).check()


def test_failed_listing_is_not_an_empty_one(install):
    target = install("echo 'could not load snapshots: input/output error' >&2; echo []")
    with pytest.raises(DeviceError, match="input/output error"):
        target.volumes()


def test_endless_output_is_refused(install, monkeypatch):
    monkeypatch.setattr("vastskyd.backups.restic.OUTPUT_MAX_BYTES", 100_000)
    with pytest.raises(DamagedError, match="more than 100000 bytes"):
        install("exec yes").volumes()


@pytest.mark.parametrize(
    "change",
    [
        {"label": "a,vastsky=2"},
        {"content": "--force"},
        {"made_s": float("nan")},
        {"volume": VolumeInfo(id="catalog", name="data", size_bytes=0)},
        {"volume": VolumeInfo(id="0" * 24, name="a,b", size_bytes=0)},
        {"volume": VolumeInfo(id="0" * 24, name="a", size_bytes=0, settings={"a": "\n"})},
    ],
)
def test_source_that_could_not_be_listed_is_refused(tmp_path, change):
    with pytest.raises(InvalidError):
        Volume(tmp_path).back_up(**change)


def test_volume_id_cannot_leave_the_target(tmp_path):
    with pytest.raises(InvalidError):
        Volume(tmp_path).target.prune("../other")


def test_message_has_no_secrets_or_control_characters():
    line = message_of(b'{"message": "Fatal: \\u001b[2J%s %s"}' % (PASSWORD.encode(), b"x" * 9000))
    error = explain(BackupAccess(url="/mnt/a", password=PASSWORD), 1, [line])
    assert error.message.startswith("backup target /mnt/a failed:  [2J*** xxx")
    assert len(error.message) < 500


@pytest.mark.parametrize(
    ("line", "kind"),
    [
        ("write /no space left/x: input/output error", DeviceError),
        ("write /no space left/x: no space left on device", NoSpaceError),
        ("write /tmp/restic-temp-pack-1: no space left on device", DeviceError),
    ],
)
def test_only_a_full_target_is_reported_as_full(line, kind):
    assert type(explain(BackupAccess(url="/no space left", password="pw"), 1, [line])) is kind
