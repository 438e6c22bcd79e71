"""Runs the kernel's contract suites in a guest of the lab, against Linux itself."""

import os

import pytest

from tests.contract.guest_fixtures import check, run_suites, shipment
from tests.contract.suite_fixtures import SUITES
from tools.lab.guest import Disk
from tools.lab.lab import Lab

AREAS = [pytest.param(area, marks=pytest.mark.qemu if area == "disks" else ()) for area in SUITES]
# Some of these suites, or tests in them, for who tries something out.
ONLY = tuple(os.environ.get("VASTSKY_CONTRACT_ONLY", "").split())


@pytest.mark.lab
@pytest.mark.parametrize("area", ["only"] if ONLY else AREAS)
def test_on_a_real_kernel(area: str) -> None:
    """No test may fail or be skipped."""
    groups = [ONLY] if ONLY else [tuple(words.split()) for words in SUITES[area]]
    suites = {f"store{number}": group for number, group in enumerate(groups, 1)}
    with Lab() as lab:
        lab.up({name: [Disk("d1"), Disk("d2"), Disk("d3")] for name in suites})
        content = shipment()
        done = lab.each(lambda guest: run_suites(guest, content, suites[guest.name]), suites)
        check(done.values())  # the lab saves its evidence on a failure
