"""What thin volumes, snapshots and clones write to each disk, at sizes a factor of ten apart."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable

import pytest

from tests.sim import shapes
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.releases import create_zeroed_pools
from tests.sim.fixtures.snapshots import copied, make
from tests.tiers import long_except
from vastskyd.manager.state.pools import allocated
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.units import GIB, KIB, MIB, TIB
from vastskyd.simulator.kernel.blocks import Bio, Op
from vastskyd.simulator.kernel.disks import FakeMedia

HEAD, OTHER = "n1", "n2"
USABLE_MAX_BYTES = 64 * MIB
# Thin metadata, and the headers and guards of four segments.
CLONE_FIXED_BYTES = 32 * MIB


class Written:
    """Counts the bytes written to each disk, including zeros. md's superblocks and bitmaps take a
    grain here but only some KiB on a disk, and are left out."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._writes: list[tuple[str, int, int]] = []
        access, clear = FakeMedia.access, FakeMedia.clear

        def counting_access(media: FakeMedia, bio: Bio, **options: bool) -> object:
            if bio.op is Op.WRITE:
                self._writes.append((media.serial, bio.grain * MIB, MIB))
            return access(media, bio, **options)

        def counting_clear(media: FakeMedia, first: int, count: int = 1) -> None:
            before = len(self._writes)
            clear(media, first, count)
            self._writes[before:] = [(media.serial, first * MIB, count * MIB)]

        monkeypatch.setattr(FakeMedia, "access", counting_access)
        monkeypatch.setattr(FakeMedia, "clear", counting_clear)

    def forget(self) -> None:
        self._writes.clear()

    def most_bytes(self, cluster: SimCluster, name: str = "v") -> int:
        """Returns the most that the volume's extents on one disk have received."""
        state, totals = cluster.state(), Counter[str]()
        for extent in state.extents.values():
            if extent.volume == state.volume(name).id:
                serial = state.disks[extent.disk].serial
                totals[serial] += sum(
                    length
                    for disk, offset, length in self._writes
                    if disk == serial and 0 <= offset - extent.offset_bytes < extent.length_bytes
                )
        return max(totals.values())


@pytest.fixture
def written(monkeypatch: pytest.MonkeyPatch) -> Written:
    return Written(monkeypatch)


def simulate(
    body: Callable[[SimCluster], Awaitable[None]], hosts: int = 2, disk_bytes: int = 64 * GIB
) -> None:
    """Each host has one disk, and so one copy."""
    hardware = shapes.INSTANT if disk_bytes > 64 * GIB else shapes.ROTATING
    options = {"disks": 1, "disk_bytes": disk_bytes, "hardware": hardware}
    shapes.simulate(body, lambda: shapes.converged(73, hosts, **options))


async def attach_thin(cluster: SimCluster, size_bytes: int, layout: Layout = Layout.RAID1) -> None:
    request = requests.CreateVolume(name="v", size_bytes=size_bytes, layout=layout, thin=True)
    await cluster.do(request)
    await cluster.attach(head=HEAD)


