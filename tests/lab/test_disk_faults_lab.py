"""The soak's disk faults work on every kind of guest."""

import pytest

from tests.lab.fixtures import LabFactory
from tools.cluster.cluster import eventually
from tools.lab.disks import Disk
from tools.lab.guest import Guest

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def guest(module_lab_factory: LabFactory) -> Guest:
    return module_lab_factory({"store1": [Disk("d1"), Disk("d2")]})["store1"]


def test_disk_in_use_is_unplugged_and_returns_with_its_data(guest: Guest) -> None:
    link = guest.disk_link("d1")
    guest.run(f"echo kept | dd of={link} conv=fsync")
    for holder in ("first", "second"):
        guest.run(f"dmsetup create {holder} --table '0 8 linear {link} 0'")
        guest.unplug_disk("d1")
        read = guest.run(f"dd if=/dev/mapper/{holder} iflag=direct count=1", check=False)
        assert "Input/output error" in read.stderr
        guest.plug_disk("d1")
        assert guest.run(f"head -n 1 {link}").stdout == "kept\n"


def test_throttled_disk_completes_its_queue_when_released(guest: Guest) -> None:
    link = guest.disk_link("d2")
    read = f"dd if={link} of=/dev/null bs=256k count=11 iflag=direct"
    guest.slow_disk("d2", 1 << 20)
    assert guest.run(read).duration >= 1.5
    guest.slow_disk("d2", 512)
    reader = guest.begin(read, 60)
    in_flight = f"cat /sys/block/$(basename $(realpath {link}))/inflight"
    eventually("a read waits", lambda: guest.run(in_flight).stdout.split()[0] != "0", 30)
    guest.slow_disk("d2", 0)
    reader.result(30)
