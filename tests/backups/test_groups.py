"""The backups of a group with real restic: their tags, selection, retention and deletion."""

from threading import Event

import pytest

from tests.backups.volume import Volume
from vastskyd.backups.job import BackupJob
from vastskyd.model.cluster.backups import BackedUpVolume, Keep, Operation, Work
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.backup_state import RunInput, RunStatus
from vastskyd.model.units import MIB

pytestmark = pytest.mark.long

WAL = 24 * "b"


@pytest.fixture
def group(volume: Volume, empty_repository) -> Volume:
    Volume(volume.directory, volume_id=WAL).with_repositories(empty_repository)
    return volume


def run(volume: Volume, operation: Operation, /, **members) -> RunStatus:
    work = Work(operation=operation, target="nas", access=volume.access, **members)
    given, directory = RunInput(work=work, mapped=((0, MIB),)), volume.directory
    return BackupJob(directory, given, volume.target, Event(), directory).run()


def back_up(main: Volume, name: str, number: int, keep: Keep | None = None) -> RunStatus:
    own, group = (WAL, {"follows": main.id}) if name == "wal" else (main.id, {"followers": (WAL,)})
    (main.directory / f"{own}@{number}").write_bytes(bytes([number]) * MIB)
    status = run(
        main, Operation.BACK_UP, volume=BackedUpVolume(id=VolumeId(own), name=name, size_bytes=MIB),
        device=number, label=f"t{number}", made_s=1.8e9 + number / 3, keep=keep or Keep(), **group,
    )  # fmt: skip
    assert (status.error_code, status.message) == ("", "")
    return status


def names(status: RunStatus) -> list[str]:
    return [each.name for each in (*status.backups, *(each.backup for each in status.followers))]


def test_instants_are_found_expired_and_deleted_together(group: Volume) -> None:
    for name, number in (("wal", 1), ("db", 1), ("wal", 2)):
        back_up(group, name, number)
    found = run(group, Operation.FIND, selector="db")
    assert names(found) == ["db@t1", "wal@t1"]
    assert found.followers[0].volume.size_bytes == MIB
    assert names(run(group, Operation.FIND, selector="wal")) == ["wal@t1"]
    assert names(run(group, Operation.FIND, selector="wal", alone=True)) == ["wal@t2"]
    back_up(group, "wal", 3, Keep(last=1))
    assert len(group.target.backups(WAL)) == 3
    assert names(back_up(group, "db", 3, Keep(last=1))) == ["db@t3", "wal@t2"]
    assert names(run(group, Operation.LIST, limit=9)) == ["db@t3", "wal@t3"]
    assert names(run(group, Operation.DELETE, selector="db@t3")) == ["db@t3", "wal@t3"]
    assert names(run(group, Operation.LIST, limit=9)) == []


@pytest.mark.parametrize("name", ["wal", "db"])
def test_unreadable_backup_is_not_taken_for_a_missing_one(group: Volume, name: str) -> None:
    for number in (1, 2):
        newest = {each: back_up(group, each, number).backups[0] for each in ("wal", "db")}
    path = group.folder / newest[name].volume_id / "snapshots" / newest[name].id
    path.chmod(0o600)
    path.write_bytes(b"damaged")
    assert run(group, Operation.FIND, selector="db").error_code == "Damaged"
    if name == "db":
        assert "--alone" in run(group, Operation.FIND, selector="wal").hint
        assert names(run(group, Operation.FIND, selector="wal", alone=True)) == ["wal@t2"]
    assert names(run(group, Operation.FIND, selector="db@t1")) == ["db@t1", "wal@t1"]
    back_up(group, "wal", 3)
    back_up(group, "db", 3, Keep(last=1))
    assert (group.folder / WAL / "snapshots" / newest["wal"].id).exists()
