"""A command with a mistaken argument changes nothing in a simulated cluster."""

import json
from collections.abc import Iterator

import click
import pytest
from click.testing import Result

from tests.cli.conftest import runner
from tests.requirements import require_program
from tools.releases.samples.interfaces import all_commands
from vastskyd.cli.main import main
from vastskyd.manager.service import Manager
from vastskyd.model.api.requests import ChangeRequest
from vastskyd.model.errors import FailedError
from vastskyd.simulator.kernel.parity_md import FakeParityMd
from vastskyd.simulator.live.session import Session, open_session

SET_UP = (
    "volume create data 16M --attach",
    "volume create idle 16M",
    "volume create vm 16M --shared --copies 1 --near host1",
    "snapshot create data@monday",
    "backup target add nas /mnt/nas --generate-password",
    "backup create data",
    "backup restore data follower --standby",
)
DISK = "host3:/dev/disk/by-id/host3-0"
# A command whose last argument is mistaken, its exit status, and a part of its error.
MISTAKES = [
    ("volume detach data host1", 3, "--from host1"),
    ("volume detach data data@typo", 3, "typo"),
    ("volume delete --yes idle typo", 3, "typo"),
    ("volume delete --yes data@monday typo", 3, "typo"),
    ("volume move --home data typo", 3, "typo"),
    ("volume scrub data typo", 3, "typo"),
    ("volume snapshot data@new typo@new", 3, "typo"),
    ("snapshot create data tuesday", 3, "data@tuesday"),
    ("snapshot create data@new data@a/b", 2, "a/b"),
    ("snapshot create data@new data@monday", 4, "monday"),
    ("snapshot delete --yes data@monday data@typo", 3, "typo"),
    ("backup create data nas", 3, "--to nas"),
    ("backup schedule data typo --every 1d", 3, "typo"),
    ("backup update follower typo", 3, "typo"),
    ("volume promote follower typo", 3, "typo"),
    ("backup verify data typo", 3, "typo"),
    ("backup delete --yes {backup} data@20200101-000000", 3, "20200101"),
    (f"disk enrol {DISK} host1:/dev/typo", 3, "typo"),
    (f"disk retire {DISK} host1:/dev/typo", 3, "typo"),
    (f"disk fail {DISK} typo", 3, "typo"),
    (f"disk set --class cold {DISK} typo", 3, "typo"),
    ("node fail host3 typo", 4, "nothing was changed"),
    ("node remove host3 typo", 4, "nothing was changed"),
    ("node resume host3 typo", 3, "nothing was changed"),
    ("volume clone data new --attach typo", 3, "typo"),
    ("volume clone data new --dry-run --attach typo", 3, "typo"),
]
SETTINGS = [
    ("cluster set --failure-domain disk --transport iscsi", 4, "encrypt"),
    ("volume set data --label a --standby typo", 3, "typo"),
    ("volume set data --label a --snapshot-every 1s", 2, "too short"),
    ("volume set data --label a --class a/b", 2, "a/b"),
    ("volume set data --label a --copies 4", 7, "host"),
    ("volume set idle --standby host3 --layout raid5", 4, "host3"),
    ("volume set data --label a --shared", 4, "attached"),
    ("volume set idle --transport iscsi --cache write-back", 4, "encrypt"),
    ("volume set vm --no-shared --cache write-back", 4, "write-back"),
]
# These only read.
EXEMPT = {"config show", "disk show", "snapshot list", "backup status"}


def ctl(session: Session, line: str) -> Result:
    return runner().invoke(main, line.split(), env=session.environment)


def settings_in(listed: str) -> list[object]:
    names = ("labels", "standby", "transport", "cache", "shared", "layout", "copies")
    return [each[name] for each in json.loads(listed)["volumes"] for name in names]


@pytest.fixture
def session(monkeypatch: pytest.MonkeyPatch) -> Iterator[Session]:
    monkeypatch.setattr(FakeParityMd, "supports_parity", lambda _: False)
    require_program("dbus-daemon", "dbus-daemon")
    with open_session(speed=20.0, auto_copies=False) as running:
        yield running


def test_every_command_with_several_names_has_a_case() -> None:
    several = {
        name.removeprefix("vastskyctl ")
        for name, command in all_commands(main, "vastskyctl").items()
        for each in command.params
        if isinstance(each, click.Argument) and each.nargs < 0 and each.name != "size"
    }
    assert several - {" ".join(line.split()[:2]) for line, _, _ in MISTAKES} == EXEMPT


def test_nothing_changes(session: Session, monkeypatch: pytest.MonkeyPatch) -> None:
    for line in SET_UP:
        done = ctl(session, line)
        assert done.exit_code == 0, done.output
    backup = ctl(session, "backup list").stdout.splitlines()[1].split()[0]
    sent, execute = [], Manager._execute_change

    async def only_dry_runs(manager: Manager, request: ChangeRequest, may_wait: bool) -> object:
        if request.dry_run:
            return await execute(manager, request, may_wait)
        sent.append(request)
        raise FailedError("this is not a dry run")

    before = ctl(session, "volume list --json").stdout
    for line, status, text in SETTINGS:
        done = ctl(session, line)
        assert (done.exit_code, text in done.stderr) == (status, True), f"{line}: {done.stderr}"
    assert settings_in(ctl(session, "volume list --json").stdout) == settings_in(before)

    monkeypatch.setattr(Manager, "_execute_change", only_dry_runs)
    for line, status, text in MISTAKES:
        done = ctl(session, line.format(backup=backup))
        assert (sent, done.exit_code) == ([], status), f"{line}: {done.stderr}"
        assert text in done.stderr, line


@pytest.mark.long
def test_a_setting_may_need_an_earlier_one_and_a_batch_may_be_retried(session: Session) -> None:
    for line in (
        "backup target add nas /mnt/nas --generate-password",
        "volume create a 8M --shared",
        "volume create b 8M",
        "volume set a --no-shared --cache write-back",
        "backup create a b",
        *["volume delete a b --yes --idempotency-key once"] * 2,
        "backup verify a b",
    ):
        done = ctl(session, line)
        assert done.exit_code == 0, done.stderr
    names = " ".join(row.split()[0] for row in ctl(session, "backup list").stdout.splitlines()[1:])
    for _ in range(2):
        done = ctl(session, f"backup delete {names} --yes --idempotency-key again")
        assert done.exit_code == 0, done.stderr


@pytest.mark.long
def test_a_backup_that_is_deleted_by_its_volumes_id_has_its_name(session: Session) -> None:
    for line in (
        "backup target add nas /mnt/nas --generate-password",
        "volume create a 8M",
        "backup create a",
    ):
        assert ctl(session, line).exit_code == 0
    (backup,) = json.loads(ctl(session, "backup list --json").stdout)["backups"]
    by_id = backup["name"].replace("a", backup["volume_id"], 1)
    for _ in range(2):
        done = ctl(session, f"backup delete {by_id} --yes --idempotency-key again --json")
        assert done.exit_code == 0, done.stderr
        assert json.loads(done.stdout)["about"] == backup["name"]
