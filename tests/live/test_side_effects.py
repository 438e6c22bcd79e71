"""Commands print the settings that they change, and leave nothing half done without saying so."""

import json
import re
import subprocess
from collections.abc import Iterator

import pytest
from click.testing import Result

from tests.cli.conftest import runner
from tests.requirements import require_program
from tests.waiting import block_until
from vastskyd.cli.main import main
from vastskyd.manager.service import Manager
from vastskyd.model.api import requests
from vastskyd.model.errors import FailedError
from vastskyd.simulator.live.session import Session, open_session

IQN = "iqn.2026-01.org.example"
# Each command, followed by all lines that it prints about settings.
COMMON = """
volume create a 8M --copies 1 --label x=1
volume set a --copies 2 --label x=2
    volume a: layout: linear -> raid1
    volume a: copies: 1 -> 2
    volume a: labels: x=1 -> x=2
volume set a --label x=2
snapshot create a@first
    volume a: provisioning: thick -> thick with a thin pool
volume create w 8M --cache write-back
volume set w --copies 1
    volume w: copies: 2 -> 1
    volume w: cache: write-back -> write-back, but not in effect: it has only one copy
policy create p --protect --snapshot-every 90m
policy create p --no-protect --replace
    policy p: snapshot every: 90m -> unset
    policy p: protected: yes -> no
cluster set --default-copies 3 --failure-domain disk
    cluster demo: failure domain: host -> disk
    cluster demo: default copies: 2 -> 3
"""
OTHERS = f"""
volume create a 8M --standby host2 --standby host3
volume create b 8M --standby host2 --standby host3
volume serve a --initiator {IQN}:a
    volume a: service: none -> iscsi
    volume a: initiators: none -> {IQN}:a
volume serve a --initiator {IQN}:b
    volume a: initiators: {IQN}:a -> {IQN}:b
volume set b --shared --for-guest --protect --local-copy --cache write-back --dry-run
    volume b: local copy: no -> yes
    volume b: cache: write-through -> write-back
    volume b: shared: no -> yes
    volume b: guest disk: no -> yes
    volume b: protected: no -> yes
node replace host3 --dry-run
    cluster demo: managers: host1, host2, host3 -> host1
    volume a, b: standby heads: host2, host3 -> host2, host1
backup target add nas /mnt/nas --generate-password
backup schedule a --every 1d --keep-daily 7
    volume a: backups to nas: none -> every 1d, keeping 7 daily
node set host1 --rack r
    node host1: rack: none -> r
share create docs 64M --address 192.0.2.10/24 --nfs 192.0.2.0/24
share set docs --nfs 192.0.2.0/25,insecure
    volume docs: NFS clients: 192.0.2.0/24 -> 192.0.2.0/25 insecure
share create win 64M --address 192.0.2.11/24 --smb
share delete win --keep-volume --yes
    volume win: service: share -> none
    volume win: address: 192.0.2.11/24 -> none
    volume win: SMB: yes -> no
objects create s 1G --address 192.0.2.20/24 --dns-name a.lan
objects change s --dns-name b.lan
    volume s-index: DNS names: a.lan -> b.lan
"""


@pytest.fixture
def session() -> Iterator[Session]:
    require_program("dbus-daemon", "dbus-daemon")
    with open_session(speed=20.0, auto_copies=False) as running:
        yield running


def ctl(session: Session, line: str, status: int = 0) -> Result:
    done = runner().invoke(main, line.split(), env=session.environment)
    assert done.exit_code == status, (line, done.stderr, done.exception)
    return done


def result(session: Session, line: str) -> dict:
    return json.loads(ctl(session, f"{line} --json").stdout)


@pytest.fixture
def terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vastskyd.cli.notices.is_attended", lambda: True)


def test_a_cron_job_sends_no_mail(session: Session) -> None:
    ctl(session, "volume create a 8M")
    preview = ctl(session, "volume set a --label x --dry-run")
    assert ("would change" in preview.stdout, preview.stderr) == (True, "")
    ctl(session, "volume create used 8M --attach host1")
    for line in (
        "volume create used 8M --attach host2 --if-not-exists",
        "policy create k --keep 5 --replace",
        "policy create empty --idempotency-key repeated",
        "cluster set --manager host1 --dry-run",
    ):
        done = ctl(session, line)
        assert (done.stderr, "warning: " in done.stdout) == ("", True), line
        assert result(session, line)["warnings"], line
    script = "vastskyctl volume set a --label x >/dev/null; vastskyctl volume rename a b 2>&1"
    done = subprocess.run(
        ["sh", "-ec", script], env=session.environment, capture_output=True, check=True
    )
    assert (b"name: a -> b" in done.stdout, done.stderr) == (True, b"")


@pytest.mark.usefixtures("terminal")
@pytest.mark.parametrize(
    "script", [COMMON, pytest.param(OTHERS, marks=pytest.mark.long)], ids=["common", "others"]
)
def test_changed_settings_are_printed(session: Session, script: str) -> None:
    printed = []
    for line in re.findall(r"^\S.*", script, re.M):
        verb = "would change" if "--dry-run" in line else "changed"
        changes = re.findall(rf"^{verb} (.*)", ctl(session, line).stderr, re.M)
        printed += [line, *(f"    {each}" for each in changes)]
    assert printed == script.strip().splitlines()


