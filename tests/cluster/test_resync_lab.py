"""What a leg is sent when its host returns."""

import pytest

from tests.cluster.matrix import row
from tests.cluster.volume_fixtures import FEW_SLOTS, RETURN_MOST_BYTES
from tools.cluster.cluster import Cluster

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("rows")]


def test_little_is_copied_after_a_power_cut(cluster: Cluster) -> None:
    with row(cluster, "storage-power-cut", "two", slots=FEW_SLOTS) as it:
        victim = cluster.stores_of("two")[0]
        it.strike(cluster[victim].kill)
        it.goes_on()
        cluster.power_on(victim)
    assert it.refilled_bytes("two") < RETURN_MOST_BYTES
