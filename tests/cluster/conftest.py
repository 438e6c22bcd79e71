"""The lab's fixtures, the evidence of what failed, and the cluster that most tests share."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.cluster.matrix import ensure_volumes
from tests.lab.fixtures import (
    PASSED,
    lab_template,
    module_lab_factory,
    pytest_runtest_makereport,
)
from tools.cluster.cluster import Cluster, make_cluster
from tools.cluster.deviations import DEFAULTS, Deviations
from tools.cluster.hosts import MANAGER
from tools.cluster.leaders import make_leader
from tools.lab.lab import Lab

__all__ = ["lab_template", "module_lab_factory", "pytest_runtest_makereport"]

RACKS = {"store1": "r1", "store2": "r1", "store3": "r2"}
# Longer than a host takes to boot here: what is to be rebuilt elsewhere sets it shorter.
REBUILD_DELAY_S = 600


def make_five_hosts(lab: Lab, debs: tuple[Path, ...], deviations: Deviations = DEFAULTS) -> Cluster:
    """Two heads, and three storage hosts with two disks each: two of them in one rack. Two copies
    are in two racks, three copies on all hosts. The managers are the heads and store3."""
    return make_cluster(
        lab,
        debs,
        deviations=deviations,
        rebuild_delay_s=REBUILD_DELAY_S,
        racks=RACKS,
        generous_timeouts=True,
    )


@pytest.fixture(scope="package")
def cluster(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    """Its guests run until the last test of this folder. Tests with guests of their own are in the
    subfolders."""
    with Lab() as lab:
        yield make_five_hosts(lab, debs)


@contextmanager
def lent(cluster: Cluster, request: pytest.FixtureRequest, generous: bool = True) -> Iterator[None]:
    """The shared cluster, with all hosts and disks as they should be, and the first head leading. A
    test that fails is taken to have left something broken."""
    if not cluster.whole:
        cluster.mend()
        cluster.settings(rebuild_delay_s=REBUILD_DELAY_S)
    cluster.whole = False
    cluster.use_timeouts(generous=generous)
    make_leader(cluster, MANAGER)
    yield
    cluster.whole = request.node.stash.get(PASSED, False)


@pytest.fixture
def empty(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[None]:
    """What tests that make their own volumes begin with: there is none."""
    with lent(cluster, request):
        cluster.delete_all()
        yield


@pytest.fixture
def rows(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[None]:
    """What the rows of the fault matrix begin with. They measure the default timeouts."""
    with lent(cluster, request, generous=False):
        ensure_volumes(cluster)
        yield
