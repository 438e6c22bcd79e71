"""A guest's disks keep working while its network is busy."""

import pytest

from tests.lab.fixtures import LabFactory
from tools.lab.disks import Disk
from tools.lab.network import NETWORKS

pytestmark = pytest.mark.lab
DISKS = [Disk(f"d{number}") for number in range(4)]
LIMIT_S = 120


def test_no_disk_interrupt_is_lost(lab_factory: LabFactory) -> None:
    lab = lab_factory({"store1": DISKS, "store2": []})
    reader = lab["store1"]
    for network in NETWORKS:
        lab["store2"].run(f"systemd-run ping -qf -w 20 -l 8 -s 60000 {reader.address(network)}")
    devices = " ".join(reader.disk_link(disk.name) for disk in DISKS)
    read = "dd if={} of=/dev/null bs=512 count=5000 iflag=direct"
    done = reader.run(f"printf '%s\\n' {devices} | xargs -P0 -I{{}} {read}", LIMIT_S)
    assert done.stderr.count("5000+0 records in") == len(DISKS)
