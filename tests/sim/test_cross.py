"""Every operation in every state, in every setup (tests/sim/cross). `python -m tests.sim.cross`
runs single cells and shows their outcomes."""

from collections.abc import Iterable

import pytest

from tests.sim.cross.cell import Cell, Result, cells, run
from tests.sim.cross.cover import ALL_PAIRS, RELEASE_PAIRS, Pairs, cover, pairs_of
from tests.sim.cross.operations import OPERATIONS
from tests.sim.cross.scenario import SETUPS
from tests.sim.cross.states import STATES
from tests.tiers import long_except

DONE, REFUSED, WAITS = Result.DONE, Result.REFUSED, Result.WAITS

# The default tier, with the outcome that each cell has while its state lasts; None where a
# race decides.
DEFAULT_SAMPLE = {
    "one-host/disk-missing/more-copies": REFUSED,
    "one-host/pool-full/snapshot": REFUSED,
    "one-host/with-snapshot/empty-head": WAITS,
    "two-hosts/backing-up/restore": DONE,
    "two-hosts/host-down/rebalance": None,  # the rebuild delay expires while it waits
    "two-hosts/off-for-maintenance/rebalance": WAITS,
    "two-hosts/served/clone": DONE,
    "two-hosts/served/rollback": DONE,
    "two-hosts/mounted/maintain-head": DONE,
    "two-hosts/host-down-with-mount/serve-mount": DONE,
    "two-hosts/with-store/maintain-head": DONE,
    "two-hosts/host-down/create-store": REFUSED,
    "two-hosts/host-down/adopt-share": DONE,
    "two-hosts/host-down/create-share": REFUSED,
    "two-hosts/changing-transport/maintain-head": DONE,
    "two-hosts/cloning/rename": DONE,
    "two-hosts/changing-layout/more-copies": REFUSED,
    "two-hosts-mirror/rebuilding/layout": DONE,
    "two-hosts-mirror/off-for-maintenance/serve": DONE,
    "two-hosts-mirror/with-snapshot/fewer-copies": DONE,
    "two-hosts-thin/in-maintenance/empty-head": WAITS,
    "two-hosts-16t/growing/transport": DONE,
    "two-hosts-guest/with-snapshot/larger-clone": DONE,
    "two-hosts-encrypted/in-maintenance/larger-clone": REFUSED,
    "two-hosts/host-down/label": DONE,
    "two-hosts/kept-leg/fewer-copies": DONE,
    "two-hosts/host-down/load": DONE,
    "two-hosts/host-down/import": DONE,
    "two-hosts/host-down/protect": DONE,
    "two-hosts/manager-just-restarted/policy": DONE,
    "two-hosts/host-down/update-standby": DONE,
    "two-hosts/manager-just-restarted/promote": DONE,
    "three-hosts/snapshotting/grow": REFUSED,
    "three-hosts/in-maintenance/managers": REFUSED,
    "two-hosts/host-just-died/standby-manager": DONE,
    "three-hosts/host-down-with-snapshot/class": WAITS,
    "three-hosts-two-copies/host-down/empty-head": WAITS,
    "three-managers/host-just-died/snapshot": None,
    "three-managers/host-down/maintain-peer": WAITS,
    "two-hosts/manager-just-restarted/snapshot": DONE,
    "three-managers/leader-just-changed/backup": DONE,
    "three-hosts-write-back/host-down/cache": DONE,
    "three-hosts-raid5/healthy/widen": REFUSED,
    "two-hosts-shared/moving/maintain-peer": DONE,
    "three-managers-shared/host-down/move": DONE,
    "three-managers-shared/changing-managers/maintain-head": DONE,
}
# The rest of the sample: slow setups, and further combinations.
LONG_SAMPLE = {
    "two-hosts/kept-leg/salvage": REFUSED,
    "three-hosts-two-copies/lost-block/compact": REFUSED,
    "three-hosts-two-copies/split-brain/compact": REFUSED,
    "two-hosts/healthy/snapshot-group": DONE,
    "two-hosts/host-down-with-mount/follow": DONE,
    "two-hosts/mounted/compact": DONE,
    "two-hosts/mounted/replace-head": DONE,
    "three-managers/host-down/stop-cluster": DONE,
    "two-hosts/host-down/replace": DONE,
    "two-hosts-shared/host-down/replace": REFUSED,
    "three-hosts-two-copies/changing-managers/empty-head": None,
    "one-host/healthy/maintain-head": REFUSED,
    "two-hosts/healthy/snapshot": DONE,
    "one-host/disk-missing/backup": DONE,
    "two-hosts/healthy/grow": DONE,
    "two-hosts/served/class": DONE,
    "two-hosts/host-down/maintain-head": WAITS,
    "two-hosts/host-down/grow": REFUSED,
    "two-hosts/host-down-with-snapshot/rollback": DONE,
    "two-hosts/cloning/maintain-head": DONE,
    "two-hosts-mirror/changing-layout/transport": DONE,
    "two-hosts-thin/host-down/maintain-head": WAITS,
    "two-hosts-encrypted/mounted/snapshot": DONE,
    "three-hosts/changing-managers/snapshot": None,
    "three-hosts/changing-transport/maintain-peer": DONE,
    "three-managers/host-down-with-snapshot/grow": REFUSED,
    "three-managers/off-for-maintenance/maintain-peer": WAITS,
    "three-managers/changing-managers/maintain-head": DONE,
    "three-managers/served/managers": DONE,
    "two-hosts-shared/moving/snapshot": DONE,
    "three-hosts-two-copies/with-snapshot/to-parity": DONE,
    "two-hosts-write-back-16t/healthy/maintain-peer": DONE,
    "two-hosts-shared-16t/healthy/move": DONE,
    "two-hosts-16t/changing-layout/restore": DONE,
    "two-hosts-encrypted-16t/healthy/grow": DONE,
    "three-hosts-raid5/host-down/maintain-peer": WAITS,
    "four-hosts-raid5-thin/widening/widen": DONE,
    "four-hosts-raid5-thin/changing-transport/widen": None,
    "four-hosts-raid5-16t/healthy/narrow": DONE,
    "six-hosts-raid6/healthy/maintain-peer": DONE,
    "six-hosts-raid6/widening/maintain-peer": DONE,
}
SAMPLE = DEFAULT_SAMPLE | LONG_SAMPLE


