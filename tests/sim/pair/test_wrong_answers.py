"""After a takeover from a manager that had continued alone, no write disappears unreported."""

import asyncio

import pytest

from tests.sim.pair.site import paired
from vastskyd.manager.rebuild import takeover
from vastskyd.simulator.faults import Fault, FaultKind, NoFaults


class SlowMetadata:
    """Delays the writes of n1's disk metadata beyond its power cut."""

    def at(self, host, point, now_s):
        return Fault(FaultKind.DELAY, 3600) if (host, point) == ("n1", "disks.write_slot") else None


async def answer_wrongly(site, *volumes, is_slow):
    """n1 writes alone behind a cut cable, and loses its power. n2 then takes over."""
    site.world.plan = SlowMetadata() if is_slow else NoFaults()
    site.world.partition("n2")
    await site.write_on("n1", *volumes)
    await asyncio.sleep(0 if is_slow else 10)
    site.world.power_cut("n1")
    site.world.plan = NoFaults()
    site.world.heal()
    assert not (await site.take_over("n2")).risks


async def keep_own_history(site, *names, loser="n1"):
    for name in names:
        other, kept = await site.second_volume(name)
        assert kept == site.last_write(loser, name)
        await site.ctl(f"volume delete {other}")


@pytest.mark.parametrize("has_written", [True, False], ids=["both wrote", "n1 wrote"])
@pytest.mark.parametrize("is_slow", [True, False], ids=["slow metadata", "current metadata"])
@paired(unexpected=())
async def test_the_former_managers_writes_end_in_a_second_volume(site, is_slow, has_written):
    await answer_wrongly(site, "a", is_slow=is_slow)
    await site.write_on("n2", *(("a", "b") if has_written else ("b",)))
    await site.until("a has moved", 30, lambda: site.attached_on("a") == "n2")
    site.boot("n1")
    await keep_own_history(site, "a")
    for other in [each.name for each in site.state().volumes.values() if each.split_from]:
        await site.ctl(f"volume delete {other}")


def test_only_the_former_managers_database_shows_a_write_before_slow_metadata(monkeypatch):
    @paired()
    async def lose_a_write(site):
        await answer_wrongly(site, "a", is_slow=True)
        await site.write_on("n2", "a", "b")
        site.boot("n1")

    monkeypatch.setattr(takeover, "with_last_commits", lambda _, disk: disk)
    with pytest.raises(AssertionError, match="an acknowledged write is lost"):
        lose_a_write()


@pytest.mark.parametrize("is_slow", [True, False], ids=["slow metadata", "current metadata"])
@paired(unexpected=())
async def test_a_volume_that_waited_for_the_former_manager_keeps_its_writes(site, is_slow):
    await site.ctl("volume create own 16M --attach n1")
    await site.write_on("n1", "own")
    await answer_wrongly(site, "own", is_slow=is_slow)
    await site.write_on("n2", "a", "b")
    site.boot("n1")
    await site.until("n1 is readmitted", 60, lambda: not site.state().node("n1").unseen)
    for other in [each.name for each in site.state().volumes.values() if each.split_from]:
        assert not other.startswith("own")
        await site.ctl(f"volume delete {other}")
    await site.await_health()
    await site.ctl("volume attach own n1")
    await site.ledger.check("own", "n1")


@paired(unexpected=())
async def test_a_takeover_beside_a_running_manager_ends_in_second_volumes(site):
    site.world.partition("n2")
    await site.write_on("n1", "a", "b")
    await site.take_over("n2")
    await site.write_on("n2", "a", "b")
    await site.write_on("n1", "a", "b")
    site.world.heal()
    await keep_own_history(site, "a", "b")


@paired(unexpected=())
async def test_hosts_that_force_in_turn_end_with_second_volumes(site):
    site.world.power_cut("n1")
    await site.take_over("n2")
    await site.write_on("n2", "a", "b")
    site.world.power_cut("n2")
    site.boot("n1")
    await asyncio.sleep(5)
    await site.take_over("n1", force=True)
    await site.write_on("n1", "b")
    site.boot("n2")
    await keep_own_history(site, "b")
    for other in [each.name for each in site.state().volumes.values() if each.split_from]:
        await site.ctl(f"volume delete {other}")
