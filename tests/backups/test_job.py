"""The program of a backup job's unit with real restic, on files in place of devices."""

import random
import shutil
import subprocess
import sys
import time
from pathlib import Path
from threading import Event

import msgspec
import pytest

from tests.backups.target_fixtures import extract
from tests.backups.volume import VOLUME_ID, Volume
from vastskyd.backups import job, target
from vastskyd.backups.restic import Repository
from vastskyd.backups.target import Target
from vastskyd.model.backup_access import BackupAccess
from vastskyd.model.cluster.backups import BackedUpVolume, Keep, Operation, Work
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.backup_state import RunInput, RunStatus
from vastskyd.model.units import MIB

pytestmark = pytest.mark.long

SIZE_BYTES = 12 * MIB


def run(volume: Volume, operation: Operation, ranges=(), /, **members) -> RunStatus:
    work = Work(operation=operation, target="nas", access=volume.access, **members)
    given = RunInput(work=work, mapped=((0, SIZE_BYTES),), changed=ranges)
    directory = volume.directory
    status = job.BackupJob(directory, given, volume.target, Event(), directory).run()
    assert msgspec.json.decode((directory / "status").read_bytes(), type=RunStatus) == status
    assert status.ended
    return status


def described(volume: Volume, name: str = "data") -> BackedUpVolume:
    return BackedUpVolume(
        id=VolumeId(volume.id), name=name, size_bytes=SIZE_BYTES, sector_bytes=4096, copies=3,
        layout="mirror", thin=True, commands=("vastskyctl volume set data --protect",),
    )  # fmt: skip


def back_up(volume: Volume, device: int, content: bytes, ranges=(), /, **members) -> RunStatus:
    (volume.directory / f"{volume.id}@{device}").write_bytes(content.ljust(SIZE_BYTES, b"\0"))
    members = {"volume": described(volume), "label": f"t{device}", "made_s": device, **members}
    status = run(volume, Operation.BACK_UP, ranges, device=device, **members)
    assert (status.error_code, status.message) == ("", "")
    return status


def pages(volume: Volume, /, **members) -> list[list[str]]:
    found, after = [], ""
    while True:
        status = run(volume, Operation.LIST, after=after, **members)
        found.append([each.name for each in status.backups])
        if not (after := status.next):
            return found


def test_backup_retention_verification_and_restore(volume: Volume) -> None:
    first = random.Random(1).randbytes(SIZE_BYTES)
    second = first[: 5 * MIB] + bytes(MIB) + first[6 * MIB :]
    back_up(volume, 1, first, keep=Keep(last=1))
    # Only the changed piece may be read, so the rest of this snapshot can be anything.
    snapshot = bytes(4 * MIB) + second[4 * MIB : 8 * MIB]
    back_up(volume, 2, snapshot, ((5 * MIB, MIB),), base=1, keep=Keep(last=1))
    assert pages(volume, limit=10) == [["data@t2"]]
    assert not run(volume, Operation.MAINTAIN, selector=volume.id, part=2, parts=4).error_code
    assert run(volume, Operation.REPAIR, selector="data").message == ""
    assert run(volume, Operation.FIND, selector="data").volume == described(volume)
    new = BackedUpVolume(id=VolumeId(24 * "b"), name="new", size_bytes=SIZE_BYTES)
    device = volume.directory / new.id
    device.write_bytes(bytes(SIZE_BYTES))
    for _ in range(2):  # as after a reboot of the head
        status = run(volume, Operation.RESTORE, selector=f"{volume.id}@t2", volume=new)
        assert (status.error_code, status.done_bytes) == ("", SIZE_BYTES)
        assert device.read_bytes() == second
    assert run(volume, Operation.DELETE, selector="data@t2").backups[0].label == "t2"
    assert run(volume, Operation.FIND, selector="data").error_code == "NotFound"
    assert run(volume, Operation.VERIFY, selector="other").error_code == "NotFound"


def test_labels_are_listed_but_not_restored(volume: Volume) -> None:
    labels = ("claim=data", 'odd="a",number=9%20+', "plain")
    back_up(volume, 1, b"x", volume=msgspec.structs.replace(described(volume), labels=labels))
    status = run(volume, Operation.FIND, selector="data")
    assert (status.backups[0].labels, status.volume) == (labels, described(volume))


def test_comparison_finds_data_that_changed_without_a_write(volume: Volume) -> None:
    back_up(volume, 1, b"corrupt")
    back_up(volume, 2, b"correct", base=1)
    compare = {"selector": "data", "volume": described(volume), "compare": True}
    status = run(volume, Operation.VERIFY, device=2, **compare)
    assert (status.error_code, status.compared) == ("Damaged", "data@t2")
    assert status.message.endswith("first at byte 4")
    back_up(volume, 3, b"correct")
    status = run(volume, Operation.VERIFY, device=3, **compare)
    assert (status.error_code, status.compared) == ("", "data@t3")
    (volume.directory / f"{volume.id}@3").write_bytes(
        b"correct".ljust(SIZE_BYTES - 1, b"\0") + b"x"
    )
    assert run(volume, Operation.VERIFY, device=3, **compare).message.endswith(str(SIZE_BYTES - 1))


