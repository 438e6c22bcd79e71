"""Tests failures of the source, the target and the processes, with the real restic."""

import contextlib
import ctypes
import dataclasses
import json
import os
import pickle
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from msgspec.json import encode
from msgspec.structs import replace

from tests.backups.volume import PASSWORD, children, restic
from tests.requirements import require_loop_devices, require_program
from tests.waiting import block_until, has_exited
from vastskyd.backups import view
from vastskyd.backups.pieces import plan
from vastskyd.backups.process import Limits
from vastskyd.backups.target import Target
from vastskyd.backups.values import Retention
from vastskyd.model.errors import (
    BusyError,
    CancelledError,
    DamagedError,
    DeniedError,
    DeviceError,
    InvalidError,
    NoSpaceError,
    NotFoundError,
    VastskyError,
)
from vastskyd.model.units import GIB, MIB

pytestmark = pytest.mark.long


@pytest.fixture
def good(volume):
    """The last good backup, after which the volume has changed."""
    volume.fill()
    backup = volume.back_up()
    volume.write(2, 30)
    return backup


def endless_source(volume):
    """Reading a terabyte of zeros lasts longer than any test."""
    source = volume.snapshot()
    os.truncate(source.device, 1024 * GIB)
    info = replace(source.volume, size_bytes=1024 * GIB)
    return dataclasses.replace(source, volume=info, mapped=[(0, 1024 * GIB)])


def child_with(word, parent=None):
    return next((pid for pid, words in children(parent).items() if word in words), None)


def snapshot_count(volume):
    return len(list((volume.repository / "snapshots").iterdir()))


@contextlib.contextmanager
def holding_lock(volume):
    """Runs a restic that holds a lock until the context exits and kills it."""
    command = ("backup", "--stdin-from-command", "--", "cat", volume.directory / "fifo")
    os.mkfifo(volume.directory / "fifo")
    writer = os.open(volume.directory / "fifo", os.O_RDWR)
    argv = ["restic", "--no-cache", "--quiet", "--repo", volume.repository, *command]
    environment = {"PATH": os.environ["PATH"], "RESTIC_PASSWORD": PASSWORD}
    with subprocess.Popen(argv, env=environment) as child:
        try:
            block_until(lambda: children(child.pid), "restic has its lock")
            yield child
        finally:
            child.kill()
            os.close(writer)


@pytest.fixture
def small_file_system(tmp_path):
    """Yields a tmpfs that is mounted in a private namespace, and a function that remounts it."""
    (point := tmp_path / "small").mkdir()
    script = 'mount -t tmpfs -o size=30m tmpfs "$0" && echo && while read o; do'
    script += ' mount -o "remount,$o" "$0" && echo || exit; done'
    argv = ["unshare", "--mount", "sh", "-c", script, point]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as shell:

        def remount(options):
            shell.stdin.write(f"{options}\n".encode())
            assert shell.stdout.readline()

        assert shell.stdout.readline()
        yield Path(f"/proc/{shell.pid}/root{point}"), remount


@pytest.fixture
def subreaper():
    """Adopts orphans. A container's init may leave them as zombies, whose locks count as live."""
    prctl, set_child_subreaper = ctypes.CDLL(None).prctl, 36
    assert prctl(set_child_subreaper, 1, 0, 0, 0) == 0
    yield
    prctl(set_child_subreaper, 0, 0, 0, 0)


def move_target(volume, directory):
    volume.folder = Path(shutil.move(volume.folder, directory))
    volume.use(replace(volume.access, url=str(volume.folder)))


def test_wrong_password(volume, good):
    target = Target(replace(volume.access, password="not the password"))
    for operation in (target.initialize, lambda: target.back_up(volume.snapshot())):
        with pytest.raises(DeniedError, match="rejected the password"):
            operation()
    volume.check(good)


