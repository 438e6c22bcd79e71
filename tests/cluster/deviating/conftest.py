"""Each module here has a cluster of its own, and names its `DEVIATIONS`."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.conftest import make_five_hosts
from tools.cluster.cluster import Cluster
from tools.lab.lab import Lab


@pytest.fixture(scope="module")
def cluster(
    request: pytest.FixtureRequest, lab_template: None, debs: tuple[Path, ...]
) -> Iterator[Cluster]:
    with Lab() as lab:
        yield make_five_hosts(lab, debs, request.module.DEVIATIONS)