def test_verification_reports_each_volume_with_the_name(
    volume: Volume, empty_repository: Path
) -> None:
    former = Volume(volume.directory, volume_id=24 * "0").with_repositories(empty_repository)
    back_up(former, 1, b"x")
    back_up(former, 2, b"x", volume=described(former, "broken"))
    back_up(volume, 3, b"x")
    opened = {each.names: each.last_backup for each in run(volume, Operation.OPEN).repositories}
    assert opened == {("data", "broken"): "broken@t2", ("data",): "data@t3"}
    next(Path(former.access.url, former.id).glob("data/*/*")).unlink()
    status = run(volume, Operation.VERIFY, selector="data")
    results = [(each.volume_id, bool(each.damage), each.verified) for each in status.repositories]
    assert results == [(former.id, True, False), (volume.id, False, True)]
    assert status.error_code == "Damaged"
    shutil.rmtree(Path(volume.access.url, volume.id))
    status = run(volume, Operation.VERIFY, selector=volume.id)
    assert (status.error_code, [each.names for each in status.repositories]) == ("NotFound", [()])


def test_restore_opens_the_repository_twice(
    volume: Volume, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each start of restic derives the key, and each restore loads the repository's index."""
    back_up(volume, 1, b"x")
    commands, start = [], Repository.start

    def record(repository, command, *arguments, **options):
        commands.append(command)
        return start(repository, command, *arguments, **options)

    monkeypatch.setattr(Repository, "start", record)
    new = BackedUpVolume(id=VolumeId(24 * "b"), name="new", size_bytes=SIZE_BYTES)
    (volume.directory / new.id).write_bytes(bytes(SIZE_BYTES))
    assert not run(volume, Operation.RESTORE, selector=f"{volume.id}@t1", volume=new).error_code
    assert commands == ["snapshots", "restore"]
    gone = run(volume, Operation.RESTORE, selector=f"{volume.id}@t2", volume=new)
    assert gone.error_code == "NotFound"


def test_listing_is_paged_across_volumes(
    volume: Volume, empty_repository: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    other = Volume(volume.directory, volume_id=24 * "0").with_repositories(empty_repository)
    for device in (1, 2, 3):
        back_up(volume, device, b"x")
    back_up(other, 1, b"x", volume=described(other, "mail"))
    assert pages(volume, limit=2) == [["data@t1", "data@t2"], ["data@t3", "mail@t1"]]
    assert pages(volume, limit=3) == [["data@t1", "data@t2", "data@t3"], ["mail@t1"]]
    assert pages(volume, limit=9, selector="renamed", volume=described(other)) == [["mail@t1"]]
    monkeypatch.setattr(job, "_VOLUMES_PER_PAGE", 1)
    assert [len(page) for page in pages(volume, limit=9)] == [3, 1]


@pytest.mark.parametrize(("name", "code"), [("keys", "Denied"), ("config", "Damaged")])
def test_unreadable_repository_is_reported_once_and_hides_no_other(
    volume: Volume, empty_repository: Path, name: str, code: str
) -> None:
    other = Volume(volume.directory, volume_id=24 * "0").with_repositories(empty_repository)
    back_up(other, 1, b"x", volume=described(other, "broken"))
    for device in (1, 2):
        back_up(volume, device, b"x")
    path = other.repository / name
    for file in path.iterdir() if path.is_dir() else [path]:
        file.unlink()
    if name == "config":
        path.write_bytes(bytes(200))
    first = run(volume, Operation.LIST, limit=1)
    second = run(volume, Operation.LIST, limit=1, after=first.next)
    assert [each.name for each in first.backups + second.backups] == ["data@t1", "data@t2"]
    (unreadable,) = first.unreadable + second.unreadable
    assert (unreadable.volume, unreadable.volume_id) == ("broken", other.id)
    assert unreadable.error_code == code

    listed = extract(volume.access.url, "--list")
    assert listed.exit_code != 0
    assert "data@t2" in listed.stdout
    assert f"cannot list the backups of broken ({other.id})" in " ".join(listed.stderr.split())


def test_damaged_catalog_entry_is_reported(volume: Volume) -> None:
    back_up(volume, 1, b"x")
    (entry,) = volume.folder.glob("catalog/snapshots/*")
    entry.write_bytes(bytes(300))
    assert entry.name in run(volume, Operation.LIST, limit=9).unreadable[0].message
    assert extract(volume.access.url, "--list").exit_code
    for operation in (Operation.FIND, Operation.VERIFY):
        assert entry.name in run(volume, operation, selector="data").message
    assert run(volume, Operation.FIND, selector=volume.id).backups


@pytest.mark.long
def test_a_backup_keeps_to_the_lowest_rate_without_timing_out(volume: Volume) -> None:
    volume.target = Target(volume.access, patience_s=10, rate_max_kib_s=128)
    began_s = time.monotonic()
    back_up(volume, 1, random.Random(1).randbytes(5 * MIB))
    assert time.monotonic() - began_s > 38


def test_program_takes_its_secrets_from_the_credential(
    volume: Volume, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory, credentials = volume.directory / "run", volume.directory / "credentials"
    directory.mkdir()
    credentials.mkdir()
    public = BackupAccess(url=volume.access.url, password="")
    given = RunInput(work=Work(operation=Operation.OPEN, target="nas", access=public))
    (directory / "input").write_bytes(msgspec.json.encode(given))
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(credentials))
    results = []
    for password in (volume.access.password, "a wrong one"):
        access = msgspec.structs.replace(public, password=password)
        (credentials / "access").write_bytes(msgspec.json.encode(access))
        command = [sys.executable, "-m", "vastskyd", "--backup-job", str(directory)]
        done = subprocess.run(command, capture_output=True, text=True, check=True)
        results.append(msgspec.json.decode((directory / "status").read_bytes(), type=RunStatus))
        assert password not in f"{done.stdout}{done.stderr}{results}"
    assert results[0].message.startswith("opened the existing catalog (")
    assert "password" in results[1].message
    assert results[1].error_code


@pytest.mark.parametrize(
    ("uuid", "is_own"),
    [
        (f"VASTSKY-SNAPSHOT-{VOLUME_ID}-7-3", True),
        (f"VASTSKY-SNAPSHOT-{VOLUME_ID}-6-3", False),
        (f"VASTSKY-VOLUME-{VOLUME_ID}-3", False),
        ("LVM-other", False),
    ],
)
def test_stale_link_to_a_reused_device_number_is_not_followed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, uuid: str, is_own: bool
) -> None:
    volume = Volume(tmp_path)
    (tmp_path / f"{volume.id}@7").symlink_to("/dev/null")
    (tmp_path / "1:3/dm").mkdir(parents=True)
    (tmp_path / "1:3/dm/uuid").write_text(f"{uuid}\n")
    monkeypatch.setattr(job, "BLOCK_DEVICES", tmp_path)
    monkeypatch.setattr(job, "_UDEV_TIMEOUT_S", 0)
    status = run(volume, Operation.BACK_UP, device=7, volume=described(volume), label="t")
    assert ("has 0 bytes" if is_own else "udev has not created") in status.message


def test_known_folder_that_is_not_mounted_stays_empty(programs, tmp_path: Path) -> None:
    volume = Volume(tmp_path)
    assert run(volume, Operation.OPEN, existing=True).error_code == "NotFound"
    assert not volume.folder.exists()


@pytest.mark.parametrize(("key_id", "error_code"), [("1" * 16, ""), ("../tls", "Damaged")])
def test_backup_names_its_key(volume: Volume, key_id: str, error_code: str) -> None:
    encrypted = msgspec.structs.replace(described(volume), key_id=key_id)
    back_up(volume, 1, b"ciphertext", volume=encrypted)
    found = run(volume, Operation.FIND, selector="data")
    assert (found.error_code, found.volume) == (error_code, None if error_code else encrypted)


@pytest.mark.parametrize("is_older", [False, True])
def test_update_finds_the_volume_that_has_taken_its_originals_name(
    volume: Volume, empty_repository: Path, monkeypatch: pytest.MonkeyPatch, is_older: bool
) -> None:
    def successors() -> tuple[str, ...]:
        return run(volume, Operation.FIND, selector=volume.id, update=True).rivals

    if is_older:  # as release 0.5.0 writes the catalog
        tags = target.catalog_tags
        monkeypatch.setattr(target, "catalog_tags", lambda *given: tags(*given)[:-1])
    other = Volume(volume.directory, volume_id=24 * "0").with_repositories(empty_repository)
    back_up(volume, 1, b"x")
    back_up(other, 2, b"y")
    assert successors() == (other.id,)
    back_up(volume, 3, b"x", made_s=time.time())
    assert successors() == ()


def test_successor_continues_the_backups_of_its_identity(volume: Volume) -> None:
    heir = Volume(volume.directory, volume_id=24 * "b")
    back_up(volume, 1, b"old", keep=Keep(last=1))
    back_up(heir, 1, b"new", label="t2", made_s=2, keep=Keep(last=1), identity=volume.id)
    assert pages(volume, limit=9) == [["data@t2"]]
    status = run(
        volume, Operation.VERIFY, selector="data", volume=described(heir), identity=volume.id,
        compare=True, device=1, suspect_s=3,
    )  # fmt: skip
    assert (status.error_code, status.compared) == ("", "data@t2")
    assert [each.name for each in status.backups] == ["data@t2"]