@pytest.mark.long
def test_password_is_changed_as_the_guide_says(volume, good):
    new = volume.directory / "password"
    new.write_text("another password")
    for folder in volume.folder.iterdir():
        restic(folder, "key", "passwd", "--new-password-file", new)
    with pytest.raises(DeniedError, match="rejected the password"):
        volume.target.initialize()
    volume.use(replace(volume.access, password="another password"))
    volume.target.initialize()
    volume.check(good, volume.back_up())


def test_unmounted_folder_stays_empty(volume, good):
    volume.folder.rename(volume.directory / "elsewhere")
    volume.folder.mkdir()
    target = volume.target
    for operation in (
        volume.back_up,
        target.volumes,
        lambda: target.backups(volume.id),
        lambda: target.prune(volume.id),
        lambda: target.verify(volume.id),
        lambda: target.repair(volume.id),
        lambda: target.delete(good),
        lambda: volume.restored(good),
    ):
        with pytest.raises(NotFoundError) as caught:
            operation()
        assert "mount" in caught.value.hint
    assert not list(volume.folder.iterdir())
    with pytest.raises(NotFoundError, match="is not a folder"):
        Target(replace(volume.access, url=f"{volume.folder}/a/b")).initialize()


def test_full_target(volume, good, small_file_system):
    directory, remount = small_file_system
    move_target(volume, directory)
    volume.fill()
    with pytest.raises(NoSpaceError, match="is full"):
        volume.back_up()
    assert not volume.locks()
    with contextlib.suppress(OSError):
        (directory / "filler").write_bytes(bytes(30 * MIB))
    volume.check(good)
    volume.target.verify(volume.id)
    with pytest.raises(NoSpaceError) as caught:
        volume.target.prune(volume.id)
    assert "needs space for a lock" in caught.value.hint
    remount("size=60m")
    volume.check(good, volume.back_up())


def test_prune_frees_a_nearly_full_target(volume, good, small_file_system):
    directory, remount = small_file_system
    volume.write(*range(0, 72, 16))
    newer = volume.back_up()
    volume.target.delete(good)
    before = sum(pack.stat().st_size for pack in volume.packs())
    remount(f"size={before + MIB}")
    move_target(volume, directory)
    volume.target.prune(volume.id)
    assert sum(pack.stat().st_size for pack in volume.packs()) < before
    volume.check(newer)


def test_read_only_target_can_be_restored_and_verified(volume, good, small_file_system):
    directory, remount = small_file_system
    move_target(volume, directory)
    remount("ro")
    assert not volume.target.initialize()
    volume.check(good)
    volume.target.verify(volume.id)
    for operation in (volume.back_up, lambda: volume.target.delete(good)):
        with pytest.raises(DeniedError, match="is read-only"):
            operation()


@pytest.mark.parametrize("noticed", [True, False])
def test_backup_with_a_read_error_is_never_listed(volume, good, monkeypatch, noticed):
    """If the engine misses the error, as when it dies, restic saves an incomplete snapshot."""
    source, mount = volume.snapshot(), view.View.mount

    def truncate_and_mount(self, manifest):
        os.truncate(source.device, 5 * MIB)
        return mount(self, manifest)

    with monkeypatch.context() as patch:
        patch.setattr(view.View, "mount", truncate_and_mount)
        if not noticed:
            patch.setattr(view.View, "check", lambda self: None)
        expected = f"cannot read .* at byte {5 * MIB}" if noticed else "did not read all"
        with pytest.raises(DeviceError, match=expected):
            volume.target.back_up(source)
    assert noticed or snapshot_count(volume) == 2
    assert volume.target.apply_retention(volume.id, Retention(last=1)) == []
    assert snapshot_count(volume) == 1
    volume.check(good, volume.back_up())


