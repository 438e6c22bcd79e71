"""A cluster of its own for these tests, with the default timeouts."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tools.cluster.cluster import Cluster, make_cluster
from tools.lab.lab import Lab


@pytest.fixture(scope="package")
def cluster(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with Lab() as lab:
        yield make_cluster(lab, debs, stores=("store1", "store2"))
