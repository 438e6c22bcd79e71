"""Long writes are divided by their causes, also from what a soak has recorded."""

import asyncio
import doctest
from collections.abc import Sequence

import msgspec
import pytest

from tests.sim.cluster import SimCluster
from tests.sim.shapes import simulate
from tools.cluster import pauses
from tools.cluster.hosts import MANAGER
from tools.cluster.pauses import Missing, Outage, divide
from tools.soak.outages import Period, Timeline
from vastskyd.model.api.views import VolumeView
from vastskyd.model.cluster.records import Role

HEAD = "head2"
MANAGERS = (MANAGER, "m2", "m3")
SHAPE = {
    MANAGER: ((Role.MANAGER,), 0),
    HEAD: ((Role.HEAD,), 0),
    **dict.fromkeys("abc", ((Role.STORAGE,), 1)),
}


def test_example() -> None:
    assert doctest.testmod(pauses) == (0, 1)


def test_outages_outside_the_write_do_not_count() -> None:
    outages = [Outage(Missing.HEAD, 0, 10), Outage(Missing.QUORUM, 50, 60)]
    assert divide(10, 50, outages).own_s == 40


@pytest.fixture(scope="module")
def views() -> dict[str, VolumeView]:
    """A volume with three copies on a, b and c, before and after the loss of c."""
    found = {}

    async def body(cluster: SimCluster) -> None:
        await cluster.create(copies=3)
        await cluster.attach(head=HEAD)
        found["whole"] = await cluster.volume("v")
        cluster.world.power_cut("c")
        await asyncio.sleep(10)
        found["degraded"] = await cluster.volume("v")

    simulate(body, lambda: SimCluster(1, SHAPE))
    return found


def without_s(view: VolumeView, periods: Sequence[Period]) -> dict[Missing, float]:
    """Divides a write from 0 to 100 s."""
    timeline = Timeline(MANAGERS, list(periods))
    timeline.add_views(0, 0, [view])
    return dict(divide(0, 100, timeline.outages("v", 0, 100)).without_s)


def down(host: str, began_s: float = 10, ended_s: float = 50, *, half: bool = False) -> Period:
    return Period(host, half, began_s, ended_s, ended_s)


@pytest.mark.parametrize(
    ("view", "periods", "expected"),
    [
        ("whole", [down("a"), down("b")], {}),
        ("whole", [down("a"), *map(down, MANAGERS)], {}),
        ("whole", [down(HEAD)], {Missing.HEAD: 40}),
        ("degraded", [down("a"), down("b", 30, 90)], {Missing.QUORUM: 20}),
        ("degraded", [down("a", 20, 30), down(MANAGER)], {}),
        ("degraded", [down("a", 20, 30), down(MANAGER), down("m2")], {Missing.MANAGER: 30}),
        ("degraded", [down("a", 20, 30), down(MANAGER), down("m2", 40)], {}),
        ("degraded", [down("a"), down("b", half=True)], {}),
        ("degraded", [down(h, half=True) for h in ("a", "b", HEAD)], {Missing.QUORUM: 40}),
    ],
)
def test_outages_of_a_soak(
    views: dict[str, VolumeView], view: str, periods: list[Period], expected: dict[Missing, float]
) -> None:
    assert without_s(views[view], periods) == expected


def test_fault_lasts_until_its_host_serves_again(views: dict[str, VolumeView]) -> None:
    period = Period("c", False, began_s=0, healed_s=10)
    timeline = Timeline(MANAGERS, [period])
    for asked_s, view in ((9, "whole"), (20, "degraded"), (30, "whole"), (40, "whole")):
        timeline.add_views(asked_s, asked_s + 2, [views[view]])
    assert period.ended_s == 32


@pytest.mark.parametrize(("reboots", "ended_s"), [(True, 40), (False, 30)])
def test_only_a_rebooted_head_is_missing_until_it_has_the_volume(views, reboots, ended_s) -> None:
    period = Period(HEAD, False, began_s=0, healed_s=10, reboots=reboots)
    timeline = Timeline(MANAGERS, [period])
    for at_s, health in ((20, "unknown"), (30, "unavailable"), (40, "stalled"), (50, "redundant")):
        timeline.add_views(at_s, at_s, [msgspec.structs.replace(views["whole"], health=health)])
    assert period.ended_s == ended_s
