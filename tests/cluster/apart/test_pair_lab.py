"""Two hosts with a standby manager and default settings, first without and then with fencing.
Each test needs the earlier ones."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.cluster.apart.pair_fixtures import ADDRESSES, CABLE, Pair, two_hosts
from tests.cluster.apart.readme_fixtures import administer
from tests.cluster.apart.recipe_fixtures import BOTH, LIMIT_S, journals
from tests.cluster.secret_fixtures import COMMAND_LINES, revealing
from tools.cluster.cluster import eventually
from tools.lab.guest import Guest
from tools.lab.power import AGENT
from vastskyd.model.protocol.pair_requests import HOLD_S

pytestmark = pytest.mark.lab

PROCESSES = "/run/processes"
SAMPLE_PROCESSES = f"""\
until [ -e {PROCESSES}.stop ]; do {COMMAND_LINES} /proc/[0-9]*/environ; sleep 0.2; done >{PROCESSES}
"""
BUSY = "for _ in {1..40}; do timeout 60 sh -c 'while :; do :; done' & done; wait"


def drop_in(setting: str) -> str:
    """Returns the command that changes vastskyd's unit until the next boot."""
    folder = "/run/systemd/system/vastskyd.service.d"
    write = f"printf '[Service]\\n{setting}\\n' >{folder}/zz-test.conf"
    return f"mkdir -p {folder}; {write}; systemctl daemon-reload"


def signal_daemon(name: str) -> str:
    return f"systemctl kill --kill-whom=main --signal={name} vastskyd"


@pytest.fixture(scope="module")
def pair(debs: tuple[Path, ...]) -> Iterator[Pair]:
    with two_hosts(debs) as made:
        yield made


@pytest.fixture(autouse=True)
def logs(pair: Pair) -> Iterator[None]:
    with journals(pair.cluster):
        yield


def status_of(host: Guest) -> str:
    done = host.run("vastskyctl status", LIMIT_S, check=False)
    return " ".join((done.stdout + done.stderr).split())


# --- without fencing


def test_the_second_host_becomes_the_standby_manager(pair: Pair) -> None:
    pair.set_up()
    pair.await_health()
    assert (pair.manager.name, pair.standby.name) == BOTH
    assert "is running" in administer(pair.standby, "cluster take-over --yes", succeeds=False)


def test_one_command_continues_after_a_power_cut_of_the_manager(pair: Pair) -> None:
    failing, survivor = pair.manager, pair.standby
    with pair.under_load("command", db=[failing, survivor], docs=[survivor]):
        failing.kill()
        eventually("status names it", lambda: "cluster take-over" in status_of(survivor), 30)
        administer(survivor, "cluster take-over --yes")
        pair.await_services(survivor)
    failing.power_on()
    pair.check_resync(failing)
    assert pair.manager is survivor


def test_a_reboot_of_the_manager_needs_no_command(pair: Pair) -> None:
    leaving, other = pair.manager, pair.standby
    with pair.under_load("reboot", db=[leaving, other], docs=[leaving, other]):
        leaving.shutdown(LIMIT_S)  # it stays off until the other host is known to lead
        pair.await_services(other)
        leaving.power_on()
        pair.await_health()
    assert pair.manager is other


# --- with fencing


def test_a_wrong_password_is_refused(pair: Pair) -> None:
    for host in (pair.standby, pair.manager):
        refusal = pair.set_fence(host, "wrong-Passw0rd", succeeds=False)
        assert AGENT in refusal
        assert "wrong-Passw0rd" not in refusal
    assert "fence-set" not in pair.event_kinds()


def test_no_process_shows_the_password(pair: Pair) -> None:
    hosts = pair.manager, pair.standby
    samples = [each.begin(SAMPLE_PROCESSES, LIMIT_S, check=False) for each in hosts]
    for host in hosts:
        assert pair.password not in pair.set_fence(host, pair.password)
    for host, sampling in zip(hosts, samples, strict=True):
        host.run(f"touch {PROCESSES}.stop")
        sampling.result(LIMIT_S)
        assert revealing(host, [f"cat {PROCESSES}"], f"/usr/sbin/{AGENT}")
        assert not revealing(host, [f"cat {PROCESSES}"], pair.password)


def test_each_host_tests_the_device_of_the_other(pair: Pair) -> None:
    first, second = pair.manager, pair.standby
    for host, target in ((first, second), (second, first)):
        assert not pair.cluster.hosts.status().automatic_takeover
        pair.check_journals()
        pair.switch.requests.clear()
        administer(host, f"node fence {target.name} --yes")
        pair.ask_on(host)
        pair.boot_fenced(target)
        pair.await_health()
        assert pair.switch.requests == [(target.name, "ForceOff"), (target.name, "On")]
        assert pair.manager is host
    assert pair.cluster.hosts.status().automatic_takeover
    administer(second, "status --check")


