"""Tests the checks before restic starts, and the handling of its output, without the real one."""

import os
import tempfile

import pytest

from tests.backups.target_fixtures import SFTP
from tests.backups.volume import PASSWORD, VOLUME_ID, Volume
from tests.requirements import require_program, require_root
from vastskyd.backups.failures import explain, message_of
from vastskyd.backups.sandbox import landlock_version
from vastskyd.backups.target import Target
from vastskyd.backups.values import VolumeInfo
from vastskyd.model.backup_access import BackupAccess
from vastskyd.model.errors import (
    DamagedError,
    DeniedError,
    DeviceError,
    InvalidError,
    NoSpaceError,
    UnreachableError,
)


@pytest.fixture
def install(tmp_path, monkeypatch):
    def script(commands, version="0.18.0", **options):
        path = tmp_path / "restic"
        path.write_text(f'#!/bin/sh\n[ "$1" != version ] || exec echo restic {version}\n{commands}')
        path.chmod(0o755)
        monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
        return Target(BackupAccess(url=str(tmp_path), password=PASSWORD), **options)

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


def test_verification_without_a_result_fails(install):
    with pytest.raises(DeviceError, match="did not complete"):
        install("exit 0").verify(VOLUME_ID)


def test_errors_name_the_folder(install, tmp_path):
    with pytest.raises(DeviceError, match=f"open {tmp_path}/catalog"):
        install('echo "open $RESTIC_REPOSITORY" >&2; exit 1').check()


RETRY = "echo 'Save(<data/1>) returned error, retrying after 1s: connection reset' >&2"


@pytest.mark.long
def test_retry_that_makes_progress_may_take_long(install):
    transfer = "for i in $(seq 30); do printf '%100000s' '' >/dev/null; sleep .1; done"
    install(f"{RETRY}; {transfer}; echo []", patience_s=2).check()
    failing = transfer.replace("sleep", f"{RETRY}; sleep")
    with pytest.raises(UnreachableError, match="connection reset"):
        install(f"{failing}; echo []", patience_s=2).check()


def test_confined_restic_has_only_one_capability(install, tmp_path):
    require_root("have capabilities")
    install(f"grep CapPrm /proc/self/status >{tmp_path}/out; echo []", confined=True).check()
    assert int((tmp_path / "out").read_text().split()[1], 16) == 2  # CAP_DAC_OVERRIDE


@pytest.mark.skipif(not landlock_version(), reason="the kernel lacks Landlock")
@pytest.mark.parametrize("command", ["cat {}/file", "tee {}/file", "mkdir {}/new", "rm {}/file"])
def test_confined_restic_reaches_no_other_files(install, tmp_path_factory, monkeypatch, command):
    other = tmp_path_factory.mktemp("other")
    (other / "file").touch()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path_factory.mktemp("scratch")))
    script = f"{command.format(other)} && echo []"
    with pytest.raises(DeniedError, match="Permission denied"):
        install(script, confined=True).check()
    install(script).check()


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
