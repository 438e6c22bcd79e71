"""Runs a script that keeps chains of export streams, as users write them, on a simulated cluster.

The simulation cannot export data, so `volume export` is replaced by a program that requires the
same snapshots to exist. tests/cluster/test_exports_lab.py runs the script with real exports.
"""

import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.requirements import require_program
from vastskyd.model.api import requests, views
from vastskyd.simulator.live.session import Session, open_session

SCRIPT = Path(__file__).with_name("backup-volume.bash").read_text()
# Called as: vastskyctl volume export NAME@SNAPSHOT FILE [--since SNAPSHOT]
SUBSTITUTES = """
date() { command date -d "$NOW" "$@"; }
vastskyctl() {
    [[ "$1 $2" == "volume export" ]] || { command vastskyctl "$@"; return; }
    [[ ! ${EXPORT_FAILS-} ]] && command vastskyctl volume show "${3%@*}@${6:-${3#*@}}" &&
        echo "${6:-full}" >"$4"
}
"""


@dataclass
class Backups:
    session: Session
    directory: Path

    def shell(self, script: str, **variables: str) -> int:
        command = ["bash", "-c", script, "backup-volume", "data", str(self.directory)]
        environment = self.session.environment | variables
        return subprocess.run(command, env=environment, timeout=300, check=False).returncode

    def run(self, now: str, **variables: str) -> int:
        return self.shell(SUBSTITUTES + SCRIPT, NOW=f"{now} UTC", **variables)

    def files(self) -> dict[str, str]:
        """Maps each backup to its base snapshot."""
        found = self.directory.glob("*/*")
        return {str(each.relative_to(self.directory)): each.read_text().strip() for each in found}

    def snapshots(self) -> list[str]:
        request = requests.ListVolumes(volume="data")
        (view,) = self.session.host.do(lambda c: c.ask(request, views.VolumeList)).volumes
        return [each.name for each in view.snapshots]


@pytest.fixture
def backups(tmp_path: Path) -> Iterator[Backups]:
    require_program("dbus-daemon", "dbus-daemon")
    with open_session(speed=10) as session:
        backups = Backups(session, tmp_path)
        assert backups.shell("vastskyctl volume create data 64M --attach") == 0
        yield backups


def test_deleted_base_snapshot_starts_a_new_chain(backups: Backups) -> None:
    assert backups.run("2026-12-24 01:00") == 0
    assert backups.shell("vastskyctl snapshot delete data@backup-20261224-010000 --yes") == 0
    assert backups.run("2026-12-24 02:00") == 0
    assert backups.run("2026-12-24 03:00") == 0
    assert backups.files() == {
        "20261224-010000/20261224-010000.full": "full",
        "20261224-020000/20261224-020000.full": "full",
        "20261224-020000/20261224-030000.incremental": "backup-20261224-020000",
    }
    assert backups.snapshots() == ["backup-20261224-030000"]


def test_whole_chains_expire_and_only_after_a_successful_backup(backups: Backups) -> None:
    expired = (
        "20261123-000000/20261123-000000.full",
        "20261123-000000/20261123-230000.incremental",
    )
    kept = ("20261124-000000/20261124-000000.full", "notes/2.txt")
    for name in (*expired, *kept):
        (backups.directory / name).parent.mkdir(exist_ok=True)
        (backups.directory / name).touch()
    assert backups.run("2026-12-23 23:00", EXPORT_FAILS="yes") != 0
    assert set(backups.files()) == {*expired, *kept}
    assert backups.snapshots() == []

    assert backups.run("2026-12-23 23:30") == 0
    assert backups.run("2026-12-24 12:00") == 0
    new = ("20261223-233000/20261223-233000.full", "20261224-120000/20261224-120000.full")
    assert set(backups.files()) == {*kept, *new}
    assert backups.snapshots() == ["backup-20261224-120000"]
