"""Tests the checks before restic starts, and the handling of its output, without the real one."""

import os
import shlex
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
    BusyError,
    DamagedError,
    DeniedError,
    DeviceError,
    InvalidError,
    NoSpaceError,
    UnreachableError,
    VastskyError,
)


@pytest.fixture
def install(tmp_path, monkeypatch):
    def script(commands, version="0.18.0", feature="", **options):
        path = tmp_path / "restic"
        path.write_text(
            f'#!/bin/sh\n[ "$1" != version ] || exec echo restic {version}\n'
            f'[ "$1" != features ] || exec echo {feature} alpha false\n{commands}'
        )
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


@pytest.mark.parametrize(
    ("feature", "enabled"),
    [("device-id-for-hardlinks", "device-id-for-hardlinks"), ("s3-restore", "")],
)
def test_device_numbers_are_ignored_in_any_release_that_can(install, tmp_path, feature, enabled):
    commands = f'printf %s "$RESTIC_FEATURES" > {tmp_path}/enabled; echo []'
    install(commands, version="0.20.0", feature=feature).check()
    assert (tmp_path / "enabled").read_text() == enabled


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


def failing_to_load(install, tmp_path, failures):
    """Returns a target with eight snapshots, of which restic 0.20 fails to load some."""
    ids = " ".join(str(number) * 64 for number in range(8))
    cases = "".join(f"*{str(number) * 64}*) {failure};; " for number, failure in failures.items())
    (tmp_path / "ids").write_text(ids.replace(" ", "\n"))
    return install(f"""
        case "$*" in *"list snapshots"*) cat {tmp_path}/ids; exit;; esac
        case "$*" in *--no-lock) set -- {ids};; esac
        case "$*" in {cases} *) echo [];; esac
    """)


def test_listing_names_each_snapshot_that_restic_cannot_load(install, tmp_path):
    failures = {
        0: says("ciphertext verification failed"),
        3: says("open: permission denied"),
        6: f"sed -i /^6/d {tmp_path}/ids; {says('no matching ID found')}",
    }
    target = failing_to_load(install, tmp_path, failures)
    assert target.volumes() == {}
    (damage,) = target.catalog_damage("nas")
    assert [number for number in range(8) if str(number) * 64 in damage.message] == [0, 3]


def test_outage_during_a_listing_is_not_taken_for_damage(install, tmp_path):
    failures = {0: says("ciphertext verification failed"), 5: says("connection refused")}
    with pytest.raises(VastskyError, match="is unreachable"):
        failing_to_load(install, tmp_path, failures).volumes()


def test_verification_without_a_result_fails(install):
    with pytest.raises(DeviceError, match="did not complete"):
        install("exit 0").verify(VOLUME_ID)


REFUSED = "unable to create lock in backend: "
RETRIED = "Save(<lock/b9b688269b>) returned error, retrying after 1.2s: "
INTACT = "echo no errors were found"
STALE_LOCK = """case "$*" in
*" list "*) ;;
*" unlock") echo 'Remove(<lock/1f>) failed: nein' >&2; exit 1 ;;
*) exit 11 ;;
esac"""


def says(*lines, then="exit 1"):
    return f"printf '%s\\n' {shlex.join(lines)} >&2; {then}"


def verification_error(target):
    try:
        target.verify(VOLUME_ID)
    except VastskyError as error:
        return error
    return None


@pytest.fixture
def checking(install, tmp_path):
    """Installs a restic whose `check` depends on the lock. Each `check` is logged in `runs`."""

    def script(locked, unlocked=INTACT, **options):
        return install(
            f"""case "$*" in
            *" snapshots "*) echo [] ;;
            *" check "*--no-lock) echo unlocked >>{tmp_path}/runs; {unlocked} ;;
            *" check "*) echo locked >>{tmp_path}/runs; {locked} ;;
            *) {locked} ;;
            esac""",
            **options,
        )

    return script


@pytest.mark.parametrize(
    "refusal",
    [
        pytest.param(says(REFUSED + "Schreiben verboten"), id="unknown"),
        pytest.param(says(REFUSED + "Error 17", "invalid access key"), id="several-lines"),
        pytest.param(says(REFUSED + "OpenFile /locks/1: file does not exist"), id="like-damage"),
        pytest.param(says("Fatal: no lock today"), id="reworded-by-restic"),
        pytest.param(says(*3 * [RETRIED + "Failure"], then="exec sleep 600"), id="retried"),
        pytest.param(STALE_LOCK, id="stale-lock"),
    ],
)
def test_any_refusal_of_the_lock_allows_reading(checking, tmp_path, refusal):
    assert verification_error(checking(refusal, patience_s=600)) is None
    assert (tmp_path / "runs").read_text().split() == ["locked", "unlocked"]


