"""Runs Debian's fence agents as real units, from vastskyd's mount namespace."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tools.cluster.cluster import eventually
from tools.cluster.hosts import MANAGER
from tools.lab.guest import Guest
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

PACKAGES = ("fence-agents-dummy", "fence-agents-ipmilan")
POWER = "/root/power"  # vastskyd cannot see this directory
SECRET = "not-for-the-journal"
CALL = """
import asyncio, json, pathlib, sys
from vastskyd.kernel.fence.agents import FenceAgentUnits
from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.errors import VastskyError

async def call(method, agent, options, arguments):
    agents = FenceAgentUnits(pathlib.Path("/run/vastsky"), "host1")
    try:
        print(await getattr(agents, method)(FenceDevice(agent=agent, options=options), *arguments))
    except VastskyError as error:
        print(error.message)
    await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True)

asyncio.run(call(*json.load(sys.stdin)))
"""


@pytest.fixture(scope="module")
def guest(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Guest]:
    with Lab(packages=PACKAGES) as lab:
        lab.up([MANAGER], debs)
        yield lab[MANAGER]


def call(guest: Guest, method: str, *arguments: float, agent="fence_dummy", **options: str) -> str:
    pid = guest.run("systemctl show --property=MainPID --value vastskyd").stdout.strip()
    request = json.dumps([method, agent, options, arguments]).encode()
    command = ["nsenter", "--mount", f"--target={pid}", "python3", "-c", CALL]
    return guest.run(command, 180, stdin=request).stdout.strip()


def units(guest: Guest) -> str:
    return guest.run("systemctl list-units --all --no-legend 'vastsky-fence-*'").stdout.strip()


def journal(guest: Guest) -> str:
    return guest.run("journalctl --sync; journalctl --boot --output=cat", 60).stdout


def test_an_agent_switches_off_and_on(guest: Guest) -> None:
    guest.put(POWER, b"on")
    assert call(guest, "check", status_file=POWER) == "None"
    assert call(guest, "is_on", 60, status_file=POWER) == "True"
    assert call(guest, "power_off", 60, status_file=POWER) == "None"
    assert call(guest, "is_on", 60, status_file=POWER) == "False"
    assert call(guest, "begin_power_on", status_file=POWER, power_wait="20") == "None"
    assert "running" in units(guest)
    eventually("the unit has ended", lambda: not units(guest), 90)
    assert guest.run(f"cat {POWER}").stdout == "on"
    assert "fence_dummy -o off" in journal(guest)
    assert "fence_dummy -o status" not in journal(guest)


def test_a_timeout_leaves_no_unit(guest: Guest) -> None:
    guest.put(POWER, b"on")
    assert "did not finish" in call(guest, "power_off", 5, status_file=POWER, power_wait="600")
    eventually("the unit has ended", lambda: not units(guest), 30)


def test_the_messages_of_an_agent_stay_out_of_the_journal(guest: Guest) -> None:
    options = {"ip": "127.0.0.1", "username": "a", "password": SECRET, "power_timeout": "2"}
    assert call(guest, "check", agent="fence_ipmilan", **options) == "None"
    answer = call(guest, "is_on", 60, agent="fence_ipmilan", **options)
    assert "failed with status 1: " in answer
    text = journal(guest)
    assert answer.partition("status 1: ")[2] not in text
    assert SECRET not in text
    eventually("the unit has ended", lambda: not units(guest), 30)
