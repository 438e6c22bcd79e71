"""Tests repeated commands, JSON errors and common spellings against a simulated cluster."""

import json
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.cli.conftest import runner
from tests.requirements import require_program
from tests.tiers import long_except
from vastskyd.cli.main import main
from vastskyd.simulator.live.session import Session, open_session

SHARE = "--address 192.0.2.10/24 --smb"
REPEATABLE = """\
volume create data 16M --attach host2 --if-not-exists
volume set data --label a=1,2 --standby host2,host3 --snapshot-every 1h30m
snapshot create data@a --if-not-exists
snapshot create data@a data@b --if-not-exists
snapshot delete data@a data@none --yes --if-exists
volume detach data
volume create data 16M --attach --if-not-exists
cluster set --default-copies 3
disk set HOST1-1 --class Cold
cluster key create --if-not-exists
node set host1 --rack a""".splitlines()
MORE = f"""\
volume create --attach data 16M --if-not-exists
volume create parity --attach 64 M --layout RAID5 --legs 2+1 --if-not-exists
volume set parity --layout raid1 --replicas 2
volume set data --copies 3
volume grow data 32M
volume set data --class SSD
volume serve parity --initiator iqn.2026-01.org.example:a
volume serve parity --stop
volume serve parity --mount --mkfs
volume snapshot data@a --if-not-exists
volume attach data@a
volume detach data@a
volume clone data copy --wait --if-not-exists
volume clone data copy --attach host3 --if-not-exists
volume detach copy
volume delete copy --yes --if-exists
share create docs 64M {SHARE} --class ssd --label a --if-not-exists
share set docs --add-nfs '192.0.2.0/255.255.255.0(ro,no_root_squash)'
share user add docs alice --if-not-exists
share user remove docs alice --yes --if-exists
share delete docs --keep-volume --yes --if-exists
share adopt docs {SHARE} --if-not-exists
objects create media 1G --address 192.0.2.20/24 --if-not-exists
objects set media --dns-name a.lan,b.lan
objects key add media web --if-not-exists
objects key remove media web --if-exists
objects delete media --yes --if-exists
backup target add nas /mnt/nas --generate-password --if-not-exists
backup create data --idempotency-key k
backup restore data restored --if-not-exists
backup restore data standby --standby --if-not-exists
volume promote standby restored --if-standby
backup schedule data --every 1w --at 02:00:00
backup schedule data --at 'Sun 03:00:00'
backup schedule data --off
backup target remove nas --yes --force --if-exists
disk fail host3-1
disk retire host3-1 --if-exists
disk enrol host3-1 --wipe""".splitlines()


@pytest.fixture
def session() -> Iterator[Session]:
    require_program("dbus-daemon", "dbus-daemon")
    with open_session(speed=20.0, auto_copies=False) as running:
        yield running


def ctl(session: Session, line: str, status: int = 0) -> Any:
    words = [*shlex.split(line), "--json-errors" if status else "--json"]
    done = runner().invoke(main, words, env=session.environment, input="password\n")
    assert done.exit_code == status, (line, done.stderr, done.exception)
    found = json.loads(done.stdout)
    assert ("error" in found) == bool(status), line
    return found


@pytest.mark.parametrize("lines", [REPEATABLE, pytest.param(MORE, marks=pytest.mark.long)])
def test_only_the_first_run_changes_something(session: Session, lines: list[str]) -> None:
    runs = {line: [ctl(session, line)["changed"] for _ in range(2)] for line in lines}
    assert not {line: each for line, each in runs.items() if each != [True, False]}


def test_defaults_dry_runs_and_events(session: Session) -> None:
    line = "cluster set --default-copies 3"
    changes = [ctl(session, line + more)["changed"] for more in (" --dry-run", "", " --dry-run")]
    assert changes == [True, True, False]
    assert ctl(session, "events --since 1h")["events"][-1]["user"].endswith(" on host1")
    assert ctl(session, "events --since 2999-01-01") == {"events": []}
    assert ctl(session, "cluster init --name demo --if-not-exists") == {"changed": False}
    ctl(session, "volume create a 8M")
    assert not ctl(session, "cluster rebalance")["changed"]
    ctl(session, "volume create b 8M --copies 2")
    assert [each["copies"] for each in ctl(session, "volume list")["volumes"]] == [3, 2]


def test_only_a_new_key_is_a_change(session: Session, tmp_path: Path) -> None:
    (path := tmp_path / "key").write_text(ctl(session, "cluster key create")["key"])
    loads = [ctl(session, f"cluster key load --key-file {path}")["changed"] for _ in range(2)]
    assert loads == [True, False]
    with path.open("w") as truncated:
        command = ["vastskyctl", "cluster", "key", "create", "--if-not-exists"]
        done = subprocess.run(command, env=session.environment, stdout=truncated, check=False)
    assert done.returncode == 4


@pytest.mark.parametrize(
    "create", long_except(["create data 8M", "clone source data --wait"], "create data 8M")
)
def test_a_repeated_creation_attaches_but_never_moves(session: Session, create: str) -> None:
    ctl(session, "volume create source 8M")
    ctl(session, f"volume {create}")
    line = f"volume {create} --if-not-exists --attach"
    steps = ("host3 --dry-run", "host2", "host3 --dry-run", "host3")
    assert [ctl(session, f"{line} {each}")["changed"] for each in steps] == [True] * 2 + [False] * 2
    session.host.do(lambda cluster: cluster.world.power_cut("host2"))
    assert not ctl(session, f"{line} host3")["changed"]
    assert ctl(session, "volume show data")["head"] == "host2"


def test_a_volume_of_another_kind_is_not_excused(session: Session) -> None:
    ctl(session, "volume create data 8M")
    ctl(session, "backup target add nas /mnt/nas --generate-password")
    ctl(session, "backup create data")
    ctl(session, "backup restore data standby --standby")
    for line in (
        "volume create standby 8M",
        "volume clone data standby",
        "backup restore data standby",
        "backup restore data data --standby",
    ):
        assert ctl(session, f"{line} --if-not-exists", 4)["error"]["code"] == "Exists"
    promotions = [ctl(session, "volume promote standby --if-standby") for _ in range(2)]
    assert [each["changed"] for each in promotions] == [True, False]
    ctl(session, "volume promote typo --if-standby", 3)


def test_other_errors_are_not_excused(session: Session) -> None:
    ctl(session, "volume create a-index 8M --attach")
    ctl(session, "backup target add nas /mnt/nas --generate-password")
    for line, status, code in (
        ("volume create a-index 8M", 4, "Exists"),
        ("volume create b 8X --if-not-exists", 2, "Invalid"),
        ("volume create b 8M --attach typo --if-not-exists", 3, "NotFound"),
        ("volume create b 64M --layout raid5 --legs 2+2", 2, "Invalid"),
        ("volume delete a-index none --yes --if-exists", 4, "Busy"),
        ("volume set a-index --label a --standby typo", 3, "NotFound"),
        (f"share create a-index 64M {SHARE} --if-not-exists", 4, "Exists"),
        ("objects create a 1G --address 192.0.2.20/24 --if-not-exists", 4, "Exists"),
        ("backup target add other /mnt/nas --generate-password --if-not-exists", 4, "Exists"),
        ("backup delete a@20200101-000000 --from typo --yes --if-exists", 3, "NotFound"),
        ("cluster init --name other --if-not-exists", 4, "Conflict"),
    ):
        found = ctl(session, line, status)
        assert (found["error"]["code"], found["changed"]) == (code, False), line
        assert all(found["error"].values())
    assert not ctl(session, "backup delete a@20200101-000000 --yes --if-exists")["changed"]
