"""Tests backups to a folder with the real restic."""

import json
import os
import random
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.backups.volume import BLOCK_BYTES, PASSWORD, START_S, Volume, digest, restic
from vastskyd.backups.target import Target
from vastskyd.backups.values import Retention
from vastskyd.model.errors import BusyError, ConflictError, ExistsError, NotFoundError
from vastskyd.model.units import MIB, TIB

pytestmark = pytest.mark.long


def summary(volume, backup):
    return json.loads(restic(volume.repository, "cat", "snapshot", backup.id))["summary"]


def test_new_target_restores_with_only_its_password(programs, tmp_path):
    volume = Volume(tmp_path)
    volume.use(volume.access, cache_dir=tmp_path / "cache")
    assert volume.target.initialize()
    assert volume.target.backups(volume.id) == []
    volume.write(0, 1, 40, 71)
    reports = []
    backup = volume.back_up(lambda *report: reports.append(report))
    assert reports[-1] == (10 * MIB, 10 * MIB)
    assert MIB < backup.added_bytes < 2 * MIB

    other = Target(volume.access)
    assert not other.initialize()
    assert other.volumes() == {volume.id: "data"}
    assert other.find("data@b1") == backup
    assert other.describe(backup).settings == {"copies": "2"}
    other.extract(backup, path := tmp_path / "out")
    assert digest(path.read_bytes()) == digest(volume.image(backup.content))
    assert path.stat().st_blocks * 512 < 2 * MIB
    assert path.stat().st_mode & 0o777 == 0o600
    with pytest.raises(ExistsError):
        other.extract(backup, path)


@pytest.mark.parametrize("cache", ["none", "valid", "truncated"])
def test_only_changed_pieces_are_read(volume, cache):
    if cache != "none":
        volume.use(volume.access, cache_dir=volume.directory / "cache")
    volume.fill()
    first = volume.back_up()
    if cache == "truncated":
        (entry,) = volume.directory.glob("cache/manifests/*")
        os.truncate(entry, 100)
    volume.write(17)
    source = volume.snapshot()
    with open(source.device, "r+b") as file:  # the backup would differ if this were read
        file.write(bytes(4 * MIB))
        file.seek(8 * MIB)
        file.write(bytes(10 * MIB))
    second = volume.target.back_up(source)
    volume.check(first, second)
    assert len(list(volume.directory.glob("cache/manifests/*"))) == (cache != "none")


@pytest.mark.parametrize("seed", range(3))
def test_every_remaining_backup_equals_its_snapshot(volume, seed):
    choose = random.Random(seed)
    kept = []
    for _ in range(12):
        for action in choose.choices(["write", "trim", "grow", "roll back"], [5, 3, 1, 1], k=3):
            count = volume.size_bytes // BLOCK_BYTES
            first = choose.randrange(count)
            if action == "write":
                volume.write(*range(first, min(count, first + choose.choice([1, 3, 20]))))
            elif action == "trim":
                for block in range(first, first + choose.choice([1, 40])):
                    volume.blocks.pop(block, None)
            elif action == "grow":
                volume.size_bytes += choose.choice([1, 2, 7]) * MIB
            elif volume.snapshots:
                volume.roll_back(choose.choice(list(volume.snapshots)))
        kept.append(volume.back_up())
        if choose.random() < 0.4:
            volume.target.delete(kept.pop(choose.randrange(len(kept))))
            volume.target.prune(volume.id)
    volume.check(*kept)
    volume.target.verify(volume.id)
    assert not volume.locks()


def test_empty_volume(volume):
    volume.check(volume.back_up())