def test_block_device_that_stalls_is_not_mistaken_for_a_silent_target(volume):
    """The loop device is backed by another view, whose process is stopped for a while."""
    require_loop_devices()
    losetup = require_program("losetup", "mount")
    volume.size_bytes = 4 * MIB
    volume.fill()
    source = volume.snapshot()
    manifest = plan(source, 1, None)
    with contextlib.ExitStack() as stack:
        backing = stack.enter_context(
            view.open_view(source.device, 0, Limits(threading.Event(), 60))
        )
        piece = Path(backing.mount(encode(manifest) + b"\n"), "pieces/0000", 16 * "0")
        device = subprocess.check_output([losetup, "-rf", "--show", piece], text=True).strip()
        stack.callback(subprocess.run, [losetup, "--detach", device], check=True)
        pid = child_with("vastskyd.backups.view_server")
        resume = threading.Timer(8, os.kill, (pid, signal.SIGCONT))
        resume.start()
        stack.callback(resume.join)
        os.kill(pid, signal.SIGSTOP)
        target = Target(volume.access, patience_s=2)
        backup = target.back_up(dataclasses.replace(source, device=device))
    volume.check(backup)


def test_device_that_is_missing_or_too_small(volume):
    with pytest.raises(DeviceError, match="cannot open"):
        volume.back_up(device=str(volume.directory / "missing"))
    with pytest.raises(InvalidError, match="has 0 bytes"):
        volume.back_up(device=os.devnull)


