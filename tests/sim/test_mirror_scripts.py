"""Runs the cluster's scripted tests with volumes of layout mirror."""

# ruff: noqa: F401 - pytest runs the tests that are imported

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.test_cluster import (
    test_a_bad_grain_costs_its_extent_only,
    test_a_crash_anywhere,
    test_a_create_goes_on_elsewhere_when_its_node_dies,
    test_a_delete_with_a_node_away_is_done_at_once_and_cleaned_up_later,
    test_a_detach_with_both_legs_away_ends_and_says_why,
    test_a_disk_pulled_under_writes_is_missing_and_not_failed,
    test_a_disk_that_fails_is_rebuilt_elsewhere_at_once,
    test_a_disk_that_moves_to_another_host_takes_its_data_along,
    test_a_disk_that_was_pulled_and_plugged_in_again_serves_again,
    test_a_fenced_head_that_reaches_one_leg_acknowledges_nothing,
    test_a_head_that_is_gone_is_fenced,
    test_a_head_that_was_cut_brings_its_volume_back,
    test_a_pulled_disk_is_rebuilt_elsewhere_at_once,
    test_a_storage_host_that_returns_soon_brings_its_legs_back,
    test_a_storage_host_without_power_is_replaced,
    test_a_volume_in_use_is_not_detached,
    test_from_disks_to_a_volume_and_back,
    test_the_disk_of_the_last_leg_comes_back,
)
from tests.sim.test_failover import (
    test_a_failover_from_a_head_that_works,
    test_a_head_that_others_reach_keeps_its_volume,
    test_a_manager_that_starts_takes_no_silence_for_death,
    test_a_standby_goes_on_trying_where_an_administrator_would_give_up,
    test_a_volume_counts_as_its_last_heads_until_that_one_is_fenced,
    test_a_volume_goes_to_its_standby_head_when_its_own_loses_power,
    test_a_volume_whose_last_head_was_not_fenced_can_be_attached,
)
from tests.sim.test_late_writes import (
    test_a_disk_too_slow_for_any_request_does_not_stop_writes_for_ever,
    test_a_write_is_not_overtaken_by_its_first_try,
)
from tests.sim.test_returning_legs import test_a_leg_is_in_the_set_once_it_has_everything
from vastskyd.model.records import Layout

# test_mirror.py runs some of them in the default tier.
pytestmark = pytest.mark.long


@pytest.fixture(autouse=True)
def mirrored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SimCluster, "layout", Layout.MIRROR)