def test_sparse_volume_of_16_tib(volume):
    volume.size_bytes = 16 * TIB - BLOCK_BYTES  # the largest file of ext4 is just below 16 TiB
    last = volume.size_bytes // BLOCK_BYTES - 1
    volume.write(0, last // 2, last)
    volume.back_up()
    volume.write(last)
    backup = volume.back_up()
    counts = summary(volume, backup)
    assert (counts["files_unmodified"], counts["dirs_unmodified"]) == (2, 2)
    restored = {}
    volume.target.restore(backup, restored.__setitem__)
    assert restored == {block * BLOCK_BYTES: data for block, data in volume.blocks.items()}


def test_all_pieces_are_read_after_the_parent_was_deleted(volume):
    volume.fill()
    first = volume.back_up()
    volume.write(3)
    volume.target.delete(volume.back_up())
    volume.target.prune(volume.id)
    volume.write(70)
    volume.check(first, volume.back_up())


def test_repeating_a_backup_returns_the_stored_one(volume):
    volume.write(1)
    source = volume.snapshot()
    backup = volume.target.back_up(source)
    assert volume.target.back_up(source) == backup
    volume.check(backup)


def test_retention_and_prune_free_space(volume):
    backups = []
    for scheduled in (False, True, True):
        volume.fill()
        backups.append(volume.back_up(scheduled=scheduled))
    manual, old, new = backups
    restic(volume.repository, "backup", __file__)
    assert volume.target.apply_retention(volume.id, Retention(last=1)) == [old]
    volume.target.prune(volume.id)
    assert sum(pack.stat().st_size for pack in volume.packs()) < 2.2 * volume.size_bytes
    volume.check(manual, new)
    assert len(json.loads(restic(volume.repository, "snapshots", "--json"))) == 3


def test_backup_runs_during_a_restore_and_cannot_remove_its_source(volume):
    volume.fill()
    old = volume.back_up()
    restored, newer = {}, []

    def write(offset, content):
        if not restored:
            volume.write(1)
            newer.append(volume.back_up())
            with pytest.raises(BusyError):
                volume.target.apply_retention(volume.id, Retention(last=1))
        restored[offset] = content

    volume.target.restore(old, write)
    assert digest(b"".join(restored.values())) == digest(volume.image(old.content))
    volume.check(old, *newer)


def test_clock_jumps_lose_neither_changes_nor_the_newest_backup(volume):
    backups = []
    for made_s in (START_S, 2 * START_S, START_S, 0):
        volume.write(5)
        backups.append(volume.back_up(made_s=made_s, label=f"at{made_s}"))
    assert len({each.name for each in backups}) == 4
    volume.check(*backups)
    assert volume.target.find("data") == backups[-1]
    volume.target.apply_retention(volume.id, Retention(daily=1))
    volume.check(backups[-1])


def test_backups_are_found_by_former_names_and_by_id(volume, empty_repository):
    first = volume.back_up()
    volume.name = "renamed"
    second = volume.back_up()
    namesake = Volume(volume.directory, volume_id="f" * 24).with_repositories(empty_repository)
    third = namesake.back_up(made_s=2 * START_S)
    find = volume.target.find
    assert volume.target.volumes() == {volume.id: "renamed", namesake.id: "data"}
    assert [find("renamed@b1"), find("renamed"), find("data")] == [first, second, third]
    assert find(f"{volume.id}@b1") == first
    with pytest.raises(ConflictError) as caught:
        find("data@b1")
    assert namesake.id in caught.value.hint
    for name in ("data@b9", "--help", "../catalog", ""):
        with pytest.raises(NotFoundError):
            find(name)


def test_name_never_selects_another_volume_silently(volume, empty_repository):
    other = Volume(volume.directory, volume_id="f" * 24).with_repositories(empty_repository)
    volume.back_up()
    wanted = other.back_up(label="first")
    with pytest.raises(ConflictError) as caught:
        volume.target.find("data")
    assert f"{other.id}@first" in caught.value.hint
    volume.name = "old"
    newest = volume.back_up()
    assert volume.target.find("data") == wanted
    with pytest.raises(NotFoundError):
        volume.target.find(f"data@{newest.label}")


def test_backup_registers_its_volume_in_a_replaced_catalog(volume, empty_repository):
    first = volume.back_up()
    shutil.rmtree(volume.folder / "catalog")
    with pytest.raises(NotFoundError, match="no backup catalog"):
        volume.back_up()
    volume.with_repositories(empty_repository)
    second = volume.back_up()
    assert [volume.target.find(each.name) for each in (first, second)] == [first, second]


def test_verify_reports_progress_and_reads_parts(volume):
    volume.fill()
    volume.back_up()
    reports = []
    for part in (1, 2):
        reports.append((0, 0))
        volume.target.verify(volume.id, part, 2, lambda *report: reports.__setitem__(-1, report))
    assert sum(done for done, _ in reports) == len(volume.packs())


def test_documented_restore_needs_only_restic_tar_and_dd(volume):
    volume.write(0, 17, 50)
    backup = volume.back_up()
    page = (Path(__file__).parents[2] / "docs/guide/backups.md").read_text()
    (script,) = re.findall(r"```sh\n(restic .*?)```", page, re.DOTALL)
    values = {"REPOSITORY": volume.repository, "ID": backup.id, "SIZE": str(backup.size_bytes)}
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": volume.directory,
        "RESTIC_PASSWORD": PASSWORD,
    }
    subprocess.run(
        ["sh", "-ec", script], cwd=volume.directory, env=environment | values, check=True
    )
    image = (volume.directory / "volume.img").read_bytes()
    assert digest(image) == digest(volume.image(backup.content))
