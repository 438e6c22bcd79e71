"""Reads from targets that refuse every write, with real restic and real servers."""

import contextlib
import os
import time
from threading import Event

import pytest
from msgspec.structs import replace

from tests.backups.server_fixtures import object_store, sftp_server
from tests.backups.target_fixtures import extract
from tests.backups.volume import digest
from tests.objects.s3.gateway import KEY
from vastskyd.backups.job import BackupJob
from vastskyd.backups.restic import Repository
from vastskyd.model.cluster.backups import Operation, Work
from vastskyd.model.errors import DamagedError, DeniedError, NotFoundError
from vastskyd.model.state.backup_state import RunInput
from vastskyd.model.units import MIB
from vastskyd.objects.config import AccessKey

pytestmark = pytest.mark.long

PATIENCE_S = 600
STALE = {"time": "2020-01-01T00:00:00Z", "exclusive": True, "hostname": "destroyed", "pid": 7}


@contextlib.contextmanager
def read_only_key(volume):
    """Serves a copy of the folder target from an object store."""
    with object_store(volume) as (access, gateway):
        client = gateway.client(AccessKey("owner", "the owner's secret"))
        client.create_bucket(Bucket="backups")
        for path in filter(os.path.isfile, volume.folder.rglob("*")):
            name = f"cluster/{path.relative_to(volume.folder)}"
            client.put_object(Bucket="backups", Key=name, Body=path.read_bytes())
        gateway.keys[KEY.id] = replace(gateway.keys[KEY.id], read_only=True)
        yield access


SERVERS = {
    "s3-key": read_only_key,
    "sftp-file-system": lambda volume: sftp_server(volume, mount_options="ro"),
    "sftp-option": lambda volume: sftp_server(volume, server_options="-R"),
}


@contextlib.contextmanager
def reading_from(volume, server):
    with SERVERS[server](volume) as access:
        volume.use(access, patience_s=PATIENCE_S)
        began_s = time.monotonic()
        yield volume.target
        assert time.monotonic() - began_s < PATIENCE_S, "it has waited for a lock"


def run_job(volume, operation):
    given = RunInput(work=Work(operation=operation, target="nas", access=volume.access, limit=10))
    status = BackupJob(volume.directory, given, volume.target, Event()).run()
    assert not status.error_code, status.message
    return status


@pytest.mark.parametrize("server", SERVERS)
def test_new_cluster_needs_only_read_access(volume, server):
    volume.fill()
    first = volume.back_up()
    volume.write(20)
    second = volume.back_up()
    with reading_from(volume, server) as target:
        assert run_job(volume, Operation.OPEN).message == "opened the existing catalog"
        assert len(run_job(volume, Operation.LIST).backups) == 2
        assert [each.verified for each in run_job(volume, Operation.VERIFY).repositories] == [True]
        assert target.describe(target.find("data")).name == "data"
        assert digest(volume.restored(second)) == digest(volume.image(second.content))
        with open(os.memfd_create("standby"), "r+b") as standby:
            standby.truncate(volume.size_bytes)
            for applied, backup in (("", first), (first.id, second)):
                name = f"{volume.id}@{backup.label}"
                target.update(name, applied, standby.fileno(), lambda done, total: None)
                content = os.pread(standby.fileno(), volume.size_bytes, 0)
                assert digest(content) == digest(volume.image(backup.content))


@pytest.mark.parametrize("server", SERVERS)
def test_stale_lock_that_cannot_be_removed_stops_no_reader(volume, server):
    volume.write(1)
    backup = volume.back_up()
    volume.add_lock(STALE)
    with reading_from(volume, server) as target:
        volume.check(backup)
        target.verify(volume.id)


def test_copy_without_empty_folders_is_not_damaged(volume):
    volume.write(1)
    backup = volume.back_up()
    (volume.repository / "locks").rmdir()
    with reading_from(volume, "sftp-file-system") as target:
        volume.check(backup)
        target.verify(volume.id)


def test_read_only_key_extracts_but_does_not_write(volume):
    volume.write(1)
    backup = volume.back_up()
    with reading_from(volume, "s3-key") as target:
        options = ["--s3-access-key", KEY.id]
        for name, text in (("s3-secret-key", KEY.secret), ("ca", volume.access.ca_certificate)):
            (volume.directory / name).write_text(text)
            options += [f"--{name}-file", str(volume.directory / name)]
        done = extract(volume.access.url, "data", str(image := volume.directory / "out"), *options)
        assert done.exit_code == 0, done.stderr
        assert digest(image.read_bytes()) == digest(volume.image(backup.content))
        for operation in (volume.back_up, lambda: target.delete(backup)):
            with pytest.raises(DeniedError, match="is read-only or denies access"):
                operation()


def test_damage_is_found_without_a_lock(volume):
    volume.fill()
    backup = volume.back_up()
    volume.packs()[0].unlink()
    with reading_from(volume, "s3-key") as target:
        for operation in (lambda: volume.restored(backup), lambda: target.verify(volume.id)):
            with pytest.raises(DamagedError):
                operation()


@pytest.mark.parametrize("is_deleted", [False, True], ids=["moved", "deleted"])
def test_prune_during_a_restore_without_a_lock(volume, monkeypatch, is_deleted):
    """The owner prunes while restic, which has loaded the index, waits for its output."""
    volume.size_bytes = 160 * MIB
    volume.fill()
    first = volume.back_up()
    volume.write(*range(0, 640, 32))
    backup, owner = volume.back_up(), volume.target
    image, dumps, start = bytearray(volume.size_bytes), [], Repository.start
    expired = [first, backup] if is_deleted else [first]

    def started(repository, command, *arguments, **options):
        dumps.extend(["--no-lock" in arguments] if command == "dump" else [])
        return start(repository, command, *arguments, **options)

    def write(offset, content):
        while expired:
            owner.delete(expired.pop())
            owner.prune(volume.id)
        image[offset : offset + len(content)] = content

    monkeypatch.setattr(Repository, "start", started)
    with reading_from(volume, "sftp-option") as target:
        if is_deleted:
            with pytest.raises(NotFoundError, match="no longer has this backup"):
                target.restore(backup, write)
        else:
            target.restore(backup, write)
            assert digest(image) == digest(volume.image(backup.content))
    assert dumps == [False, True, True]
