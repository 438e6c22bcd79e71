"""Restores to devices and files, with real restic and FUSE."""

import os
import shutil
import signal
import subprocess
import sys
import threading
from contextlib import ExitStack

import msgspec
import pytest
from msgspec.structs import replace

from tests.backups.volume import BLOCK_BYTES, children, digest, restic
from tests.kernel.loops import flushes, loop_device
from tools.bench.distant_target import _Handler, distant_target
from vastskyd.backups import restore, view
from vastskyd.backups.failures import explain
from vastskyd.backups.process import Process
from vastskyd.backups.restic import Repository
from vastskyd.model.errors import DamagedError, DeviceError, UnreachableError
from vastskyd.model.units import MIB, TIB
from vastskyd.stream.device_writer import open_exclusive

pytestmark = pytest.mark.long


@pytest.fixture
def backup(volume):
    volume.fill()
    return volume.back_up()


@pytest.fixture
def small_file_system(tmp_path):
    (path := tmp_path / "small").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2M", "tmpfs", path], check=True)
    yield path
    subprocess.run(["umount", "--lazy", path], check=True)


def before_restic(monkeypatch, action):
    start = Repository.start

    def started(repository, command, *arguments, **options):
        action(command)
        return start(repository, command, *arguments, **options)

    monkeypatch.setattr(Repository, "start", started)


def test_device_is_restored_with_fewer_requests_than_pieces(volume):
    volume.size_bytes = 160 * MIB
    volume.write(*range(0, 640, 16))
    backup = volume.back_up()
    with (
        distant_target(volume.folder, 0.001) as server,
        loop_device(volume.directory, volume.size_bytes, 4096) as device,
        open_exclusive(device, "new") as fd,
    ):
        volume.use(replace(volume.access, url=server.url))
        before = flushes(device)
        volume.target.restore_to(backup, fd)
        assert flushes(device) - before == 3  # at the start, and around the first MiB
    assert len(server.arrivals_s) < 30
    image = volume.directory / "disk"
    assert image.stat().st_blocks * 512 < 41 * BLOCK_BYTES
    assert digest(image.read_bytes()) == digest(volume.image(backup.content))


