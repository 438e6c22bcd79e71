"""A head loses hundreds of connections at once, and its passes and the exports take time.

With fewer than 360 volumes, each costs correspondingly more.
"""

import asyncio

import pytest

from tests.sim.fixtures.pass_costs import charge_passes
from tests.sim.fixtures.pauses import STORES, Writers, measure
from tests.tiers import long_except
from vastskyd.model.units import GIB
from vastskyd.ports import device_changes
from vastskyd.simulator.kernel.devicemapper.dm import DmBlock

VOLUMES = 360


async def start(writers: Writers, patch: pytest.MonkeyPatch, like: int = VOLUMES) -> None:
    factor = like / len(writers.names)
    patch.setattr(device_changes, "CHECK_PER_DEVICE_S", device_changes.CHECK_PER_DEVICE_S * factor)
    await asyncio.sleep(10)
    await writers.start(0.1 if factor > 1 else 0.5)
    charge_passes(patch, writers.head, factor)


@pytest.mark.default_cases("three-6-400", "two-6-360")
@pytest.mark.parametrize(("volumes", "like"), [(6, 280), (6, 360), (6, 400), (VOLUMES, VOLUMES)])
@pytest.mark.parametrize("kind", ["three", "two"])
def test_power_cut(kind: str, volumes: int, like: int, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(writers: Writers) -> None:
        await start(writers, monkeypatch, like)
        writers.cluster.world.power_cut("s3")
        await asyncio.sleep(5.5)
        assert 3.5 < writers.longest_s() < (4 if kind == "three" else 4.5)

    measure(body, [kind] * volumes, disk_bytes=16 * GIB)


@pytest.mark.parametrize(
    ("volumes", "cost", "pause_s"),
    long_except([(24, 4, 14), (VOLUMES, 1, 8)], (24, 4, 14)),
)
def test_network_cut(
    volumes: int, cost: int, pause_s: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`cost` is that of changing an export, relative to the measured one."""

    async def body(writers: Writers) -> None:
        world = writers.cluster.world
        await start(writers, monkeypatch)
        for host in STORES:
            world.hosts[host].kernel.export_cost_factor = cost * VOLUMES / volumes
            world.network.cut_data(writers.head, host, 0)
        await asyncio.sleep(pause_s + 1)
        assert not await writers.lost_legs()
        assert 2 < writers.longest_s() < pause_s

    measure(body, ["three"] * volumes, disk_bytes=16 * GIB)


def test_one_pass_disconnects_and_suspends_a_leg(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(writers: Writers) -> None:
        blocks = writers.cluster.world.hosts[writers.head].kernel.blocks.values()
        await start(writers, monkeypatch)
        writers.cluster.world.power_cut("s3")
        await asyncio.sleep(2.7)
        assert any(isinstance(each, DmBlock) and each.shown().suspended for each in blocks)

    measure(body, ["three"], compared=False)
