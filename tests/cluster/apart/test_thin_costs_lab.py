"""What thin volumes, snapshots and clones write, by the sector counts of the disks, at two sizes a
factor of ten apart. Each of the two storage hosts has one copy."""

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.cluster.volume_fixtures import stands_alone
from tools.bench.jobs import counts
from tools.cluster.cluster import Cluster, eventually, make_cluster
from tools.cluster.deviations import Deviations
from tools.lab.lab import Lab
from vastskyd.model.units import KIB, MIB

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

DEVIATIONS = Deviations(no_tls="the volumes are large, and emulated AES carries 7 MB/s")
HEAD = "head1"
STORES = ("store1", "store2")
DEVICE = "/dev/vastsky/data"
USABLE_MAX_BYTES = 64 * MIB
# Thin metadata, the headers and guards of four segments, and the disks' own metadata.
CLONE_FIXED_BYTES = 36 * MIB
QUIET_POLLS = 5


@pytest.fixture(scope="module")
def cluster(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with Lab() as lab:
        yield make_cluster(
            lab,
            debs,
            heads=(HEAD,),
            stores=STORES,
            disk_mib=1536,
            generous_timeouts=True,
            deviations=DEVIATIONS,
        )


def settled_bytes(cluster: Cluster) -> list[int]:
    """Returns what the disks of each storage host have written, once that stops changing."""
    seen: list[list[int]] = []

    def is_quiet() -> bool:
        seen.append([counts([cluster[name]]).kib * KIB for name in STORES])
        return seen[-QUIET_POLLS:] == [seen[-1]] * QUIET_POLLS

    eventually("the disks are idle", is_quiet, 600)
    return seen[-1]


def cost_bytes(cluster: Cluster, what: str, act: Callable[[], object]) -> int:
    """Returns the most that a storage host's disks write for the action."""
    before = settled_bytes(cluster)
    act()
    most_bytes = max(now - then for now, then in zip(settled_bytes(cluster), before, strict=True))
    print(f"{what}: {most_bytes // KIB} KiB per copy")
    return most_bytes


def write_apart(cluster: Cluster, count: int, size_kib: int, stride_mib: int) -> None:
    step = stride_mib * KIB // size_kib
    write = f"dd if=/dev/urandom of={DEVICE} bs={size_kib}k count=1 iflag=fullblock oflag=direct"
    loop = (
        f"for n in $(seq 0 {count - 1}); do {write} seek=$((n * {step})) status=none || exit; done"
    )
    cluster[HEAD].run(f"{loop}; sync {DEVICE}", 300)


@pytest.mark.parametrize("size", ["1T", "10T"])
def test_thin_volume_is_usable_after_few_writes(cluster: Cluster, size: str) -> None:
    def create() -> None:
        cluster.ctl(f"volume create data {size} --thin --attach", 300)
        write_apart(cluster, 1, 4, 1)

    assert 0 < cost_bytes(cluster, f"thin volume of {size}", create) <= USABLE_MAX_BYTES


@pytest.mark.parametrize("size_mib", [128, 1280])
def test_first_snapshot_and_the_writes_after_it(cluster: Cluster, size_mib: int) -> None:
    cluster.ctl(f"volume create data {size_mib}M --attach", 600)
    snapshot = partial(cluster.ctl, "snapshot create data@first", 300)
    assert cost_bytes(cluster, f"first snapshot of {size_mib} MiB", snapshot) <= USABLE_MAX_BYTES
    writes = partial(write_apart, cluster, 100, 4, 1)
    assert 64 * KIB <= cost_bytes(cluster, "100 first writes", writes) / 100 <= 160 * KIB


@pytest.mark.parametrize("scale", [1, 10])
def test_thin_clone_copies_only_the_mapped_data(cluster: Cluster, scale: int) -> None:
    mapped_bytes, checksum = 4 * scale * MIB, "dd bs=1M skip=180 count=2 status=none if={} | cksum"
    cluster.ctl(f"volume create data {256 * scale}M --thin --attach", 300)
    write_apart(cluster, 4 * scale, KIB, 60)

    def clone() -> None:
        cluster.ctl("volume clone data copy --attach", 300)
        eventually("it is copied", lambda: stands_alone(cluster, "copy"), 300)

    written_bytes = cost_bytes(cluster, f"clone of {mapped_bytes // MIB} MiB", clone)
    assert mapped_bytes <= written_bytes <= 1.2 * mapped_bytes + CLONE_FIXED_BYTES
    sums = {
        cluster[HEAD].run(checksum.format(f"/dev/vastsky/{n}")).stdout for n in ("data", "copy")
    }
    assert len(sums) == 1


def test_scrub_ignores_old_contents_and_finds_damaged_data(cluster: Cluster) -> None:
    cluster.ctl("volume create data 256M --thin --attach", 300)
    write_apart(cluster, 1, KIB, 1)
    extent = "$(ls /dev/mapper/vastsky-extent-*)"
    damage = f"dd if=/dev/urandom of={extent} oflag=direct,seek_bytes conv=notrunc status=none"
    # The extent has 5 MiB of header and guard, 17 MiB of thin metadata, and the reserved block.
    data_at = 22 * MIB + 64 * KIB
    cluster[STORES[0]].run(f"{damage} bs=4k count=512 seek={data_at + MIB}", 60)
    cluster.ctl("volume scrub data", 300)
    assert cluster.volume("data").scrubbed.undecided_bytes == 0
    write_apart(cluster, 2, 4, 8)
    unwritten = f"cmp -n {MIB - 4 * KIB} -i {8 * MIB + 4 * KIB}:0 {DEVICE} /dev/zero"
    cluster[HEAD].run(unwritten, 60)
    cluster[STORES[0]].run(f"{damage} bs=4k count=1 seek={data_at + 8 * KIB}", 60)
    cluster[HEAD].run("vastskyctl volume scrub data", 300, check=False)
    assert cluster.volume("data").scrubbed.undecided_bytes == 4 * KIB
