"""A poll asks systemd again as soon as a unit may have changed."""

import pytest

from vastskyd.transports.served.polled_units import PolledUnits
from vastskyd.transports.served.systemd import UnitState

OWN = "vastsky-nfs@1.service"


class CountingSystemd:
    queries = 0

    async def states(self, units):
        self.queries += 1
        return dict.fromkeys(units, UnitState(running=True, pid=7))


@pytest.mark.parametrize(
    ("unit", "removed", "queries"),
    [(OWN, "other", 1), (OWN, f"invocation:{OWN}", 2), (OWN, "7", 2), ("db.service", "other", 2)],
    ids=["idle", "stopped", "crashed", "user"],
)
async def test_only_our_idle_units_are_remembered(tmp_path, unit, removed, queries):
    (tmp_path / f"invocation:{unit}").symlink_to("first")
    for name in ("7", "other"):
        (tmp_path / name).touch()
    systemd = CountingSystemd()
    polled = PolledUnits(systemd, tmp_path, tmp_path)
    await polled.states([unit])
    (tmp_path / removed).unlink()
    await polled.states([unit])
    assert systemd.queries == queries
