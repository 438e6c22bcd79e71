"""Encrypted volumes that are shared between hosts, or are the disks of guests."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from tests.sim import runs
from tests.sim.cluster import SimCluster
from tests.sim.encryption import plaintext
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.shapes import simulate
from tests.sim.sharing import GRAINS, HEADS, TWO_HOSTS, Rig, attach, device_of, move
from vastskyd.model.api import requests
from vastskyd.model.device_names import GUEST_SUFFIX
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.units import KIB, MIB
from vastskyd.simulator.cluster import Shape
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.devicemapper.tables import CipherTable


def run(body: Callable[[Rig], Awaitable[None]], shape: Shape = HEADS) -> None:
    def build() -> SimCluster:
        cluster = SimCluster(1, shape, disk_bytes=512 * MIB)
        cluster.encrypted = True
        return cluster

    simulate(lambda cluster: body(Rig(cluster)), build)


simulated = runs.decorator(run)


@pytest.mark.default_cases("apart-thick")
@pytest.mark.parametrize("thin", [False, True], ids=["thick", "thin"])
@pytest.mark.parametrize("shape", [HEADS, TWO_HOSTS], ids=["apart", "two-hosts"])
def test_each_user_decrypts_while_the_head_changes(shape: Shape, thin: bool) -> None:
    async def body(rig: Rig) -> None:
        cluster = rig.cluster
        await rig.start("h1", "h2", thin=thin)
        await cluster.do(requests.CreateSnapshot(volume="v", name="before"))
        await cluster.do(move("h2"))
        await cluster.do(requests.GrowVolume(volume="v", size_bytes=2 * GRAINS * MIB))
        await rig.all_proceed()
        for host in ("h1", "h2"):
            device = device_of(cluster, host)
            assert isinstance(device.table, CipherTable)
            assert (device.size_bytes, device.table.discards) == (2 * GRAINS * MIB, True)
        assert not plaintext(cluster)
        await rig.finish()

    run(body, shape)


@simulated()
async def test_user_continues_after_the_head_has_died(rig: Rig) -> None:
    await rig.start("h1", "h2")
    rig.world.power_cut("h1")
    await rig.head_is("h2")
    await rig.all_proceed(but=("h1",))
    await rig.programs.pop("h2").stop()
    await rig.cluster.checker.read_all("h2", "v")
    assert not plaintext(rig.cluster)


@simulated()
async def test_only_the_first_user_writes_a_header(rig: Rig) -> None:
    cluster = rig.cluster
    await cluster.do(requests.CreateVolume(name="v", size_bytes=GRAINS * MIB, shared=True))
    rig.world.plan = ScriptedFaults({("h1", "crypt.format", 1): Fault(FaultKind.DELAY, delay_s=5)})
    job = await cluster.start_job(attach("h1"))
    await asyncio.sleep(3)
    with pytest.raises(BusyError, match="first attach has not completed"):
        await cluster.ask(attach("h2", also=True))
    await cluster.job(job)
    assert not cluster.state_of("v").unformatted


@simulated()
async def test_user_needs_the_key(rig: Rig) -> None:
    await rig.start("h1")
    rig.world.hosts["h2"].key_ids.clear()
    rig.world.kill_daemon("h2")
    await asyncio.sleep(10)
    with pytest.raises(ConflictError, match="which h2 lacks"):
        await rig.cluster.ask(attach("h2", also=True))


@pytest.mark.default_cases("plain")
@pytest.mark.parametrize("shared", [False, True], ids=["plain", "shared"])
@simulated()
async def test_guest_disk_has_its_exact_size_after_the_header(rig: Rig, shared: bool) -> None:
    cluster = rig.cluster

    async def check(name: str, size_bytes: int) -> None:
        device = device_of(cluster, "h1", name)
        assert device.size_bytes == (await cluster.volume(name)).size_bytes == size_bytes
        assert device.uuid.endswith(GUEST_SUFFIX)

    await cluster.do(
        requests.CreateVolume(name="v", size_bytes=528 * KIB, for_guest=True, shared=shared)
    )
    await cluster.do(attach("h1"))
    await check("v", 528 * KIB)
    for size_bytes in (528 * KIB, 600 * KIB, 3 * MIB + KIB):
        await cluster.do(requests.GrowVolume(volume="v", size_bytes=size_bytes))
        await check("v", size_bytes)
    assert await cluster.checker.write("h1", "v", 2)
    await cluster.do(requests.CloneVolume(volume="v", name="w", size_bytes=5 * MIB + KIB))
    await cluster.do(attach("h1", "w"))
    await check("w", 5 * MIB + KIB)
    hosts = rig.world.hosts["h1"]
    assert await hosts.read("w", 2) == await hosts.read("v", 2)
