"""A host without a cluster points to the one that its disks belong to."""

import pytest

from vastskyd.node.joining.from_disks import FoundCluster, no_cluster_error


@pytest.mark.parametrize("has_volumes", [False, True])
def test_any_enrolled_disk_leads_to_the_recovery(has_volumes):
    """With two replicas on three hosts, one host's disks are empty."""
    error = no_cluster_error((FoundCluster("c0ffee0123456789", "demo", has_volumes),))
    assert "demo (c0ffee0123456789)" in error.message
    assert "--from-disks" in error.hint
    assert ("init --single" in error.hint) is not has_volumes


def test_a_new_host_is_not_offered_the_recovery():
    assert "--from-disks" not in no_cluster_error(()).hint
