"""Seeds of the pair's storm, and proof that its checks can fail."""

import asyncio
from functools import partial

import pytest

from tests.sim.pair.storm import Mode, PairStorm
from tests.sim.pair.storm_invariants import FloatingAddresses
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.simulator import loop


@pytest.mark.parametrize("seed", long_except(range(1, 13), 9, 11))
@pytest.mark.parametrize("mode", Mode)
def test_the_pair_survives_a_storm(mode, seed):
    assert PairStorm.run_seed(mode, seed)["writes"]


async def take_over_wrongly(storm):
    storm.world.partition("n1")
    await storm.answer("n2", requests.TakeOver())
    await asyncio.sleep(30)
    storm.world.heal()


def run_with(strike):
    async def main():
        storm = PairStorm(Mode.MANUAL, 1)
        storm.strike = partial(strike, storm)
        await storm.run_storm()

    loop.run(main())


def test_two_managers_fail_a_truthful_run(monkeypatch):
    monkeypatch.setattr(FloatingAddresses, "watch", lambda *_: asyncio.sleep(0))
    with pytest.raises(AssertionError, match=r"n1 commits at .* after the takeover by n2"):
        run_with(take_over_wrongly)


def test_an_address_that_both_hosts_serve_fails_a_truthful_run():
    with pytest.raises(AssertionError, match="both hosts serve the address"):
        run_with(take_over_wrongly)
