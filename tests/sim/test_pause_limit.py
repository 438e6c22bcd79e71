"""The limit of a write's duration holds during faults, and its check can fail."""

import asyncio
import random

import pytest
from msgspec.structs import replace

from tests.sim import accidents
from tests.sim.cluster import TUNING
from tests.sim.fixtures.pauses import KINDS, SHAPE, Writers, measure
from tests.sim.invariants import Invariants
from tests.sim.shapes import all_roles
from tests.tiers import long_except

# Longer than the limit, and much shorter than the accidents of a randomized run.
LASTS_S = (90.0,)


def test_long_wait_during_a_declared_fault_is_reported() -> None:
    async def body(writers: Writers) -> None:
        with Invariants(writers.cluster).faults.during():
            await writers.start(pause_s=2)
            writers.cluster.world.partition(writers.hosts_of("raid5-0")[0])
            await asyncio.sleep(40)

    with pytest.raises(AssertionError, match=r"raid5-0 on h1 has waited 3[0-9.]+ s: 3.* vastskyd"):
        measure(body, ["raid5"], tuning=replace(TUNING, parity_leg_timeout_s=60))


@pytest.mark.parametrize("missing", long_except(["manager", "quorum", "head"], "manager"))
def test_wait_for_a_necessity_is_not_reported(missing: str) -> None:
    async def body(writers: Writers) -> None:
        Invariants(writers.cluster)
        world, (first, second) = writers.cluster.world, writers.hosts_of("two-0")
        await writers.start(pause_s=2)
        world.freeze({"manager": "m", "quorum": second, "head": "h1"}[missing])
        world.power_cut(first)
        await asyncio.sleep(45)
        assert writers.longest_s() > 40

    measure(body, ["two"])


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2 * len(accidents.KINDS)))
def test_writers_during_accidents(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each kind of accident, together with two random ones. Unlike in the randomized runs, the
    timeouts are the defaults, and the volumes are always written to."""
    monkeypatch.setattr(accidents, "LASTS_S", LASTS_S)
    rng, names = random.Random(seed), list(accidents.KINDS)
    kinds = [names[seed % len(names)], *rng.sample(accidents.BOUNDED, 2)]

    async def body(writers: Writers) -> None:
        cluster = writers.cluster
        faults, happening = Invariants(cluster).faults, accidents.Accidents(cluster, rng)
        for name in writers.names:
            cluster.spawn(_keep_writing(writers, name))
        for kind in kinds:
            await asyncio.sleep(rng.uniform(1, 10))
            cluster.spawn(happening.happen((kind,), faults))
        await asyncio.sleep(LASTS_S[0] * 2)

    shape, head = rng.choice(((SHAPE, "h1"), (all_roles(3), "n2")))
    measure(body, rng.sample(list(KINDS), 4), shape=shape, head=head, seed=seed)


async def _keep_writing(writers: Writers, name: str) -> None:
    rng = writers.cluster.world.rng(name)
    while True:
        await asyncio.sleep(rng.uniform(1, 5))
        if writers.cluster.world.hosts[writers.head].has_volume(name):
            await writers.cluster.checker.write(writers.head, name, rng.randrange(16))
