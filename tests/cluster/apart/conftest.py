"""A cluster of its own for these tests, with the default timeouts."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.apart.readme_fixtures import readme_with_plain_mount
from tools.cluster.cluster import Cluster, make_cluster
from tools.lab.lab import Lab


@pytest.fixture(scope="package")
def cluster(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with Lab() as lab:
        yield make_cluster(lab, debs, stores=("store1", "store2"))


@pytest.fixture
def readme(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    """The README's hosts, with its volume mounted on the first."""
    with Lab() as lab:
        yield readme_with_plain_mount(lab, debs)
