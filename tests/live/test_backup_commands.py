"""Follows the backup guide with vastskyctl on a simulated cluster."""

import json
import shlex

import msgspec
import pytest

from tests.cli.conftest import runner
from tests.requirements import require_program
from vastskyd.cli.main import main
from vastskyd.model.api import views
from vastskyd.model.errors import NoSpaceError
from vastskyd.simulator.live.session import open_session


@pytest.mark.long
def test_back_up_schedule_restore_and_delete() -> None:
    require_program("dbus-daemon", "dbus-daemon")
    with open_session(speed=20.0) as session:

        def ctl(line: str, status: int = 0) -> str:
            done = runner().invoke(main, line.split(), input="secret\n", env=session.environment)
            assert done.exit_code == status, done.output
            return done.stderr if status else done.stdout

        def backups() -> tuple[views.VolumeBackup, ...]:
            return msgspec.json.decode(
                ctl("backup list --json"), type=views.VolumeBackupList
            ).backups

        ctl("volume create data 16M --attach")
        assert "backup target add" in ctl("backup create data", 3)
        ctl("backup target add nas /mnt/nas --password-file -")
        ctl("backup create data")
        assert "matches its snapshot" in ctl("backup verify data --compare")
        (backup,) = backups()
        assert backup.verified_s
        ctl(f"backup restore {backup.name} restored")
        assert "available" in ctl("volume show restored")
        assert [line.split()[:3] for line in ctl("backup status").splitlines()[1:]] == [
            ["data", "nas", "ok"]
        ]

        target = session.host.do(lambda cluster: cluster.world.backup_targets["/mnt/nas"])
        target.error = NoSpaceError("the target is full")
        ctl("backup create data", 7)
        for line in ("status", "backup status", "volume show data"):
            assert "the target is full" in ctl(line)
        target.error = None
        ctl(f"backup delete {backup.name} --yes")
        assert backups() == ()

        ctl("backup schedule data --every 1d --at 02:00 --time-zone UTC --keep-daily 7")
        changed = ctl("backup schedule data --keep-monthly 6 --full-every 7d")
        assert "every 1d at 02:00 UTC, keeping 7 daily, 6 monthly" in changed
        ctl("backup schedule data --off")
        assert "the target is full" not in ctl("status")

        ctl("backup create restored --full")
        ctl("volume delete restored --yes")
        assert "retained" in ctl("backup status restored")


@pytest.mark.long
def test_labels_stores_weekdays_and_standbys() -> None:
    require_program("dbus-daemon", "dbus-daemon")
    with open_session(speed=10.0) as session:

        def ctl(line: str, status: int = 0) -> str:
            done = runner().invoke(main, shlex.split(line), input="x\n", env=session.environment)
            assert done.exit_code == status, done.output
            return done.stdout + done.stderr

        ctl("backup target add nas /mnt/nas --password-file -")
        for words in ("a 16M --label db", "b 16M --label db", "c 16M"):
            ctl(f"volume create {words}")
        ctl("volume create gone 16M --thin --label db")
        ctl("snapshot create gone@kept")
        ctl("volume delete gone --when-unused --yes")
        weekly = "--every 7d --at 'sunday 02:00:00'"
        ctl(f"backup schedule c typo {weekly}", 3)
        ctl(f"backup schedule --label typo {weekly}", 3)
        assert ctl(f"backup schedule --label db {weekly}").count("on Sun at 02:00") == 2
        assert ctl("backup schedule a b --at 03:00").count("on Sun at 03:00") == 2
        assert "on Wed at 03:00" in ctl("backup schedule a --at 'Wed 03:00'")
        assert "whole weeks" in ctl("backup schedule a --every 1d --at 'Wed 03:00'", 2)
        assert "not a time" in ctl("backup schedule a --at 'Foo 03:00'", 2)
        assert "without a backup schedule: c\n" in ctl("backup status")

        ctl("backup create --label db")
        ctl("backup restore a@latest r --attach nowhere", 3)
        ctl("backup restore a@latest r --attach")
        assert "/dev/vastsky/r" in ctl("volume show r")
        ctl("backup restore a s --standby")
        ctl("backup update s --every 1h")
        for line in ("status", "backup status", "volume list", "volume show s"):
            assert "standby" in ctl(line).lower()
        assert "updated every 1h" in ctl("backup status s")
        assert "equals backup a@" in ctl("volume promote s")

        ctl("objects create media 1G --address 192.0.2.20/24")
        index, first = json.loads(ctl("backup create media --json"))["jobs"]
        assert (index["about"][:12], first["about"][:12]) == ("media-index@", "media-set-1@")
        assert ctl(f"backup schedule media {weekly}").count("on Sun") == 2