@pytest.mark.long
def test_lock_that_is_never_answered_allows_reading(checking):
    assert verification_error(checking("exec sleep 600", patience_s=2)) is None


@pytest.mark.parametrize(
    ("failure", "kind"),
    [
        (says("Fatal: repository contains errors"), DamagedError),
        (says("Load(<data/1f>, 5, 0) failed: nein"), DeviceError),
        ("exit 12", DeniedError),
        ('case "$*" in *" check "*) exit 11 ;; esac', BusyError),
    ],
    ids=["damage", "read-error", "password", "live-lock"],
)
def test_other_failures_do_not_drop_the_lock(checking, tmp_path, failure, kind):
    with pytest.raises(kind):
        checking(failure).verify(VOLUME_ID)
    assert "unlocked" not in (tmp_path / "runs").read_text()


def test_damage_without_a_lock_counts_only_if_it_is_found_twice(checking, tmp_path):
    refusal, damage = says(REFUSED + "nein"), says("Fatal: repository contains errors")
    once = f"if mkdir {tmp_path}/pruned; then {damage}; else {INTACT}; fi"
    assert verification_error(checking(refusal, once)) is None
    with pytest.raises(DamagedError):
        checking(refusal, damage).verify(VOLUME_ID)


def fails_to_unlock(words, then):
    return says(*6 * [RETRIED.replace("Save", "Remove") + words], then=then)


@pytest.mark.parametrize("words", ["500 Internal Server Error", "permission denied"])
def test_finished_read_is_not_repeated_if_its_lock_remains(checking, tmp_path, words):
    assert verification_error(checking(f"{INTACT}; {fails_to_unlock(words, 'exit 0')}")) is None
    assert (tmp_path / "runs").read_text().split() == ["locked"]


@pytest.mark.long
def test_pause_between_attempts_to_unlock_is_not_a_stall(checking, tmp_path):
    script = f"{INTACT}; {fails_to_unlock('Failure', 'exec sleep 5')}"
    assert verification_error(checking(script, patience_s=2)) is None
    assert (tmp_path / "runs").read_text().split() == ["locked"]


def test_finished_prune_succeeds_if_its_lock_remains(install):
    retries = fails_to_unlock("permission denied", "exit 0")
    install(f'case "$*" in *" prune "*) {retries} ;; *) echo [] ;; esac').prune(VOLUME_ID)


def test_reader_does_not_wait_for_the_removal_of_a_stale_lock(checking):
    retries = fails_to_unlock("Failure", "exec sleep 600")
    script = f'case "$*" in *" list "*) ;; *" unlock") {retries} ;; *) exit 11 ;; esac'
    assert verification_error(checking(script, patience_s=600)) is None


@pytest.mark.parametrize(
    ("prefix", "can_prune"),
    [(REFUSED, False), (RETRIED, False), ("Save(<data/1f>) failed: ", True)],
)
@pytest.mark.parametrize("words", ["no space left on device", "QuotaExceeded"])
def test_pruning_is_advised_only_if_the_target_has_stored_the_lock(prefix, can_prune, words):
    error = explain(SFTP, 1, [prefix + words])
    assert isinstance(error, NoSpaceError)
    assert ("prune the target" in error.hint) == can_prune


def test_writer_waits_longer_for_its_lock(install):
    retries = says(*3 * [RETRIED + "Failure"], then="exit 0")
    install(f'case "$*" in *" prune "*) {retries} ;; *) echo [] ;; esac').prune(VOLUME_ID)


def test_prune_frees_space_after_any_refusal_of_a_pack(install, tmp_path):
    script = f"""case "$*" in
    *--max-repack-size=0) touch {tmp_path}/freed ;;
    *" prune "*) {says("Save(<data/1f>) failed: storage cap reached")} ;;
    *) echo [] ;;
    esac"""
    install(script).prune(VOLUME_ID)
    assert (tmp_path / "freed").exists()


@pytest.mark.parametrize(
    ("words", "state"),
    [
        ("The access key is read-only.", "is read-only"),
        ("User: reader is not authorized to perform: s3:PutObject", "is read-only"),
        ("Error response code QuotaExceeded.", "is full"),
        ("The Access Key Id you provided does not exist", "rejected the credentials"),
    ],
)
def test_known_refusals_are_named(words, state):
    assert f"{SFTP.url} {state}" in explain(SFTP, 1, [REFUSED + words]).message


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