@pytest.mark.parametrize("name", long_except(SAMPLE, *DEFAULT_SAMPLE))
def test_sample(name: str) -> None:
    outcome = run(Cell(*name.split("/")))
    assert SAMPLE[name] in (outcome.result, None), outcome.message


@pytest.mark.long
@pytest.mark.parametrize("cell", [cell for cell in cells() if str(cell) not in SAMPLE], ids=str)
def test_cell(cell: Cell) -> None:
    run(cell)


@pytest.mark.regression
def test_head_repeats_a_late_query_of_a_pool_that_has_filled_up() -> None:
    run(Cell("two-hosts-mirror", "cloning", "snapshot"), seed=61)


@pytest.mark.regression
def test_volume_returns_to_a_head_in_maintenance_if_its_standby_has_died() -> None:
    run(Cell("two-hosts-mirror", "host-just-died", "empty-head"), seed=108)


@pytest.mark.regression
def test_only_manager_waits_until_a_head_uses_its_own_legs_directly() -> None:
    run(Cell("three-hosts-write-back", "served", "maintain-peer"), seed=108)


def test_the_sample_has_every_setup_state_and_operation() -> None:
    assert set(SAMPLE) <= set(map(str, cells()))
    found = [set(names) for names in zip(*(name.split("/") for name in SAMPLE), strict=True)]
    assert found == [set(SETUPS), set(STATES), set(OPERATIONS)]


@pytest.mark.parametrize("dimensions", [ALL_PAIRS, RELEASE_PAIRS], ids=["all", "release"])
def test_a_selection_has_every_pair_and_depends_on_its_seed(dimensions: Pairs) -> None:
    def pairs(selection: Iterable[Cell]) -> set[tuple[str, ...]]:
        return {pair for cell in selection for pair in pairs_of(cell, dimensions)}

    chosen = cover(1, dimensions)
    assert pairs(chosen) == pairs(cells())
    assert len(chosen) < 1.1 * len({cell[1:] for cell in cells()})
    assert cover(1, dimensions) == chosen != cover(2, dimensions)