@pytest.mark.usefixtures("terminal")
def test_replacement_names_what_it_gives_up(session: Session) -> None:
    ctl(session, "volume create db 16M --copies 3")
    ctl(session, "volume create old 8M --copies 1 --thin --label a --standby host2")
    preview = result(session, "volume replace db old --dry-run")["changed_settings"]
    assert preview == [
        "volume db: size: 16.0 MiB -> 8.0 MiB",
        "volume db: layout: raid1 -> linear",
        "volume db: copies: 3 -> 1",
        "volume db: provisioning: thick -> thin",
        "volume old: name: old -> db",
        "volume old: standby heads: host2 -> none",
        "volume old: labels: a -> none",
    ]
    printed = ctl(session, "volume replace db old").stderr
    assert re.findall("^changed (.*)", printed, re.M) == preview
    for advice in re.findall("`vastskyctl ([^`]*)`", printed):
        ctl(session, advice)
    view = result(session, "volume show db")
    assert (view["copies"], view["size_bytes"], view["protected"]) == (3, 16 << 20, True)
    ctl(session, "volume create plain 8M")
    assert "to protect it" not in ctl(session, "volume replace plain db").stderr


def test_a_dry_run_names_its_objects(session: Session) -> None:
    ctl(session, "volume create a 8M")
    assert result(session, "volume delete a --dry-run")["planned_changes"] == ["delete volume a"]
    assert "planned_changes" not in result(session, "volume delete a --yes")


def test_protected_volume_stops_the_deletion_of_the_others(session: Session) -> None:
    ctl(session, "volume create log 8M")
    ctl(session, "volume create db 8M --protect")
    assert "nothing was changed" in ctl(session, "volume delete log db --yes", 4).stderr
    ctl(session, "volume show log")


@pytest.mark.long
@pytest.mark.usefixtures("terminal")
def test_replaced_backup_target_names_its_former_url(session: Session) -> None:
    ctl(session, "backup target add nas /mnt/a --generate-password")
    done = ctl(session, "backup target add nas /mnt/b --generate-password --replace")
    assert "/mnt/a" in done.stderr


@pytest.mark.usefixtures("terminal")
def test_failure_after_the_first_request(session: Session, monkeypatch: pytest.MonkeyPatch) -> None:
    sent, execute = [], Manager._execute_change

    async def only_one(manager: Manager, request: requests.ChangeRequest, may_wait: bool) -> object:
        sent.extend([] if request.dry_run else [request])
        if sent[1:]:
            raise FailedError("the manager has failed")
        return await execute(manager, request, may_wait)

    monkeypatch.setattr(Manager, "_execute_change", only_one)
    for line, status, text in (
        ("cluster set --default-copies 3 --transport iscsi", 4, "encrypt"),
        ("cluster set --failure-domain disk --default-copies 1", 0, "copies: 2 -> 1"),
        ("volume create a 8M --attach host2", 1, "`vastskyctl volume attach a host2`"),
        ("volume clone a b --attach host2", 1, "`vastskyctl volume attach b host2`"),
        ("volume set a --label x --standby host1", 0, "none -> host1"),
        ("objects create s 1G --address 192.0.2.20/24", 1, "`vastskyctl objects key add s NAME`"),
        ("policy create k --keep 24", 0, "--snapshot-every"),
    ):
        sent.clear()
        assert text in ctl(session, line, status).stderr, line


def test_a_failed_script_gets_the_withheld_warnings(session: Session) -> None:
    ctl(session, "policy create k --protect")
    assert "--keep has no effect" in ctl(session, "policy create k --keep 5", 4).stderr


@pytest.mark.long
def test_no_volume_is_created_for_an_unreachable_head(session: Session) -> None:
    ctl(session, "volume create a 8M --attach host1")
    ctl(session, "backup target add nas /mnt/nas --generate-password")
    ctl(session, "backup create a")
    subprocess.run(["sim", "poweroff", "host3"], env=session.environment, check=True)
    block_until(lambda: result(session, "node show host3")["state"] != "online")
    for line in ("volume create b 8M", "volume clone a b", "backup restore a b"):
        assert "not created" in ctl(session, f"{line} --attach host3", 5).stderr
        ctl(session, "volume show b", 3)
    (warning,) = result(session, "volume create a 8M --attach host3 --if-not-exists")["warnings"]
    assert "no device on host3" in warning


@pytest.mark.long
@pytest.mark.usefixtures("terminal")
def test_stopped_cluster_and_broken_policy_are_named(session: Session) -> None:
    ctl(session, "volume create a 8M --attach host1")
    ctl(session, "objects create s 1G --address 192.0.2.20/24")
    ctl(session, "policy create p --standby host3")
    ctl(session, "backup target add nas /mnt/nas --generate-password")
    assert "--at" in ctl(session, "policy create q --backup-every 1d --time-zone UTC").stderr
    assert "no effect" in ctl(session, "policy create r").stderr
    assert "policy q" in ctl(session, "backup target remove nas --yes --force").stderr
    ctl(session, "cluster stop --yes")
    for line in ("volume list", "volume show a", "objects list"):
        shown = ctl(session, line).stdout
        assert {*re.findall("stopped|fencing|starting", shown)} == {"stopped"}, shown


@pytest.mark.long
def test_a_repeated_creation_needs_no_deleted_secret(session: Session) -> None:
    for command, first, again in (
        ("share create docs 64M --address 192.0.2.10/24", "--smb", "--domain-join"),
        ("backup target add nas /mnt/nas", "--generate-password", "--password-file"),
        (
            "objects create s 1G --address 192.0.2.20/24",
            "",
            "--index postgresql://u@h/d?sslmode=require --index-password-file",
        ),
        ("objects key add s app", "", "--secret-file"),
    ):
        repeated = f"{command} {again} /nonexistent"
        assert "cannot read" in ctl(session, f"{repeated} --if-not-exists", 3).stderr
        ctl(session, f"{command} {first}")
        assert result(session, f"{repeated} --if-not-exists") == {"changed": False}
        ctl(session, repeated, 3)
