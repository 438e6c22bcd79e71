"""A clone was being copied when the two sides of a recovery lost contact."""

import pytest

from tests.sim.fixtures.majorities import (
    HOSTS,
    become_whole,
    copied,
    power_cut,
    recover_on,
    rejoined,
    write,
    written,
)
from tests.sim.fixtures.managers import new_cluster
from tests.sim.shapes import all_roles, simulated
from vastskyd.manager.rules.legs import layout_changes
from vastskyd.model.api import requests
from vastskyd.model.units import GIB, MIB

GRAINS = (0, 20)  # one in each segment


def three_hosts():
    return new_cluster(all_roles(3, disks=1), 1, disk_bytes=GIB)


@pytest.fixture
def held(monkeypatch):
    """The segments whose copy does not finish, for the old and the recovered side."""
    segments, take_over = {"old": {0, 1}, "new": {0, 1}}, layout_changes._take_over

    def unless_held(context, volume, segment, change):
        side = "new" if context.records.the_cluster().history.number else "old"
        if segment.index not in segments[side]:
            take_over(context, volume, segment, change)

    monkeypatch.setattr(layout_changes, "_take_over", unless_held)
    return segments


async def start_clone(cluster, head):
    await written(cluster, head, standby=("n2",), size_bytes=24 * MIB, without="n1")
    await cluster.do(requests.MaintainNode(node="n1"))
    await cluster.ask(requests.CloneVolume(volume="v", name="c"))
    await cluster.attach("c", head)
    await cluster.ask(requests.ResumeNode(node="n1"))
    await copied(cluster, *HOSTS)


async def fill(cluster, head, value):
    await cluster.attach("c", head)
    for grain in GRAINS:
        await cluster.world.hosts[head].write("c", grain, value)
    await cluster.world.hosts[head].flush("c")


async def finish(cluster, held, side, count):
    held[side] -= set(range(count))

    def is_copied():
        return all(s.change is s.layout is None for s in cluster.state_of("c").segments[:count])

    await cluster.until("the segments are copied", 200, is_copied)


async def contents(cluster):
    found = []
    for name in sorted(v.name for v in cluster.state().volumes.values() if v.name[0] == "c"):
        head = cluster.attached_on(name) or "n1"
        await cluster.attach(name, head)
        found.append({await cluster.world.hosts[head].read(name, grain) for grain in GRAINS})
    return found


@pytest.mark.default_cases("0-together")
@pytest.mark.parametrize("first", ["together", "n1", "n2"])
@pytest.mark.parametrize("count", [0, 1, 2])
@simulated(three_hosts)
async def test_both_sides_keep_their_writes(cluster, held, count, first):
    await start_clone(cluster, "n3")
    cluster.world.partition("n3")
    await cluster.until("v fails over", 120, lambda: cluster.attached_on("v") == "n2")
    await cluster.ask(requests.FailNode(node="n3"))
    await fill(cluster, "n2", 3)
    await finish(cluster, held, "old", count)
    await recover_on(cluster, "n3")
    await cluster.attach(head="n3", force=True)
    await fill(cluster, "n3", 2)
    if first != "together":
        power_cut(cluster, "n1", "n2")
    cluster.world.heal()
    for host in {"n1": ("n1", "n2"), "n2": ("n2", "n1")}.get(first, ()):
        cluster.power_on(host)
        await rejoined(cluster, host)
    held["new"].clear()
    await become_whole(cluster, "split-brain")
    assert await contents(cluster) == [{2}, {3}]


@pytest.mark.default_cases("1-together")
@pytest.mark.parametrize("first", ["together", "n1", "n2"])
@pytest.mark.parametrize("count", [0, 1, 2])
@simulated(three_hosts)
async def test_clone_of_a_waiting_source_gets_the_other_sides_writes(cluster, held, count, first):
    await start_clone(cluster, "n2")
    power_cut(cluster, "n3")
    await fill(cluster, "n2", 2)
    await finish(cluster, held, "old", count)
    await fill(cluster, "n2", 3)
    power_cut(cluster, "n1", "n2")
    cluster.power_on("n3")
    await recover_on(cluster, "n3")
    held["new"].clear()
    if first != "together":
        cluster.power_on(first)
        await rejoined(cluster, first)
    cluster.power_on(*(each for each in ("n1", "n2") if each != first))
    await become_whole(cluster)
    assert await contents(cluster) == [{3}]


@simulated(three_hosts)
async def test_returning_clone_that_never_got_its_snapshot_is_explained(cluster):
    await written(cluster, "n3", thin=True, without="n1")
    cluster.world.partition("n3")
    await cluster.ask(requests.CloneVolume(volume="v", name="c"))
    await recover_on(cluster, "n3")
    await cluster.attach(head="n3", force=True)
    await write(cluster, "n3", 2)
    cluster.world.heal()
    await rejoined(cluster, "n2")
    assert "give it up: `vastskyctl volume delete c`" in (await cluster.volume("c")).message
    await cluster.delete("c")
    await become_whole(cluster)
