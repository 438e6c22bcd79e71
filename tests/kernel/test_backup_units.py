"""The files and systemctl commands by which backup runs are started, observed and removed."""

from pathlib import Path

import pytest

from vastskyd.config.settings import Backup
from vastskyd.kernel.backup_units import BackupUnits
from vastskyd.kernel.subprocesses import Outcome
from vastskyd.model.backup_access import BackupAccess
from vastskyd.model.cluster.backups import Operation, Work
from vastskyd.model.errors import DeviceError, InvalidError
from vastskyd.model.state.backup_state import RunInput, RunStatus

UNIT = "vastsky-backup-job@a-1.service"
ACCESS = BackupAccess(url="/mnt/nas", password="hush-hush")
GIVEN = RunInput(work=Work(operation=Operation.OPEN, target="nas", access=ACCESS))


class Systemd:
    """`with_secret` names the files that contained the password while a unit was started."""

    def __init__(self, runtime: Path) -> None:
        self.directory = runtime / "backups" / "a-1"
        self.commands: list[str] = []
        self.with_secret: list[str] = []
        self.status = 0

    def secret_files(self) -> list[str]:
        return [each.name for each in self.directory.iterdir() if b"hush" in each.read_bytes()]

    async def __call__(self, argv: tuple[str, ...], timeout_s: float) -> Outcome:
        self.commands.append(" ".join(argv[1:]))
        self.with_secret += self.secret_files() if "start" in argv else []
        outcome = Outcome(argv, self.status, "", "no")
        if self.status:
            raise outcome.failure()
        return outcome


async def test_run_outlives_the_daemon_and_keeps_no_secret_in_its_files(tmp_path: Path) -> None:
    systemd = Systemd(tmp_path)
    await BackupUnits(tmp_path, systemd, lambda _: 512).start("a-1", GIVEN)
    assert '"rate_max_kib_s":512' in (systemd.directory / "input").read_text()
    assert (systemd.with_secret, systemd.secret_files()) == (["access"], [])
    units = BackupUnits(tmp_path, systemd)
    assert await units.statuses() == (RunStatus(id="a-1"),)
    (systemd.directory / "status").write_text('{"id": "x", "done_bytes": 5}')
    assert await units.statuses() == (RunStatus(id="a-1", done_bytes=5),)
    (systemd.directory / "exit").write_text("oom-kill KILL\n")
    (status,) = await units.statuses()
    assert (status.ended, status.error_code) == (True, "Device")
    assert "ran out of memory" in status.message
    (systemd.directory / "status").write_text('{"id": "a-1", "ended": true}')
    assert await units.statuses() == (RunStatus(id="a-1", ended=True),)
    systemd.status = 5  # systemd has unloaded the unit
    await units.remove("a-1")
    assert await units.statuses() == ()
    assert systemd.commands == [f"start {UNIT}", f"stop {UNIT}"]


async def test_run_that_did_not_start_can_be_started_again_or_removed(tmp_path: Path) -> None:
    systemd = Systemd(tmp_path)
    units, systemd.status = BackupUnits(tmp_path, systemd), 1
    with pytest.raises(DeviceError) as raised:
        await units.start("a-1", GIVEN)
    assert UNIT in raised.value.hint
    assert not systemd.secret_files()
    with pytest.raises(DeviceError):
        await units.remove("a-1")
    assert await units.statuses() == (RunStatus(id="a-1", started=False),)
    (systemd.directory / "exit").write_text("exit-code 1")
    systemd.status = 0
    await units.start("a-1", GIVEN)
    assert await units.statuses() == (RunStatus(id="a-1"),)
    await units.remove("a-1")
    assert not systemd.directory.exists()
    with pytest.raises(InvalidError):
        await units.start("../a", GIVEN)


@pytest.mark.parametrize("exempt", [GIVEN.work.target, "another"])
async def test_a_target_can_be_exempt_from_the_rate_limit(tmp_path: Path, exempt: str) -> None:
    systemd, limit = Systemd(tmp_path), Backup(rate_max_kib_s=512, unlimited_targets=(exempt,))
    await BackupUnits(tmp_path, systemd, limit.rate_of).start("a-1", GIVEN)
    assert ("rate_max" in (systemd.directory / "input").read_text()) == (exempt == "another")
