"""md is told that the legs of a new parity array read as zeros, so they must."""

import pytest

from tests.sim.fixtures.pools import OLD, used
from tests.sim.fixtures.snapshots import HEAD
from tests.sim.shapes import simulate
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.parity_md import FakeParityMd


def stale_mib(cluster, legs):
    state = cluster.state()
    media = {each.serial: each for host in cluster.world.hosts.values() for each in host.media}
    return sum(
        media[state.disks[extent.disk].serial].data.get(at // MIB, 0) >= OLD
        for extent in (state.extents[leg.extent] for leg in legs)
        for at in range(extent.offset_bytes, extent.offset_bytes + extent.length_bytes, MIB)
    )


@pytest.mark.parametrize(
    ("layout", "change"),
    [
        (Layout.RAID1, requests.SetLayout(volume="v", layout=Layout.RAID5)),
        (Layout.RAID5, requests.CloneVolume(volume="v", name="c")),
    ],
    ids=["conversion", "clone"],
)
def test_legs_are_zeroed_before_a_copy_to_parity(monkeypatch, layout, change):
    stale, create = [], FakeParityMd.create_parity

    async def body(cluster):
        async def checked(self, *arguments, zeroed=True):
            segments = (s for each in cluster.state().volumes.values() for s in each.segments)
            stale.extend(stale_mib(cluster, s.change.legs) for s in segments if s.change and zeroed)
            return await create(self, *arguments, zeroed=zeroed)

        monkeypatch.setattr(FakeParityMd, "create_parity", checked)
        await cluster.do(requests.CreateVolume(name="v", size_bytes=33 * MIB, layout=layout))
        await cluster.attach(head=HEAD)
        await cluster.do(change, 900)
        assert set(stale) == {0}

    simulate(body, used)
