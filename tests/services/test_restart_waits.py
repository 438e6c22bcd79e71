"""The head leaves a delayed restart to systemd, which would count its start twice."""

import asyncio
import itertools
from unittest.mock import AsyncMock

import pytest

from tests.services.serving_fixtures import SERVICE, Host
from vastskyd.kernel import subprocesses
from vastskyd.services.units.systemd import Systemd
from vastskyd.simulator.loop import run

WAITING = {"SubState": "auto-restart", "NRestarts": "0"}


@pytest.fixture
def commands(monkeypatch):
    monkeypatch.setattr(subprocesses, "run", mock := AsyncMock())
    return mock


def waited_s(states) -> float:
    answers = iter(states)

    class Scripted(Systemd):
        async def show(self, units, _properties):
            return {unit: next(answers) for unit in units}

    async def wait() -> float:
        clock = asyncio.get_running_loop().time
        began_s = clock()
        await Scripted().await_restarts(["db.service"])
        return clock() - began_s

    return run(wait())


@pytest.mark.parametrize(
    ("states", "expected_s"),
    [
        ([{"SubState": "failed", "NRestarts": "2"}], 0),
        ([WAITING] * 10 + [{"SubState": "start", "NRestarts": "1"}], 5),
        ([WAITING, WAITING, WAITING | {"NRestarts": "3"}], 1),
        ([{"ActiveState": "deactivating", "NRestarts": "0"}] * 2 + [WAITING] * 2 + [{}], 2),
        ([WAITING] * 30 + [{"SubState": "start", "NRestarts": "1"}], 15),
    ],
    ids=["failed", "restarted", "keeps crashing", "still stopping", "at the limit"],
)
def test_wait_ends_with_the_restart(commands, states, expected_s) -> None:
    assert waited_s(states) == pytest.approx(expected_s, abs=0.1)
    commands.assert_not_called()


@pytest.mark.parametrize("state", [WAITING, {"ActiveState": "deactivating"}], ids=["delay", "stop"])
def test_a_unit_that_takes_longer_gets_a_restart_job(commands, state) -> None:
    assert waited_s(itertools.repeat(state)) == pytest.approx(15, abs=0.1)
    [call] = commands.call_args_list
    assert call.args[0] == ("systemctl", "restart", "--no-block", "--", "db.service")


def test_the_address_is_repaired_before_a_restart(tmp_path) -> None:
    class Head(Host):
        async def await_restarts(self, units) -> None:
            self.log += ["restart"] if units else []

    head = Head(tmp_path)
    head.do("serve", SERVICE)
    head.running.remove("address")
    head.do("serve", SERVICE)
    assert "start address" in head.log[: head.log.index("restart")]
