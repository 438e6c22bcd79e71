"""Tests folder targets that are not mounted, or that change during an operation."""

import contextlib
import shutil
from threading import Event

import pytest

from tests.backups.volume import Volume
from vastskyd.backups import folder
from vastskyd.backups.process import Limits
from vastskyd.backups.restic import Repository
from vastskyd.model.errors import DeniedError, DeviceError, NotFoundError, UnreachableError


@pytest.fixture
def host(tmp_path, monkeypatch):
    """A root directory with two empty mount points."""
    for name in ("mnt/nas", "srv/my nas"):
        (tmp_path / name).mkdir(parents=True)
    monkeypatch.setattr(folder, "FSTAB", tmp_path / "fstab")
    monkeypatch.setattr(folder, "MOUNT_ROOTS", (tmp_path / "mnt",))
    monkeypatch.setattr(folder, "SYSTEM_FOLDERS", (tmp_path,))
    return tmp_path


@pytest.mark.parametrize("path", ["mnt/nas", "mnt/nas/vastsky"])
def test_empty_mount_point_is_refused_until_the_user_insists(host, path):
    with pytest.raises(NotFoundError, match=f"no file system is mounted at {host}/mnt/nas,"):
        folder.create(host / path)
    assert not list((host / "mnt/nas").iterdir())
    (host / path / "catalog").mkdir(parents=True)
    folder.create(host / path)


def test_other_folder_on_the_system_disk_causes_a_warning(host):
    folder.FSTAB.write_text(f"/dev/a / ext4\n#nas:/ {host}/srv nfs\nnas:/ {host}/srv/back nfs\n")
    folder.create(host / "srv/backups")
    assert folder.location(host / "srv/backups").startswith("warning")
    assert folder.location(host / "/proc/self") == "on the file system /proc"


@pytest.mark.parametrize("path", ["srv/my nas", "link"])
def test_file_system_in_fstab_must_be_mounted(host, path):
    (host / "link").symlink_to("srv/my nas")
    folder.FSTAB.write_text(f"nas:/\t{host}/srv/my\\040nas/ nfs noauto\n")
    volume = Volume(host / path)
    for operation in (lambda: folder.create(volume.folder), volume.back_up):
        with pytest.raises(NotFoundError, match="is not mounted"):
            operation()


def test_folder_that_blocks_is_unreachable(tmp_path):
    answer = Event()
    with pytest.raises(UnreachableError):
        folder.on_folder(Volume(tmp_path).access, Limits(Event(), 0), lambda _: answer.wait(60))
    answer.set()


def around(monkeypatch, word, started=bool, ended=bool):
    """Calls the functions for each restic command that contains the word."""
    start = Repository.start

    @contextlib.contextmanager
    def observed(repository, *arguments, **options):
        with start(repository, *arguments, **options) as process:
            if word in arguments:
                started()
            yield process
        if word in arguments:
            ended()

    monkeypatch.setattr(Repository, "start", observed)


def unmount(volume):
    """For paths, this has the effect of a lazy unmount."""
    volume.folder.rename(volume.directory / "away")
    volume.folder.mkdir()


@pytest.mark.long
def test_backup_stays_on_a_file_system_that_is_unmounted_meanwhile(volume, monkeypatch):
    def mount():
        volume.folder.rmdir()
        (volume.directory / "away").rename(volume.folder)

    around(monkeypatch, "--no-scan", lambda: unmount(volume), mount)
    volume.write(0, 40)
    volume.check(volume.back_up())


@pytest.mark.long
def test_unmount_between_two_commands_creates_no_repository(volume, monkeypatch):
    volume.back_up()
    catalog = volume.folder / "catalog"
    around(monkeypatch, "snapshots", ended=lambda: catalog.exists() and unmount(volume))
    with pytest.raises(NotFoundError):
        volume.back_up()
    assert not list(volume.folder.iterdir())


@pytest.mark.long
@pytest.mark.parametrize("word", ["--stdin-from-command", "--no-scan"])
def test_file_that_the_target_drops_fails_the_backup(volume, monkeypatch, word):
    def drop():
        for path in volume.folder.glob("*/snapshots/*"):
            path.unlink()

    around(monkeypatch, word, ended=drop)
    with pytest.raises(DeviceError, match="did not store"):
        volume.back_up()


@pytest.mark.long
def test_removal_that_the_target_ignores_fails(volume, monkeypatch):
    backup, snapshots = volume.back_up(), volume.repository / "snapshots"
    kept = shutil.copy(snapshots / backup.id, volume.directory)
    around(monkeypatch, "forget", ended=lambda: shutil.copy(kept, snapshots))
    with pytest.raises(DeniedError, match="did not delete"):
        volume.target.delete(backup)