@pytest.mark.parametrize("size_bytes", [TIB, 10 * TIB], ids=["1T", "10T"])
@pytest.mark.parametrize("kind", ["raid1", "mirror", "raid5", "older"])
def test_thin_volume_is_usable_after_few_writes(
    written: Written, monkeypatch: pytest.MonkeyPatch, kind: str, size_bytes: int
) -> None:
    if kind == "older":
        create_zeroed_pools(monkeypatch)

    async def body(cluster: SimCluster) -> None:
        written.forget()
        await attach_thin(cluster, size_bytes, Layout.RAID1 if kind == "older" else Layout(kind))
        assert await cluster.checker.write(HEAD, "v", size_bytes // MIB - 1)
        await asyncio.sleep(30)
        assert 16 * MIB < written.most_bytes(cluster) <= USABLE_MAX_BYTES

    simulate(body, hosts=3 if kind == "raid5" else 2)


@pytest.mark.default_cases("raid1-10737418240")
@pytest.mark.parametrize(
    ("layout", "size_bytes"),
    [
        *((Layout.RAID1, each) for each in (10 * GIB, 100 * GIB, 10 * TIB)),
        *((Layout.RAID5, each) for each in (GIB, 10 * GIB)),
    ],
)
def test_first_snapshot_writes_little_besides_its_metadata(
    written: Written, layout: Layout, size_bytes: int
) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(requests.CreateVolume(name="v", size_bytes=size_bytes, layout=layout))
        await cluster.attach(head=HEAD)
        written.forget()
        await make(cluster)
        if layout is Layout.RAID1:
            await asyncio.sleep(30)  # a pool with parity now grows in the background
        metadata_bytes = allocated(cluster.state_of("v").segments).metadata_bytes
        assert metadata_bytes <= 18 * MIB + size_bytes // 400
        assert 16 * MIB < written.most_bytes(cluster) <= USABLE_MAX_BYTES + metadata_bytes

    simulate(body, 3 if layout is Layout.RAID5 else 2, max(64 * GIB, 2 * size_bytes))


@pytest.mark.parametrize("size_bytes", [100 * GIB, 1000 * GIB], ids=["100G", "1000G"])
def test_first_write_after_a_snapshot_writes_one_small_block(
    written: Written, size_bytes: int
) -> None:
    """A block and a commit of the thin metadata each take a grain here."""

    async def body(cluster: SimCluster) -> None:
        await attach_thin(cluster, size_bytes)
        assert await cluster.checker.write(HEAD, "v", 7)
        await make(cluster)
        written.forget()
        assert await cluster.checker.write(HEAD, "v", 7)
        await asyncio.sleep(30)
        assert written.most_bytes(cluster) == 2 * MIB
        assert cluster.state_of("v").pool.block_bytes == 64 * KIB

    simulate(body)


@pytest.mark.default_cases("plain-1")
@pytest.mark.parametrize("scale", [1, 10])
@pytest.mark.parametrize("source", ["plain", "rewritten", "detached"])
def test_thin_clone_copies_only_the_mapped_data(written: Written, source: str, scale: int) -> None:
    mapped_bytes = 4 * scale * MIB

    async def body(cluster: SimCluster) -> None:
        await attach_thin(cluster, 256 * scale * MIB)
        for turn in range(3 if source == "rewritten" else 1):
            if turn:
                await make(cluster, f"s{turn}")
            for number in range(4 * scale):
                assert await cluster.checker.write(HEAD, "v", 60 * number)
        await asyncio.sleep(30)
        if source == "detached":
            await cluster.detach()
        written.forget()
        job = await cluster.checker.snapshots.clone("v", "w", OTHER)
        from_source = tuple(each for each in cluster.state_of("w").segments if each.layout)
        assert mapped_bytes <= allocated(from_source).data_bytes <= 1.2 * mapped_bytes
        await copied(cluster, job)
        await asyncio.sleep(30)
        assert (
            mapped_bytes
            <= written.most_bytes(cluster, "w")
            <= 1.2 * mapped_bytes + CLONE_FIXED_BYTES
        )
        await cluster.checker.read_all(OTHER, "w")

    simulate(body)


@pytest.mark.parametrize("layout", long_except([Layout.RAID1, Layout.RAID5], Layout.RAID1))
def test_pool_gets_ahead_of_a_steady_writer(layout: Layout) -> None:
    """It writes 20 MiB/s. A tenth of its pool would last for a few seconds."""

    async def body(cluster: SimCluster) -> None:
        await attach_thin(cluster, 2 * GIB, layout)
        for number in range(300):
            await cluster.world.hosts[HEAD].write("v", number, 1)
            await asyncio.sleep(0.05)
        view = await cluster.volume("v")
        assert 300 * MIB <= view.space_bytes - view.space_used_bytes <= 1500 * MIB
        assert len(view.segments) <= 8

    simulate(body, hosts=3)
