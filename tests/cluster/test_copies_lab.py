"""Volumes that get other copies and layouts while a program writes, and while nobody has them."""

import pytest

from tools.cluster.cluster import Cluster, Writer, eventually
from tools.cluster.copies import compare_copies

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

HEAD = "head2"
MIB = 64
LIMIT_S = 300
# A disk that copies so much takes some seconds for a volume.
SLOW_BYTES_S = 8 << 20


def set_copies(cluster: Cluster, copies: int) -> None:
    cluster.ctl(f"volume set many --copies {copies}", LIMIT_S)
    assert len(cluster.leg_disks("many")) == copies
    assert len(cluster.stores_of("many")) == copies


def test_a_volume_gets_more_and_fewer_copies(cluster: Cluster) -> None:
    with cluster.new_volume("many", MIB, HEAD) as device:
        writer = Writer(cluster[HEAD], device, "many").begin()
        writer.goes_on()
        for copies in (3, 2, 1, 2):
            set_copies(cluster, copies)
            writer.goes_on()
        print(writer.end())
        writer.verify()
        compare_copies(cluster.hosts, HEAD, cluster.hosts.stores, 2)
        cluster.ctl("volume detach many")
        set_copies(cluster, 1)
        set_copies(cluster, 3)
        eventually("its head is free", lambda: not cluster.volume("many").message, 60)
        cluster.ctl(f"volume attach many {HEAD}")
        writer.verify()
        compare_copies(cluster.hosts, HEAD, cluster.hosts.stores, 3)


def test_a_volume_gets_other_layouts(cluster: Cluster) -> None:
    """In use from one copy without an array to two with md, to device-mapper's, and back."""
    with cluster.new_volume("shaped", MIB, HEAD, copies=1) as device:
        writer = Writer(cluster[HEAD], device, "shaped").begin()
        writer.goes_on()
        for layout, copies in (("raid1", 2), ("mirror", 2), ("raid1", 2), ("linear", 1)):
            cluster.ctl(f"volume set shaped --layout {layout} --copies {copies}", LIMIT_S)
            view = cluster.volume("shaped")
            assert (view.layout, len(view.segments[0].legs)) == (layout, copies)
            writer.goes_on()
            print(layout, writer.end())
            writer.verify()
            if layout == "raid1":
                compare_copies(cluster.hosts, HEAD, cluster.hosts.stores, copies)
            writer.begin().goes_on()
        writer.end()
        cluster.ctl("volume detach shaped")
        cluster.ctl("volume set shaped --layout mirror --copies 2", LIMIT_S)
        cluster.ctl(f"volume attach shaped {HEAD}", LIMIT_S)
        writer.verify()


def test_evacuation_moves_a_single_copy_online(cluster: Cluster) -> None:
    with cluster.new_volume("lone", 32, HEAD, copies=1) as device:
        head, (emptied,) = cluster[HEAD], cluster.stores_of("lone")
        # Between two of the writer's blocks, which are 128 KiB apart.
        head.run(f"dd if=/dev/urandom of={device} bs=64K seek=449 count=1 oflag=direct", 60)
        checksum = f"dd if={device} bs=64K skip=449 count=1 iflag=direct status=none | sha256sum"
        wanted = head.run(checksum, 60).stdout
        writer = Writer(head, device, "lone").begin()
        writer.goes_on()
        try:
            said = cluster.ctl(f"node maintain {emptied} --empty", LIMIT_S).stdout
            assert f"{emptied} can be switched off" in said
            assert emptied not in cluster.stores_of("lone")
            cluster[emptied].kill()
            writer.goes_on()
            writer.end()
            writer.verify()
            assert head.run(checksum, 60).stdout == wanted
            cluster.power_on(emptied)
            cluster.online()
        finally:
            cluster.ctl(f"node resume {emptied}")


@pytest.mark.qemu
def test_a_storage_host_dies_while_a_layout_changes(cluster: Cluster) -> None:
    with cluster.new_volume("torn", MIB, HEAD) as device:
        writer = Writer(cluster[HEAD], device, "torn").begin()
        writer.goes_on()
        hold_back(cluster, SLOW_BYTES_S)
        cluster.ctl("volume set torn --layout mirror --no-wait")
        victim = eventually("a new leg is filled", lambda: filled_on(cluster, "torn"), 60)
        cluster[victim].kill()
        writer.goes_on()
        cluster.power_on(victim)
        hold_back(cluster, 0)
        eventually("it has its layout", lambda: not cluster.volume("torn").message, 120)
        cluster.ctl("volume set torn --layout raid1", LIMIT_S)
        print(writer.end())
        writer.verify()
        compare_copies(cluster.hosts, HEAD, cluster.hosts.stores, 2)


def hold_back(cluster: Cluster, bytes_per_s: int) -> None:
    """Makes all disks slow; with 0 as fast as they are."""
    for name in cluster.hosts.stores:
        for disk in cluster[name].disks:
            cluster[name].slow_disk(disk, bytes_per_s)


def filled_on(cluster: Cluster, volume: str) -> str:
    """The host of a leg that has some of the volume's data, and lacks the rest."""
    legs = [leg for segment in cluster.volume(volume).segments for leg in segment.legs]
    return next((leg.node for leg in legs if leg.total_bytes > leg.done_bytes > 0), "")