@pytest.mark.parametrize("part", ["manager", "standby"])
def test_a_power_cut_needs_no_command(pair: Pair, part: str) -> None:
    hosts = [pair.manager, pair.standby]
    failing, survivor = hosts if part == "manager" else hosts[::-1]
    with pair.under_load(part, db=[failing, survivor], docs=[failing, survivor]):
        failing.kill()
        pair.await_services(survivor)
    pair.boot_fenced(failing)
    pair.check_resync(failing)
    assert pair.switch.requests == [(failing.name, "On")]
    assert pair.manager is survivor


def test_the_manager_wins_when_the_cable_is_cut(pair: Pair) -> None:
    """The client still reaches both hosts. The loser boots while the cable is cut."""
    winner, loser = pair.manager, pair.standby
    with pair.under_load("cable", db=[loser, winner], docs=[loser, winner]):
        loser.cut_silently(CABLE)
        pair.await_services(winner)
        pair.boot_fenced(loser)
        booted_s = f"(( $(cut -d. -f1 /proc/uptime) > {HOLD_S:.0f} ))"
        eventually("the loser has had the time to fence", lambda: loser.run(booted_s), HOLD_S)
        assert "cluster take-over" in status_of(loser)
        loser.restore(CABLE)
        pair.await_health()
    assert pair.switch.requests == [(loser.name, "ForceOff"), (loser.name, "On")]
    assert pair.manager is winner


def test_a_restart_of_the_daemon_costs_no_fence(pair: Pair) -> None:
    manager, standby = pair.manager, pair.standby
    with pair.under_load("restart", db=[manager], docs=[standby]):
        for host in (manager, standby):
            host.run("systemctl restart vastskyd", LIMIT_S)
            pair.await_health()
    assert pair.switch.requests == []
    assert pair.manager is manager


def test_an_upgrade_costs_no_fence(pair: Pair) -> None:
    """Between the stop and the start, it takes longer than a hung daemon may."""
    manager, standby = pair.manager, pair.standby
    pair.switch.requests.clear()
    for host in (standby, manager):
        host.run(f"systemctl stop vastskyd; sleep {HOLD_S:.0f}; systemctl start vastskyd", LIMIT_S)
        pair.await_health()
    assert pair.switch.requests == []
    assert pair.manager is manager


def test_a_killed_daemon_costs_no_fence(pair: Pair) -> None:
    manager, standby = pair.manager, pair.standby
    pair.switch.requests.clear()
    for host in (manager, standby):
        host.run(f"{signal_daemon('KILL')}; sleep {HOLD_S:.0f}", LIMIT_S)
        pair.await_health()
    assert pair.switch.requests == []
    assert pair.manager is manager


def test_busy_hosts_cost_no_fence(pair: Pair) -> None:
    manager, standby = pair.manager, pair.standby
    pair.switch.requests.clear()
    for host in (manager, standby):
        host.run(BUSY, LIMIT_S)
        pair.cluster.await_no_problems()  # a query of the device may have timed out meanwhile
        pair.await_health()
    assert pair.switch.requests == []
    assert pair.manager is manager


@pytest.mark.parametrize("part", ["manager", "standby"])
def test_a_hung_host_is_fenced(pair: Pair, part: str) -> None:
    """Its kernel still answers, and systemd cannot restart its vastskyd."""
    hosts = [pair.manager, pair.standby]
    hung, survivor = hosts if part == "manager" else hosts[::-1]
    pair.ask_on(survivor)
    with pair.under_load(f"hung-{part}", db=[hung, survivor], docs=[survivor]):
        hung.run(f"{drop_in('Restart=no')}; {signal_daemon('STOP')}", LIMIT_S)
        pair.await_services(survivor)
    pair.boot_fenced(hung)
    pair.check_resync(hung)
    assert pair.switch.requests == [(hung.name, "ForceOff"), (hung.name, "On")]
    assert pair.manager is survivor


def test_the_watchdog_restarts_a_hung_daemon_before_it_costs_a_fence(pair: Pair) -> None:
    manager, standby = pair.manager, pair.standby
    pair.switch.requests.clear()
    for host in (manager, standby):
        host.run(f"{drop_in('WatchdogSec=30')}; systemctl restart vastskyd", LIMIT_S)
        pair.await_health()
        shortened = '[ "$(systemctl show --property=WatchdogUSec --value vastskyd)" = 10s ]'
        eventually("the watchdog is shorter", partial(host.run, shortened), 30)
        host.run(f"{signal_daemon('STOP')}; sleep {HOLD_S:.0f}", LIMIT_S)
        pair.await_health()
    assert pair.switch.requests == []
    assert pair.manager is manager


def test_no_report_or_journal_has_the_password(pair: Pair) -> None:
    pair.check_journals()
    for host in (pair.manager, pair.standby):
        administer(host, "report /run/report.tar.gz")
        report = ["tar -xzOf /run/report.tar.gz"]
        assert revealing(host, report, ADDRESSES["db"])
        assert not revealing(host, report, pair.password)
