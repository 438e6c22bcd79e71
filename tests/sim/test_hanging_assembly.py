"""A leg that hangs while its array starts does not keep the volume from starting."""

import asyncio

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.legs import GRAINS
from tests.sim.fixtures.recovery import HOSTS, PATIENT
from vastskyd.model.units import MIB
from vastskyd.simulator import loop
from vastskyd.simulator.kernel.array import FakeArray


def test_volume_starts_although_its_second_leg_hangs_inside_md() -> None:
    async def main() -> None:
        cluster = SimCluster(3, HOSTS, policy=PATIENT)
        await cluster.enrol_all()
        await cluster.create(size_bytes=GRAINS * MIB)
        await cluster.attach(head="m")
        await cluster.checker.write("m", "v", 0)
        cluster.world.power_cut("m")
        cluster.power_on("m")
        head, cut = cluster.world.hosts["m"], []

        async def cut_after_the_first_leg() -> None:
            await asyncio.sleep(0.02)
            arrays = (each for each in head.kernel.blocks.values() if isinstance(each, FakeArray))
            if not cut and any(each.members and not each.running for each in arrays):
                cut.append("b")
                cluster.world.power_cut("b")

        head.kernel.rcu_grace = cut_after_the_first_leg
        await cluster.until("the volume's device", 120, lambda: head.has_volume("v"))
        assert cut
        await cluster.checker.read_all("m", "v")
        cluster.world.check()

    loop.run(main(), 7200.0)
