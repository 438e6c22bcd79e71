"""Runs the cluster's scripted tests with volumes of layout mirror."""

# ruff: noqa: F401 - pytest runs the tests that are imported

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.failover_scenarios import (
    test_a_failover_from_a_head_that_works,
    test_a_head_that_others_reach_keeps_its_volume,
    test_a_volume_goes_to_its_standby_head_when_its_own_loses_power,
    test_a_volume_whose_last_head_was_not_fenced_can_be_attached,
    test_failover_attach_is_retried_after_its_timeout,
    test_new_manager_waits_for_hosts_before_a_failover,
    test_volume_stays_with_its_last_head_until_it_is_fenced,
)
from tests.sim.fixtures.fault_scenarios import (
    test_a_crash_anywhere,
    test_a_disk_pulled_under_writes_is_missing_and_not_failed,
    test_a_disk_that_fails_is_rebuilt_elsewhere_at_once,
    test_a_disk_that_moves_to_another_host_takes_its_data_along,
    test_a_disk_that_was_pulled_and_plugged_in_again_serves_again,
    test_a_fenced_head_that_reaches_one_leg_acknowledges_nothing,
    test_a_head_that_is_gone_is_fenced,
    test_a_pulled_disk_is_rebuilt_elsewhere_at_once,
    test_a_storage_host_that_returns_soon_brings_its_legs_back,
    test_a_storage_host_without_power_is_replaced,
    test_a_volume_in_use_is_not_detached,
    test_bad_block_fails_only_its_extent,
    test_create_continues_elsewhere_when_its_node_dies,
    test_delete_with_a_node_offline_succeeds_and_cleans_up_later,
    test_detach_with_both_legs_unreachable_ends_and_says_why,
    test_from_disks_to_a_volume_and_back,
    test_head_reassembles_its_volume_after_a_power_cut,
    test_the_disk_of_the_last_leg_comes_back,
)
from tests.sim.fixtures.leg_scenarios import (
    test_a_disk_too_slow_for_any_request_does_not_stop_writes_for_ever,
    test_a_leg_is_in_the_set_once_it_has_everything,
    test_a_write_is_not_overtaken_by_its_first_try,
)
from vastskyd.model.cluster.records import Layout

# test_mirror.py runs some of them in the default tier.
pytestmark = pytest.mark.long


@pytest.fixture(autouse=True)
def mirrored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SimCluster, "layout", Layout.MIRROR)
