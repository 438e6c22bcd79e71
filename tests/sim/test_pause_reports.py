"""The head's log line and metric of a pause agree with what a writer has experienced."""

import asyncio
import logging
import re

import pytest

from tests.sim.fixtures.hosts import shut_down
from tests.sim.fixtures.pauses import Writers, measure
from tests.tiers import long_except

# How long TCP keepalive takes to find a silent host, and the writer's interval.
UNNOTICED_S = 2.0


def reported_s(writers: Writers, name: str) -> float:
    pauses_s = writers.cluster.members[writers.head].local_pauses_s()
    return pauses_s.get(writers.cluster.state_of(name).id, 0.0)


def logged(caplog: pytest.LogCaptureFixture) -> tuple[str, dict[str, float]]:
    """Returns the hosts and the stages of the only pause."""
    (line,) = (each for each in caplog.messages if "I/O was paused" in each)
    stages = re.findall(r", ([a-z ]+) after ([0-9.]+) s", line)
    return line.partition("path to ")[2].partition(" lost")[0], {n: float(s) for n, s in stages}


@pytest.fixture(autouse=True)
def _log(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "vastskyd.head.legs.pauses")


@pytest.mark.parametrize(
    "kind", long_except(["three", "two", "raid5", "thin", "cached", "shared", "mirror"], "three")
)
def test_crash_of_a_storage_host(kind: str, caplog: pytest.LogCaptureFixture) -> None:
    async def body(writers: Writers) -> None:
        name, victim = f"{kind}-0", writers.hosts_of(f"{kind}-0")[0]
        await writers.start()
        writers.cluster.world.power_cut(victim)
        await asyncio.sleep(10)
        assert 0 < writers.longest_s() - reported_s(writers, name) < UNNOTICED_S
        hosts, stages = logged(caplog)
        assert hosts == victim
        assert stages["released"] == round(reported_s(writers, name), 1)
        assert ("committed" in stages) is (kind not in ("three", "raid5"))

    measure(body, [kind])


@pytest.mark.parametrize("is_announced", [False, True])
def test_only_an_unplanned_loss_is_logged_with_its_reason(is_announced, caplog) -> None:
    async def body(writers: Writers) -> None:
        victim = writers.hosts_of("two-0")[0]
        await writers.start()
        if is_announced:
            await shut_down(writers.cluster, [victim], reboots=True)
        else:
            writers.cluster.world.power_cut(victim)
        await asyncio.sleep(20)
        reasons = re.findall(r"leg \w+ is given up: (.*)", caplog.text)
        assert reasons == ([] if is_announced else ["no path for 2 s or longer"])

    measure(body, ["two"])


def test_wait_for_the_manager(caplog: pytest.LogCaptureFixture) -> None:
    async def body(writers: Writers) -> None:
        cluster = writers.cluster
        cluster.world.power_cut("m")
        cluster.world.power_cut(writers.hosts_of("two-0")[0])
        await asyncio.sleep(20)
        assert 20 - UNNOTICED_S < reported_s(writers, "two-0") < 20
        cluster.power_on("m")
        await asyncio.sleep(60)
        _, stages = logged(caplog)
        assert list(stages) == ["given up", "committed", "released"]
        assert stages["given up"] < 3 < 18 < stages["committed"] <= stages["released"]
        assert round(reported_s(writers, "two-0"), 1) == stages["released"]
        await asyncio.sleep(15 * 60)
        assert reported_s(writers, "two-0") == 0

    measure(body, ["two"])


def test_leg_that_returns(caplog: pytest.LogCaptureFixture) -> None:
    async def body(writers: Writers) -> None:
        writers.cluster.world.partition("h1")
        await asyncio.sleep(8)
        writers.cluster.world.heal()
        await asyncio.sleep(10)
        hosts, stages = logged(caplog)
        assert set(hosts.split(", ")) <= set(writers.hosts_of("two-0"))
        assert stages["reconnected"] > 8 - UNNOTICED_S

    measure(body, ["two"])
