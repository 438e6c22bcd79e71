"""The commands of a standby manager work in `vastskyd --simulate --hosts 2`."""

import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cli.conftest import runner
from tests.requirements import require_program
from tests.waiting import block_until
from vastskyd.cli.main import main
from vastskyd.simulator.live import hardware
from vastskyd.simulator.live.cluster import shape_of
from vastskyd.simulator.live.session import Session, open_session

pytestmark = pytest.mark.long

OPTIONS = "ip=planted-address\nusername=planted-user\npassword=planted-password\nplug={}\n"


class Shell:
    """`printed` has the output of all commands."""

    def __init__(self, session: Session) -> None:
        self.session = session
        self.printed = ""

    def run(self, line: str, typed: str = "", status: int | None = 0) -> str:
        done = runner().invoke(main, line.split(), input=typed, env=self.session.environment)
        self.printed += done.stdout + done.stderr
        assert status in (None, done.exit_code), done.stdout + done.stderr
        return done.stdout + done.stderr

    def sim(self, line: str) -> None:
        self.session.host.do(lambda cluster: hardware.execute(cluster, line.split()))

    def await_status(self, *texts: str) -> None:
        def shows_all() -> bool:
            shown = self.run("status", status=None)
            return all(each in shown for each in texts)

        block_until(shows_all)


@pytest.fixture
def shell() -> Iterator[Shell]:
    require_program("dbus-daemon", "dbus-daemon")
    with open_session(speed=20.0, shape=shape_of("2")) as session:
        there = Shell(session)
        there.run("volume create db 16M --standby host1 --standby host2 --attach host1")
        assert "synchronized" in there.run("cluster set --standby-manager host2")
        yield there
        session.host.do(lambda cluster: cluster.world.check())


def test_takeover_and_return(shell: Shell) -> None:
    shell.sim("poweroff host1")
    assert "cluster take-over" in shell.run("status", status=None)
    assert "writes to db" in shell.run("cluster take-over --yes")
    assert "Manager    host2" in shell.run("status")
    shell.sim("poweron host1")
    shell.await_status("Health     ok", "host1; its copy is synchronized")
    shell.run("cluster set --no-standby-manager")
    assert "Standby" not in shell.run("status")


def test_fence_devices_work_and_their_options_stay_secret(shell: Shell, tmp_path: Path) -> None:
    for host in ("host2", "host1"):
        command = f"node set {host} --fence fence_ipmilan --fence-options-file -"
        shell.run(command, OPTIONS.format(host) + "pasword=planted-typo", status=2)
        shell.run(f"{command} --json-errors", OPTIONS.format("planted-plug"), status=4)
        shell.run(f"{command} --json --idempotency-key {host}", OPTIONS.format(host))
        shell.run(f"node fence {host} --yes")
        shell.await_status("2 of 2 online", "1 of 1 healthy", "its copy is synchronized")
    shell.await_status("Health     ok", "Manager    host2", "a takeover is automatic")
    shell.sim("poweroff host2")
    shell.await_status("Health     ok", "Manager    host1", "its copy is synchronized")
    for line in ("status", "node list", "node show host1", "events -n 1000", "job list"):
        shell.run(line)
        shell.run(f"{line} --json")
    assert "node-fenced" in shell.printed
    assert "planted" not in shell.printed

    shell.run(f"report {tmp_path}/report.tar.gz")
    with tarfile.open(tmp_path / "report.tar.gz") as archive:
        collected = b"".join(archive.extractfile(each).read() for each in archive)
    assert b"fence_ipmilan" in collected
    assert b"planted" not in collected
    log = (shell.session.directory / "vastskyd.log").read_text()  # the report redacts its copy
    assert "SetFenceDevices" in log
    assert "planted" not in log
    assert "planted" in str(shell.session.host.do(lambda cluster: cluster.records.records))
