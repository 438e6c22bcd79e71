"""No rule has anything left to do for a volume that the manager takes to be at rest."""

import pytest

from tests.sim import season, storm
from tests.sim.season import Mode
from tests.tiers import long_except
from vastskyd.manager.state import pending_volumes


@pytest.mark.default_cases("11-liveness")
@pytest.mark.parametrize("mode", long_except(list(Mode), Mode.SAFETY, Mode.LIVENESS))
@pytest.mark.parametrize("seed", long_except(range(11, 14), 11))
def test_incremental_pass_matches_in_a_long_run(mode: Mode, seed: int) -> None:
    season.run(seed, mode, 0.5)


@pytest.mark.parametrize("seed", long_except(range(11, 14), 11))
def test_incremental_pass_matches_under_random_faults(seed: int) -> None:
    storm.run(seed, None)


@pytest.mark.parametrize("mode", long_except(list(Mode), Mode.SAFETY))
@pytest.mark.parametrize("seed", long_except(range(21, 24), 21))
def test_incremental_pass_matches_with_small_batches(
    monkeypatch: pytest.MonkeyPatch, seed: int, mode: Mode
) -> None:
    """As if there were so many volumes and nodes that no pass could look at all that is new."""
    monkeypatch.setattr(pending_volumes, "_VOLUMES_AT_ONCE", 1)
    monkeypatch.setattr(pending_volumes, "_RESTING_AT_ONCE", 1)
    monkeypatch.setattr(pending_volumes, "_SPECS_AT_ONCE", 1)
    monkeypatch.setattr(pending_volumes, "_NODES_AT_ONCE", 1)
    season.run(seed, mode, 0.5)
