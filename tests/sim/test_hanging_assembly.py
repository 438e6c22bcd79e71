"""A leg that hangs while its array starts does not keep the volume from starting."""

import asyncio

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.legs import GRAINS
from tests.sim.fixtures.moves import HostFaults
from tests.sim.fixtures.recovery import HOSTS, PATIENT
from vastskyd.model.units import MIB
from vastskyd.simulator import loop
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.array import FakeArray
from vastskyd.simulator.kernel.md_assembly import free_name
from vastskyd.simulator.kernel.raid1 import Raid1Array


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


def test_stop_after_a_hung_start_spares_the_next_array() -> None:
    """The failed start removes its array itself, before the stop that was planned for it."""

    async def main() -> None:
        faults = HostFaults()
        cluster = SimCluster(3, HOSTS, faults, policy=PATIENT)
        await cluster.enrol_all()
        await cluster.create(size_bytes=GRAINS * MIB)
        await cluster.attach(head="m")
        cluster.world.power_cut("m")
        cluster.power_on("m")
        head, hung = cluster.world.hosts["m"], []
        faults["m", "md.stop"] = Fault(FaultKind.DELAY, 20.0)

        async def cut_after_the_first_leg() -> None:
            await asyncio.sleep(0.02)
            arrays = (each for each in head.kernel.blocks.values() if isinstance(each, FakeArray))
            if not hung and (found := [e for e in arrays if e.members and not e.running]):
                hung.extend(found)
                cluster.world.power_cut("b")

        head.kernel.rcu_grace = cut_after_the_first_leg
        blocks = head.kernel.blocks
        await cluster.until("its end", 120, lambda: hung and hung[0].name not in blocks)
        other = Raid1Array(head.kernel, free_name(head.kernel), "f" * 32, MIB, 2)
        blocks[other.name] = other
        await cluster.until("the volume's device", 120, lambda: head.has_volume("v"))
        assert blocks.get(other.name) is other

    loop.run(main(), 7200.0)
