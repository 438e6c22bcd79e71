"""A cluster of release 0.2.0, from its own packages."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tools.cluster.cluster import Cluster, make_cluster
from tools.lab.lab import Lab

PACKAGES = Path(__file__).parents[2] / "samples" / "packages-0.2.0"


@pytest.fixture(scope="package")
def cluster(lab_template: None) -> Iterator[Cluster]:
    released = tuple(sorted(PACKAGES.glob("*.deb")))
    with Lab() as lab:
        yield make_cluster(
            lab, released, heads=("head1",), stores=("store1", "store2"), encryption="tls"
        )
