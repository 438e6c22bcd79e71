"""A poll runs systemctl as soon as a unit may have changed."""

import pytest

from vastskyd.services.units.polled_units import PolledUnits
from vastskyd.services.units.systemd import UnitState

OWN, USER = "vastsky-nfs@1.service", "db.service"
RUNNING, STOPPING = UnitState(running=True, pid=7), UnitState(starting=True)


class CountingSystemd:
    def __init__(self, peeked):
        self.peeked, self.queries = peeked, 0

    async def states(self, units):
        self.queries += 1
        return dict.fromkeys(units, RUNNING)

    async def peek(self, units):
        return self.peeked and dict.fromkeys(units, self.peeked)


@pytest.mark.parametrize(
    ("unit", "removed", "peeked", "queries"),
    [
        pytest.param(OWN, "other", None, 1, id="idle"),
        pytest.param(OWN, f"invocation:{OWN}", UnitState(), 2, id="stopped"),
        pytest.param(OWN, "7", STOPPING, 2, id="crashed"),
        pytest.param(USER, "other", RUNNING, 1, id="user-idle"),
        pytest.param(USER, "other", STOPPING, 2, id="user-stopping"),
        pytest.param(USER, "other", None, 2, id="user-unanswered"),
    ],
)
async def test_systemctl_runs_only_after_a_change(tmp_path, unit, removed, peeked, queries):
    (tmp_path / f"invocation:{unit}").symlink_to("first")
    for name in ("7", "other"):
        (tmp_path / name).touch()
    systemd = CountingSystemd(peeked)
    polled = PolledUnits(systemd, tmp_path, tmp_path)
    await polled.states([unit])
    (tmp_path / removed).unlink()
    await polled.states([unit])
    assert systemd.queries == queries
