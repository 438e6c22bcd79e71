"""Object stores on both sides of a recovery."""

import re

import pytest

from tests.sim.disaster.site import Site
from tests.sim.fixtures.majorities import (
    HOSTS,
    become_whole,
    copied,
    power_cut,
    recover_on,
    rejoined,
    remove,
)
from tests.sim.fixtures.managers import settle_on
from tests.sim.shapes import INSTANT, converged, simulated
from tests.sim.stores import gateways, new_store, store_view, until_state
from vastskyd.model.api import requests
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.units import GIB

OTHER_ADDRESS = "192.0.2.21/24"


def three_hosts():
    return converged(1, 3, disks=2, disk_bytes=GIB, hardware=INSTANT, auto_managers=True)


async def keeps_files(cluster, expected):
    def is_applied():
        found = [each for name, (_, each) in gateways(cluster).items() if name.startswith("media")]
        return [each.config.keeps_files for each in found] == [expected] * 2

    await cluster.until("the gateways have the setting", 60, is_applied)


@pytest.mark.long
@simulated(three_hosts)
async def test_store_keeps_all_files_until_the_other_index_is_adopted(cluster):
    await settle_on(cluster, *HOSTS)
    await cluster.do(new_store(head="n1", copies=3))
    await cluster.do(requests.FailoverVolume(volume="media-set-1", head="n2"))
    await copied(cluster, *HOSTS)
    cluster.world.partition("n1")
    cluster.manager = "n2"
    await cluster.until(
        "it fails over", 120, lambda: cluster.attached_on("media-index") in HOSTS[1:]
    )
    await recover_on(cluster, "n1")
    await cluster.attach("media-index", "n1", force=True)

    def continues_alone():
        return all(len(each.in_sync()) == 1 for each in cluster.state_of("media-index").segments)

    await cluster.until("n1 uses the index alone", 120, continues_alone)
    cluster.world.heal()
    await become_whole(cluster, "split-brain")
    (problem,) = (await cluster.status()).worst_problems
    assert "its object store deletes no files" in problem.hint
    await keeps_files(cluster, True)
    await cluster.do(requests.CloneVolume(volume="media-set-1", name="copy"))
    await cluster.do(
        requests.AdoptStore(
            name="other", address=OTHER_ADDRESS, index=problem.about, sets=("1=copy",)
        )
    )
    await keeps_files(cluster, False)
    await become_whole(cluster)


@pytest.mark.long
@simulated(three_hosts)
async def test_returning_store_is_renamed_if_its_name_is_in_use(cluster):
    await settle_on(cluster, *HOSTS)
    await copied(cluster, *HOSTS)
    cluster.world.partition("n1")
    cluster.manager = "n2"
    await cluster.ask(requests.FailNode(node="n1"))
    await cluster.do(new_store(head="n2", standby=("n3",), address=OTHER_ADDRESS))
    theirs = await store_view(cluster)
    await recover_on(cluster, "n1")
    await cluster.ask(requests.SetCopiesApart(copies_apart=FailureDomain.DISK))
    await cluster.do(new_store(head="n1"))
    ours = await store_view(cluster)
    cluster.world.heal()
    await rejoined(cluster, "n2")
    renamed = f"media-{theirs.id[:4]}"
    assert (await until_state(cluster, theirs.state, name=renamed)).id == theirs.id
    assert (await store_view(cluster)).id == ours.id
    events = cluster.state().events.values()
    assert any(f"is now named {renamed}" in each.message for each in events)


@simulated(lambda: Site(1, hosts=3))
async def test_lost_store_is_given_up_with_the_suggested_commands(site):
    await settle_on(site, *HOSTS)
    await site.do(requests.MaintainNode(node="n3"))
    await site.do(new_store(head="n1", standby=("n2",)))
    await copied(site, *HOSTS)
    power_cut(site, "n1", "n2")
    await recover_on(site, "n3")
    await site.ask(requests.ResumeNode(node="n3"))
    for node in ("n1", "n2"):
        await site.ask(requests.FailNode(node=node))
    for name in ("media-set-1", "media-index", "media-index"):
        (command,) = re.findall("`vastskyctl (.*?)`", (await site.volume(name)).message)
        result = await site.run("n3", command)
        assert result.code == 0, result.output
    assert not site.state().volumes
    await remove(site, "n1", "n2")
