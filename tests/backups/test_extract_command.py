"""Runs `vastskyctl backup extract` with restic, and without a cluster."""

from pathlib import Path

import msgspec
import pytest

from tests.backups.target_fixtures import extract
from tests.backups.volume import digest
from vastskyd.model.api import views


@pytest.mark.long
def test_extract_needs_only_the_target_and_its_password(volume, tmp_path, monkeypatch):
    monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", f"unix:path={tmp_path}/no-bus")
    monkeypatch.chdir(tmp_path)
    volume.write(1, 40)
    first = volume.back_up()
    volume.write(2)
    second = volume.back_up()

    listed = extract("target", "--list", "--json")
    found = msgspec.json.decode(listed.stdout, type=views.VolumeBackupList).backups
    assert [each.name for each in found] == [first.name, second.name]
    for name, backup in ((first.name, first), ("data", second)):
        done = extract("target", name, backup.label)
        assert done.stdout == f"extracted {backup.name} to {backup.label} (18.0 MiB)\n"
        assert digest(Path(backup.label).read_bytes()) == digest(volume.image(backup.content))

    before = set(tmp_path.iterdir())
    assert extract("target", "data", first.label).exit_code == 4
    assert extract("target", "data@never", "new").exit_code == 3
    assert extract("elsewhere", "data", "new").exit_code == 3
    wrong = extract("target", "data", "new", password="a typo")
    assert wrong.exit_code != 0
    assert "password" in wrong.stderr
    assert "sudo" not in wrong.stderr
    assert set(tmp_path.iterdir()) == before
    assert digest(Path(first.label).read_bytes()) == digest(volume.image(first.content))