def test_sparse_volume_of_16_tib(volume, monkeypatch):
    monkeypatch.setenv("PATH", ".", prepend=os.pathsep)  # such look-ups in the sink are no damage
    volume.size_bytes = 16 * TIB - BLOCK_BYTES
    volume.write(volume.size_bytes // BLOCK_BYTES - 1)
    volume.target.extract(volume.back_up(), image := volume.directory / "out")
    assert image.stat().st_blocks * 512 < 2 * BLOCK_BYTES
    with image.open("rb") as file:
        file.seek(-BLOCK_BYTES, os.SEEK_END)
        assert [file.read()] == list(volume.blocks.values())


@pytest.mark.parametrize("reason", ["fuse", "privileges", "size"])
def test_restore_without_the_sink(volume, backup, monkeypatch, reason):
    unshare = shutil.which("unshare")
    prefix = {
        "fuse": f"""{unshare} --mount sh -c 'mount -t tmpfs none /dev && exec "$@"' sh""",
        "privileges": "setpriv --bounding-set=-sys_admin --inh-caps=-sys_admin",
    }.get(reason, "")
    (wrapper := volume.directory / "unshare").write_text(f'#!/bin/sh\nexec {prefix} {unshare} "$@"')
    wrapper.chmod(0o700)
    monkeypatch.setenv("PATH", str(volume.directory), prepend=os.pathsep)
    if reason == "size":
        monkeypatch.setattr(restore, "SINK_MAX_BYTES", MIB)
    before_restic(monkeypatch, (commands := []).append)
    assert digest(volume.restored(backup)) == digest(volume.image(backup.content))
    assert commands == ["dump"]


def test_full_destination_is_not_blamed_on_the_target(volume, backup, small_file_system):
    with pytest.raises(DeviceError, match=r"cannot write .*No space left"):
        volume.target.extract(backup, small_file_system / "out")
    assert not [*small_file_system.iterdir(), *volume.locks()]


def test_target_that_becomes_full_during_a_restore(volume, backup, monkeypatch):
    """restic is started again with --no-lock if it cannot refresh its lock. It first does that
    after five minutes, so the test adds the error."""
    finish, kill_group, sinks = Process.finish, view.kill_group, []

    def fail_once(process):
        monkeypatch.setattr(Process, "finish", finish)
        finish(process)
        raise explain(volume.access, None, ["Save(<lock/1f>) failed: 507 Insufficient Storage"])

    def kill_late(child):  # as if it were waiting for the device
        monkeypatch.setattr(view, "kill_group", kill_group)
        threading.Timer(3, kill_group, (child,)).start()

    monkeypatch.setattr(Process, "finish", fail_once)
    monkeypatch.setattr(view, "kill_group", kill_late)
    before_restic(monkeypatch, lambda _: sinks.append(str(children()).count("sink_server")))
    assert digest(volume.restored(backup)) == digest(volume.image(backup.content))
    assert sinks == [1, 1]


def test_missing_index_is_damage(volume):
    volume.write(0)
    volume.back_up()
    (index,) = volume.repository.glob("index/*")
    volume.write(20)
    backup = volume.back_up()
    index.unlink()
    with pytest.raises(DamagedError):
        volume.restored(backup)


def test_sink_that_cannot_mount_dumps_no_core(volume, backup):
    with (volume.directory / "out").open("w+b") as file:
        command = [sys.executable, "-m", "vastskyd.backups.sink_server", "1", f"{file.name}/absent"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=file, bufsize=0) as server:
            server.stdin.write(msgspec.json.encode(backup) + b"\n")
            assert server.wait(60) == 1


def test_death_of_the_sink(volume, backup, monkeypatch):
    read_lines = restore.read_lines

    def kill_and_read(run):
        (pid,) = (pid for pid, words in children().items() if "sink_server" in "".join(words))
        os.kill(pid, signal.SIGKILL)
        return read_lines(run)

    monkeypatch.setattr(restore, "read_lines", kill_and_read)
    with pytest.raises(DeviceError, match="has exited"):
        volume.restored(backup)
    assert not volume.locks()


def test_blocked_destination_is_not_mistaken_for_a_silent_target(volume, monkeypatch):
    volume.size_bytes = 32 * MIB
    volume.fill()
    backup, folder = volume.back_up(), volume.directory / "frozen"
    volume.use(volume.access, patience_s=2)
    with loop_device(volume.directory, 64 * MIB) as device, ExitStack() as stack:
        subprocess.run(["mkfs.ext4", "-q", device], check=True)
        subprocess.run(["mount", "--mkdir", device, folder], check=True)
        stack.callback(subprocess.run, ["umount", folder], check=True)

        def freeze(_):
            subprocess.run(["fsfreeze", "--freeze", folder], check=True)
            thaw = threading.Timer(8, subprocess.run, (["fsfreeze", "--unfreeze", folder],))
            thaw.start()
            stack.callback(thaw.join)

        before_restic(monkeypatch, freeze)
        volume.target.extract(backup, folder / "out")
        assert digest((folder / "out").read_bytes()) == digest(volume.image(backup.content))


@pytest.mark.parametrize("change", ["missing", "link"])
def test_intact_snapshot_with_other_files_is_damage(volume, backup, change):
    restic(volume.repository, "restore", backup.id, "--target", tree := volume.directory / "tree")
    (piece := max(tree.glob("pieces/*/*"))).unlink()
    if change == "link":
        piece.symlink_to(16 * "0")
    restic(volume.repository, "backup", ".", cwd=tree)
    (other,) = {each.name for each in volume.repository.glob("snapshots/*")} - {backup.id}
    (image := volume.directory / "out").write_bytes(bytes(volume.size_bytes))
    with image.open("r+b") as file:
        with pytest.raises(DamagedError, match="the backup is damaged"):
            volume.target.restore_to(replace(backup, id=other), file.fileno())
        assert not any(os.pread(file.fileno(), MIB, 0))


def test_status_lines_do_not_hide_a_target_that_falls_silent(volume, backup, monkeypatch):
    pack, send, ended = volume.packs()[0].name, _Handler._send_file, threading.Event()

    def send_others(request, path):
        if path.name == pack:
            ended.wait(120)
        send(request, path)

    monkeypatch.setattr(_Handler, "_send_file", send_others)
    with distant_target(volume.folder, 0.001) as server, ExitStack() as stack:
        stack.callback(ended.set)
        volume.use(replace(volume.access, url=server.url), patience_s=3)
        with pytest.raises(UnreachableError):
            volume.restored(backup)
    assert not volume.locks()
