"""Updates of a standby with real restic, on a file in place of its device."""

import os
import shutil
from threading import Event

import pytest

from tests.backups.volume import Volume, digest
from vastskyd.backups import pieces, update
from vastskyd.backups.job import BackupJob
from vastskyd.backups.restic import Repository
from vastskyd.backups.target import Target
from vastskyd.model.cluster.backups import BackedUpVolume, Operation, Work
from vastskyd.model.state.backup_state import RunInput, RunStatus
from vastskyd.model.units import MIB

pytestmark = pytest.mark.long


class Standby:
    """Shares only the target with the volume. A copy of its file stands for the working copy."""

    def __init__(self, volume: Volume) -> None:
        self.volume, self.applied = volume, ""
        self.directory = volume.directory / "site2"
        (self.directory / "cache").mkdir(parents=True)
        self.image = self.directory / "image"
        self.image.touch()
        volume.fill()
        self.first = volume.back_up()
        assert self.follow(self.first) == 18

    def run(self, operation: Operation, mapped=(), **members) -> RunStatus:
        access = self.volume.access
        work = Work(operation=operation, target="nas", access=access, update=True, **members)
        target = Target(access, self.directory / "cache", confined=True)
        given = RunInput(work=work, mapped=mapped)
        return BackupJob(self.directory, given, target, Event(), self.directory).run()

    def update(self, mapped=None) -> RunStatus:
        selector = f"{self.volume.id}@latest"
        (latest,) = self.run(Operation.FIND, selector=selector, applied=self.applied).backups
        copy = shutil.copy(self.image, self.directory / (24 * "b"))
        os.truncate(copy, max(latest.size_bytes, copy.stat().st_size))
        own = BackedUpVolume(id=copy.name, name="s", size_bytes=latest.size_bytes)
        selector = f"{latest.volume_id}@{latest.label}"
        known = {} if mapped is None else {"device": 1, "mapped": mapped}
        status = self.run(
            Operation.RESTORE, selector=selector, volume=own, applied=self.applied, **known
        )
        if not status.error_code:
            copy.replace(self.image)
            self.applied = status.backups[0].id
        return status

    def follow(self, backup) -> float:
        """Returns the transferred MiB."""
        status, image = self.update(), self.image.read_bytes()
        assert (status.message, self.applied) == ("", backup.id)
        assert digest(image) == digest(self.volume.image(backup.content).ljust(len(image), b"\0"))
        return status.done_bytes / MIB


@pytest.fixture
def standby(volume: Volume) -> Standby:
    return Standby(volume)


def test_only_changed_pieces_are_transferred(volume, standby, monkeypatch):
    monkeypatch.setattr(update, "_PIECES_PER_COMMAND", 1)
    volume.write(20)
    assert standby.follow(volume.back_up()) == 4
    for block in (0, *range(32, 48)):
        del volume.blocks[block]
    assert standby.follow(volume.back_up()) == 4
    volume.size_bytes = 30 * MIB
    volume.back_up()
    volume.write(119)
    assert standby.follow(larger := volume.back_up()) == 6
    volume.roll_back(standby.first.content)
    assert standby.follow(smaller := volume.back_up()) == 18
    assert smaller.size_bytes < larger.size_bytes


def test_an_update_starts_restic_four_times(volume, standby, monkeypatch):
    commands, start = [], Repository.start

    def counted(repository, command, *arguments, **options):
        commands.append(command)
        return start(repository, command, *arguments, **options)

    monkeypatch.setattr(Repository, "start", counted)
    for _ in ("fills the cache", "uses it"):
        volume.write(20)
        backup = volume.back_up()
        commands.clear()
        assert standby.follow(backup) == 4
    assert commands == ["snapshots", "snapshots", "dump", "restore"]


def test_a_reused_number_causes_a_full_transfer(volume, standby):
    volume.write(20)
    standby.follow(deleted := volume.back_up())
    volume.target.delete(deleted)
    volume.base = standby.first.content
    volume.write(20)
    for block in (0, *range(64, 72)):
        del volume.blocks[block]
    assert standby.follow(backup := volume.back_up()) == 16
    assert backup.number == deleted.number


def test_a_piece_returns_to_an_older_version(volume, standby):
    volume.write(20)
    standby.follow(volume.back_up())
    volume.base = standby.first.content
    volume.roll_back(volume.base)
    assert standby.follow(volume.back_up()) == 4


def test_a_new_piece_size_causes_a_full_transfer(volume, standby, monkeypatch):
    volume.size_bytes = (pieces.PIECES_MAX + 1) * 4 * MIB
    volume.blocks = {0: volume.blocks[1]}
    backup, discarded = volume.back_up(), []
    monkeypatch.setattr(update, "try_discard", lambda _, *span: not discarded.append(span))
    assert standby.update(((0, 18 * MIB),)).done_bytes == 8 * MIB
    assert discarded[-1] == (len(volume.blocks[0]), backup.size_bytes)


@pytest.mark.parametrize("loss", ["retention", "pack"])
def test_a_loss_during_the_update_fails_only_that_run(volume, standby, monkeypatch, loss):
    old = set(volume.packs())
    volume.write(20, 40)
    backup, put = volume.back_up(), update.Patcher.put

    def remove(*arguments):
        monkeypatch.setattr(update.Patcher, "put", put)
        if loss == "retention":
            volume.target.delete(backup)
            volume.target.prune(volume.id)
        else:
            next(each for each in volume.packs() if each not in old).unlink()
        put(*arguments)

    monkeypatch.setattr(update, "_PIECES_PER_COMMAND", 1)
    monkeypatch.setattr(update.Patcher, "put", remove)
    assert standby.update().error_code
    if loss == "retention":
        standby.follow(volume.back_up())


def test_the_lock_of_a_destroyed_cluster_does_not_stop_an_update(volume, standby):
    volume.write(20)
    backup = volume.back_up()
    volume.add_lock({"time": "2100-01-01T00:00:00Z", "exclusive": True, "hostname": "a", "pid": 1})
    assert standby.follow(backup) == 4


@pytest.mark.parametrize("mapped", [None, ((0, 3 * MIB), (3 * MIB, 15 * MIB))])
@pytest.mark.parametrize("is_full", [False, True])
def test_a_discard_without_effect_is_noticed(volume, standby, monkeypatch, mapped, is_full):
    """A thin pool that is out of metadata space completes discards without unmapping."""
    monkeypatch.setattr(update, "try_discard", lambda *_: True)
    for block in (*range(4, 8), *range(32, 48), *range(68, 72)):
        del volume.blocks[block]
    backup = volume.back_up()
    if is_full:
        standby.applied = ""
    assert not standby.update(mapped).error_code
    assert digest(standby.image.read_bytes()) == digest(volume.image(backup.content))
