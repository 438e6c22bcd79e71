"""raid6 across the five disks of a single host."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.apart.parity_volume import LIMIT_S, NAME, ParityVolume, print_diagnosis
from tests.lab.fixtures import PASSED
from tools.cluster.cluster import Cluster, enrol, eventually
from tools.cluster.hosts import MANAGER, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab
from vastskyd.model.cluster.records import Layout, LegState

pytestmark = [pytest.mark.lab, pytest.mark.qemu]

DISKS = [f"nvme{number}" for number in range(5)]


@pytest.fixture
def cluster(
    lab_template: None, debs: tuple[Path, ...], request: pytest.FixtureRequest
) -> Iterator[Cluster]:
    with Lab() as lab:
        hosts = Hosts(lab, heads=(MANAGER,), stores=())
        lab.up({MANAGER: [Disk(name) for name in DISKS]}, debs, hosts.prepare)
        made = Cluster(lab, hosts)
        # --single keeps legs apart by disk.
        made.ctl(f"cluster init --single {hosts.addresses(MANAGER)}", 90)
        enrol(lab[MANAGER], *DISKS)
        yield made
        if not request.node.stash.get(PASSED, False):
            print_diagnosis(made)


def is_recorded(volume: ParityVolume) -> bool:
    """After a power cut, a head trusts its own copies of a journal only if it has the whole set."""
    view = volume.view()
    legs = (leg for segment in (*view.segments, *view.journals) for leg in segment.legs)
    return all(leg.reachable for leg in legs if leg.state is LegState.IN_SYNC)


def test_two_disks_and_then_the_power_are_lost(cluster: Cluster) -> None:
    volume = ParityVolume(cluster, legs=5, layout=Layout.RAID6)
    host = volume.head
    journal = {disk for _, disk in cluster.disks_of(*volume.view().journals)}
    pulled = sorted(DISKS, key=lambda disk: disk in journal)[:2]
    for count, disk in enumerate(pulled, start=1):
        host.unplug_disk(disk)
        eventually(f"md has lost {count} legs", lambda n=count: volume.array().degraded == n, 60)
        volume.wait_for("degraded")
        eventually("the manager has recorded the loss", lambda: is_recorded(volume), 60)
        volume.writer.goes_on(20)
    volume.cut_power()
    cluster.power_on(MANAGER)
    cluster.attached(NAME, LIMIT_S)
    assert volume.array().degraded == 2
    volume.writer.verify()
    volume.write()
    for disk in pulled:
        host.plug_disk(disk)
    volume.finish()
