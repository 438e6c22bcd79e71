"""The number of volumes that a head assembles at once follows its CPUs."""

import pytest

from tests.sim.fixtures.pauses import Writers, measure
from tests.tiers import long_except
from vastskyd.simulator.faults import Fault, FaultKind


class SlowAssemblies:
    """A fault plan that delays each assembly, and counts how many overlap, at most and at first."""

    def __init__(self) -> None:
        self.running = self.most = self.first = 0

    def at(self, host: str, point: str, now_s: float) -> Fault | None:
        if point == "md.assemble.done":
            self.first = self.first or self.running
        self.running += (point == "md.assemble") - (point == "md.assemble.done")
        self.most = max(self.most, self.running)
        return Fault(FaultKind.DELAY, 2) if point == "md.assemble" else None


@pytest.mark.parametrize(
    ("cpus", "volumes", "at_once"), long_except([(1, 9, 8), (2, 25, 16), (64, 41, 32)], (1, 9, 8))
)
def test_eight_volumes_per_cpu(cpus: int, volumes: int, at_once: int) -> None:
    async def body(writers: Writers) -> None:
        world = writers.cluster.world
        world.hosts["h2"].kernel.cpu_count = cpus
        plan = world.plan = SlowAssemblies()
        await writers.fail_over("h2")
        assert (plan.first, plan.most) == (8, at_once)
        await writers.verify("h2")

    measure(body, ["two"] * volumes)
