"""One host that is a cluster, with disks of every kind, and two that may join it."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.alone.single import Single
from tools.lab.lab import Lab


@pytest.fixture(scope="package")
def single(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Single]:
    with Lab() as lab:
        yield Single.made(lab, debs)
