"""What the commands say about the manager is also true when it has a standby manager."""

import asyncio
import re

import pytest

from tests.sim.disaster.site import Site
from tests.sim.fixtures.hosts import shut_down
from tests.sim.pair.site import PairSite
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.simulator import loop

TAKE_OVER = "`vastskyctl cluster take-over`"


def on_pair(*, stores: int = 0, fenced: bool = False):
    def decorate(story):
        def test() -> None:
            async def main() -> None:
                site = PairSite(stores=stores)
                await site.set_up(fenced=fenced)
                await story(site)

            loop.run(main())

        return test

    return decorate


async def output(site: Site, host: str, command: str) -> str:
    return " ".join((await site.run(host, command)).output.split())


async def problem_kinds(site: PairSite) -> set[str]:
    return {each.kind for each in (await site.shown_status()).worst_problems}


@pytest.mark.parametrize("has_volume", [False, True])
@simulated(lambda: Site(1, hosts=2))
async def test_two_hosts_get_both_remedies_as_a_note(site: Site, has_volume: bool) -> None:
    if has_volume:
        await site.run("n2", "volume create db 8M --attach n2")
    status = await site.answer("n2", requests.ShowStatus())
    assert (status.health, status.problems) == ("ok", ())
    (note,) = (each for each in status.notes if "only manager" in each)
    command = re.search("tiebreaker.*`vastskyctl (cluster set --standby-manager n2)`", note)[1]
    assert (await site.run("n2", command)).code == 0
    assert "only manager" not in await output(site, "n2", "status")


@on_pair()
async def test_without_fencing_a_crash_needs_the_command(site: PairSite) -> None:
    shown = await output(site, "n2", "status")
    assert re.search(f"crash of the manager n1 needs {TAKE_OVER} on n2.*tiebreaker.*--fence", shown)
    assert "writes block if n1 fails, until a takeover" in shown
    assert (await site.run("n2", "status --check")).code == 0
    assert "shut it down, so that n2 takes over" in await output(site, "n2", "node remove n1")


@on_pair(fenced=True)
async def test_with_fencing_no_manager_blocks_writes(site: PairSite) -> None:
    status = await site.shown_status()
    assert (status.automatic_takeover, status.blocking_manager) == (True, "")
    assert not [each for each in status.notes if "manager" in each]
    for host in ("n1", "n2"):
        assert "switches it on again" in await output(site, host, f"node maintain {host}")
        await output(site, host, f"node resume {host}")


@on_pair()
async def test_maintenance_of_the_manager_promises_a_hand_over(site: PairSite) -> None:
    promise = await output(site, "n2", "node maintain n1")
    assert "when it is shut down cleanly, n2 takes over" in promise
    assert "do not work" not in promise
    await shut_down(site, ["n1"])
    await asyncio.sleep(60)
    assert (await site.shown_status()).manager == "n2"
    kinds = await problem_kinds(site)
    assert "node-off" in kinds
    assert not kinds & {"node-unseen", "disk-unseen", "volume-degraded"}


@on_pair()
async def test_maintenance_promises_no_hand_over_without_a_copy(site: PairSite) -> None:
    assert "no host can replace n1" in await output(site, "n1", "node maintain n2")
    await shut_down(site, ["n2"])
    await asyncio.sleep(60)
    promise = await output(site, "n1", "node maintain n1 --force")
    assert "n2 lacks a current copy of its records: while it is off" in promise


@on_pair(stores=1)
async def test_after_a_takeover_the_former_manager_is_one_problem(site: PairSite) -> None:
    site.world.power_cut("n1")
    await asyncio.sleep(60)
    hint = await output(site, "s1", "status")
    assert f"run {TAKE_OVER} on n2" in hint
    assert "--from-disks" not in hint
    assert (await site.run("n2", "cluster take-over")).code == 0
    await site.write_on("n2", "a", "b")
    shown = await output(site, "n2", "status")
    assert "node n1 has not rejoined since n2 took over from it" in shown
    assert "rebuilt;" not in shown
    assert "disk-unseen" not in await problem_kinds(site)
    assert (await site.run("n2", "status --check")).code == 1