@pytest.mark.parametrize("damage", ["flipped", "truncated", "deleted"])
def test_damaged_pack_is_found_and_healed(volume, good, damage):
    pack = volume.packs()[0]
    content = bytearray(pack.read_bytes())
    content[len(content) // 2] ^= 1
    pack.unlink()
    if damage != "deleted":
        pack.write_bytes(content[: None if damage == "flipped" else MIB])
    with pytest.raises(DamagedError):
        volume.target.verify(volume.id)
    with pytest.raises(DamagedError):
        volume.target.extract(good, volume.directory / "out")
    assert not list(volume.directory.glob("*out*"))
    assert volume.target.repair(volume.id) == [good]
    volume.roll_back(good.content)
    newer = volume.back_up()
    if damage == "flipped":  # otherwise its volume.json may be lost, which no later backup has
        volume.check(good, newer)
        assert volume.target.repair(volume.id) == []
    volume.target.delete(good)
    volume.check(newer)
    volume.target.verify(volume.id)


def test_missing_directory_does_not_restore_as_zeros(volume):
    """The second backup shares its unchanged first directory with the first one."""
    volume.size_bytes = 2 * GIB
    volume.write(0, 8000)
    first = volume.back_up()
    directories = min(volume.packs(), key=lambda pack: pack.stat().st_size)
    volume.write(8000)
    second = volume.back_up()
    directories.unlink()
    with pytest.raises(DamagedError):
        volume.target.restore(second, lambda offset, content: None)
    with pytest.raises(DamagedError):
        volume.target.extract(second, volume.directory / "out")
    assert volume.target.repair(volume.id) == [first, second]
    volume.base = first.content
    restored = {}
    volume.target.restore(volume.back_up(), restored.__setitem__)
    assert list(restored.values()) == list(volume.blocks.values())


def imitate_restic_0_20(directory, monkeypatch):
    """`snapshots` lists nothing, and fails, if it cannot load one file."""
    real = shutil.copy(shutil.which("restic"), tempfile.gettempdir())  # inside restic's sandbox
    (wrapper := directory / "restic").write_text(
        f"""#!/bin/bash
[[ " $* " == *" snapshots --json "* ]] || exec {real} "$@"
output=$({real} "$@" 2>&1); status=$?
[[ $output =~ Ignoring\\ [^:]*:\\ ([[:print:]]*) ]] && echo "${{BASH_REMATCH[1]}}" >&2 && exit 1
echo "$output" >&$((status ? 2 : 1)); exit $status
"""
    )
    wrapper.chmod(0o755)
    monkeypatch.setenv("PATH", f"{directory}:{os.environ['PATH']}")


@pytest.mark.parametrize(("length", "release"), [(0, "0.18"), (300, "0.18"), (300, "0.20")])
def test_damaged_snapshot_file_is_named_and_hides_no_other_backup(
    volume, good, length, release, monkeypatch
):
    if release == "0.20":
        imitate_restic_0_20(volume.directory, monkeypatch)
    volume.use(volume.access, cache_dir=volume.directory / "cache")
    target, newest = volume.target, volume.back_up()
    (path := volume.repository / "snapshots" / newest.id).write_bytes(bytes(length))
    listed, (problem,) = target.readable_backups(volume.id, "data", "nas")
    assert listed == [good] == [target.find(good.name)]
    assert newest.id in problem.message
    for operation in (target.find, target.verify, target.repair, target.prune):
        with pytest.raises(DamagedError, match=f"{volume.id}/snapshots/{newest.id}"):
            operation(volume.id)
    path.unlink()
    target.verify(volume.id)


def test_repair_does_not_rely_on_cached_metadata(volume):
    volume.use(volume.access, cache_dir=volume.directory / "cache")
    volume.write(0)
    volume.back_up()
    for path in volume.repository.glob("index/*"):
        path.write_bytes(bytes(path.stat().st_size))
    assert volume.target.repair(volume.id) == []
    volume.target.verify(volume.id)


def test_damaged_lock_is_removed(volume, good):
    (volume.repository / "locks" / ("ab" * 32)).write_bytes(bytes(150))
    volume.check(good, volume.back_up())
    assert not volume.locks()


def test_damaged_lock_beside_a_live_one_stays_and_allows_a_restore(volume, good):
    volume.add_lock({"time": datetime.now(UTC).isoformat(), "hostname": "other", "pid": 7})
    (volume.repository / "locks" / ("ab" * 32)).write_bytes(bytes(150))
    volume.check(good)
    assert len(volume.locks()) == 2


def test_repository_without_config_is_not_overwritten(volume, good):
    (volume.repository / "config").unlink()
    with pytest.raises(DamagedError, match="config"):
        volume.back_up()


@pytest.mark.parametrize("how", ["event", "exception"])
def test_cancelled_backup_leaves_nothing(volume, good, how):
    cancel = threading.Event()

    def progress(done, total):
        assert volume.locks()
        if how == "exception":
            raise KeyboardInterrupt
        cancel.set()

    with pytest.raises(CancelledError if how == "event" else KeyboardInterrupt):
        Target(volume.access, cancel=cancel).back_up(endless_source(volume), progress)
    assert not volume.locks()
    assert snapshot_count(volume) == 1
    volume.check(good)


def test_cancelled_extract_leaves_nothing(volume, good):
    cancel = threading.Event()
    with pytest.raises(CancelledError):
        Target(volume.access, cancel=cancel).extract(
            good, volume.directory / "out", lambda done, total: cancel.set()
        )
    assert not volume.locks()
    assert not list(volume.directory.glob("*out*"))


def test_error_of_the_writer_is_passed_on(volume, good):
    calls = []

    def write(offset, content):
        calls.append(offset)
        raise NoSpaceError("the volume is full")

    with pytest.raises(NoSpaceError, match="the volume is full"):
        volume.target.restore(good, write)
    assert calls == [0]
    assert not volume.locks()


@pytest.mark.parametrize("victim", ["backup", "vastskyd.backups.view_server"])
def test_death_of_restic_or_the_view(volume, good, victim):
    def progress(done, total):
        if pid := child_with(victim):
            os.kill(pid, signal.SIGKILL)

    with pytest.raises(DeviceError, match=r"was killed|has exited"):
        volume.target.back_up(endless_source(volume), progress)
    newer = volume.back_up()
    assert volume.target.apply_retention(volume.id, Retention(last=1)) == [good]
    assert not volume.locks()
    volume.check(newer)


JOB = """
import pickle, sys
from vastskyd.backups.target import Target
from vastskyd.backups.values import Retention
access, source = pickle.load(sys.stdin.buffer)
target = Target(access)
target.back_up(source)
target.apply_retention(source.volume.id, Retention(last=1))
target.prune(source.volume.id)
target.verify(source.volume.id)
sys.stdin.buffer.read()
"""
# Stops the job's restic commands at a known point, where the test kills the job.
PAUSING_RESTIC = """#!/bin/sh
case " $* " in *" {step} "*) ;; *) exec {restic} "$@" ;; esac
if [ {when} = after ]; then {restic} "$@"; fi
touch {flag}
if [ {when} = during ]; then exec {restic} "$@"; fi
exec sleep 60
"""


@pytest.mark.parametrize(
    ("step", "when"),
    [("snapshots", "after"), ("dump", "after"), ("--no-scan", "after"), ("forget", "after")]
    + [(step, "during") for step in ("--no-scan", "forget", "prune", "check")],
)
def test_death_of_the_engine_at_each_step(volume, good, subreaper, step, when):
    source, flag = volume.snapshot(), volume.directory / "reached"
    wrapper, others = volume.directory / "restic", set(children())
    real = shutil.which("restic")
    wrapper.write_text(PAUSING_RESTIC.format(step=step, when=when, restic=real, flag=flag))
    wrapper.chmod(0o755)
    environment = os.environ | {"PATH": f"{volume.directory}:{os.environ['PATH']}"}
    with subprocess.Popen(
        [sys.executable, "-c", JOB], stdin=subprocess.PIPE, env=environment
    ) as job:
        job.stdin.write(pickle.dumps((volume.access, source)))
        job.stdin.flush()
        block_until(flag.exists)
        if when == "during":
            block_until(lambda: volume.locks() or not children(job.pid))
        job.kill()
    block_until(lambda: all(map(has_exited, children().keys() - others)))
    for pid in children().keys() - others:
        os.waitpid(pid, 0)
    listed = volume.target.backups(volume.id)
    assert listed
    volume.check(*listed)
    newer = volume.target.back_up(source)
    volume.target.apply_retention(volume.id, Retention(last=1))
    volume.target.prune(volume.id)
    volume.check(newer)
    volume.target.verify(volume.id)
    assert not volume.locks()


def test_live_lock_is_respected_and_stale_lock_is_removed(volume, good):
    with holding_lock(volume):
        with pytest.raises(BusyError, match="is locked"):
            volume.target.delete(good)
        volume.check(good, newer := volume.back_up())
    volume.target.delete(good)
    volume.check(newer)


def test_program_that_inherited_the_pid_of_a_lock_receives_no_signal(volume, good):
    with holding_lock(volume):
        (path,) = volume.locks()
        lock = json.loads(restic(volume.repository, "cat", "lock", "--no-lock", path.name))
    path.unlink()
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as bystander:
        volume.add_lock(lock | {"pid": bystander.pid})
        with pytest.raises(BusyError):
            volume.target.delete(good)
    assert bystander.returncode == 0
    volume.target.delete(good)


@pytest.mark.parametrize("age_minutes", [1, 31])
def test_exclusive_lock_of_a_failed_host_expires(volume, good, age_minutes):
    created = datetime.now(UTC) - timedelta(minutes=age_minutes)
    volume.add_lock({"time": created.isoformat(), "exclusive": True, "hostname": "gone", "pid": 7})
    if age_minutes > 30:
        volume.check(good, volume.back_up())
        return
    with pytest.raises(BusyError):
        volume.back_up()
    volume.check(good)


def test_missing_pyfuse3_is_named(volume, monkeypatch):
    (volume.directory / "pyfuse3.py").write_text("raise ModuleNotFoundError('pyfuse3')")
    monkeypatch.setenv("PYTHONPATH", f"{volume.directory}:{os.environ['PYTHONPATH']}")
    with pytest.raises(VastskyError, match="needs pyfuse3") as caught:
        volume.back_up()
    assert "python3-pyfuse3" in caught.value.hint
