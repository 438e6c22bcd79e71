"""Follows the backup guide with vastskyctl on a simulated cluster."""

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
