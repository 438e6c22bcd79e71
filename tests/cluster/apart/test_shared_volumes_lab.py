"""Two hosts write to one shared volume, over TLS, while its head changes."""

from collections.abc import Iterator
from functools import partial

import pytest

from tools.cluster.cluster import Cluster, Writer, eventually
from tools.cluster.hosts import MANAGER, MIB
from tools.cluster.writer import BLOCK_BYTES

pytestmark = pytest.mark.lab

HEAD, OTHER = "head2", MANAGER
DEVICE = "/dev/vastsky/both"


@pytest.fixture(autouse=True)
def mended(cluster: Cluster) -> Iterator[None]:
    yield
    cluster.mend()
    cluster.clean()


def create(cluster: Cluster, *users: str) -> None:
    """With a pool, whose metadata a dead head takes along unless each write was flushed."""
    cluster.ctl("volume create both 32M --shared --thin", 90)
    for name in users:
        cluster.ctl(f"volume attach both {name} --also", 120)


def start_writers(cluster: Cluster, *users: str) -> list[Writer]:
    """Their blocks are neighbours, and so share the pool's chunks."""
    return [
        Writer(cluster[name], DEVICE, name, slots=32, shift_bytes=number * BLOCK_BYTES).begin()
        for number, name in enumerate(users)
    ]


def proceed(*writers: Writer, limit_s: float = 60) -> None:
    for writer in writers:
        writer.goes_on(5, limit_s)


def users(cluster: Cluster) -> dict[str, str]:
    return {user.node: user.state for user in cluster.volume("both").users}


def test_two_hosts_write_while_the_head_moves_and_is_killed(cluster: Cluster) -> None:
    create(cluster, HEAD, OTHER)
    on_head, on_other = writers = start_writers(cluster, HEAD, OTHER)
    proceed(*writers)
    for name in (OTHER, HEAD):
        cluster.ctl(f"volume move both {name}", 180)
        assert cluster.volume("both").head == name
        proceed(*writers)
    cluster.kill_daemon(OTHER)
    proceed(*writers)
    cluster.online()

    cluster[HEAD].kill()
    on_head.lost_power()
    proceed(on_other, limit_s=180)
    assert cluster.volume("both").head == OTHER
    assert users(cluster) == {OTHER: "attached"}
    on_other.end()

    cluster.power_on(HEAD)
    cluster.online()
    cluster.ctl(f"volume attach both {HEAD} --also", 120)
    for writer in writers:
        for name in (HEAD, OTHER):
            writer.verify(cluster[name])
    cluster.healthy("both", limit_s=180)


def test_remote_write_survives_the_head_without_a_flush(cluster: Cluster) -> None:
    create(cluster, HEAD, OTHER)
    cluster[OTHER].run("head -c 4M /dev/urandom > /run/both")
    cluster[OTHER].run(f"dd if=/run/both of={DEVICE} bs=1M oflag=direct", 120)
    cluster[HEAD].kill()
    cluster[OTHER].run(f"dd if={DEVICE} bs=1M count=4 iflag=direct | cmp - /run/both", 360)


def test_read_ahead_on_the_head_waits_for_a_suspended_leg(cluster: Cluster) -> None:
    """A suspended leg fails read-ahead, which fails the path of the head's own link."""
    head = cluster[HEAD]

    def succeeds(command: str) -> bool:
        return head.run(command, check=False).exit == 0

    cluster.ctl("volume create both 32M --shared --copies 1", 90)
    cluster.ctl(f"volume attach both {HEAD}", 120)
    (store,) = cluster.stores_of("both")
    (writer,) = start_writers(cluster, HEAD)
    for offset_mib in (8, 16):
        proceed(writer)
        cluster[store].pause()
        is_suspended = partial(succeeds, "dmsetup info -c | grep 'leg.* L-s'")
        eventually("the leg is suspended", is_suspended, 90)
        reader = head.begin(f"dd if={DEVICE} of=/dev/null bs=1M skip={offset_mib} count=4", 600)
        has_failed = partial(succeeds, "dmsetup status --target multipath | grep 'link.* F '")
        eventually("the link's path has failed", has_failed, 60)
        cluster[store].resume()
        reader.result(300)
    proceed(writer)
    writer.end()
    writer.verify()


def test_mounted_volume_is_grown_snapshotted_and_maintained(cluster: Cluster) -> None:
    create(cluster, HEAD)
    head = cluster[HEAD]
    head.run(f"mkfs.ext4 -qF {DEVICE} && mkdir -p /mnt/both && mount {DEVICE} /mnt/both", 120)
    writer = Writer(head, "/mnt/both/blocks", "mounted-both", 4 * MIB, slots=32).begin()
    proceed(writer)
    head.run("echo unsynced > /mnt/both/file")
    cluster.ctl("snapshot create both@frozen", 120)

    cluster.ctl(f"volume set both --standby {OTHER}")
    cluster.ctl(f"node maintain {HEAD}", 180)
    cluster.ctl(f"node resume {HEAD}", 90)
    assert cluster.volume("both").head == OTHER
    cluster.ctl("volume grow both 48M", 180)
    assert int(head.run(f"blockdev --getsize64 {DEVICE}").stdout) == 48 * MIB
    proceed(writer)
    cluster.ctl("volume attach both@frozen", 90)
    read = (
        f"mkdir -p /mnt/f && mount -o ro {DEVICE}@frozen /mnt/f && cat /mnt/f/file; umount /mnt/f"
    )
    assert cluster[OTHER].run(read, 60).stdout == "unsynced\n"
    cluster.ctl("volume detach both@frozen", 90)
    writer.end()
    writer.verify()


def test_revoked_user_writes_nothing_more(cluster: Cluster) -> None:
    """HEAD is only a user here. It hangs, loses the volume, and continues."""
    create(cluster, OTHER, HEAD)
    (old,) = start_writers(cluster, HEAD)
    proceed(old)
    cluster[HEAD].pause()
    eventually("it is unreachable", lambda: users(cluster)[HEAD] == "unreachable", 90)
    cluster.ctl(f"volume attach both {OTHER}", 180)
    cluster[OTHER].run(f"dd if=/dev/zero of={DEVICE} bs=1M count=32 oflag=direct", 240)
    cluster[HEAD].resume()
    eventually("its writer is killed", lambda: old.has_ended, 120)
    eventually("its devices are gone", lambda: not cluster.hosts.leftovers(HEAD), 120)
    cluster[OTHER].run(f"dd if={DEVICE} bs=1M iflag=direct | cmp -n {32 * MIB} - /dev/zero", 120)
