"""Tests how the manager keeps a share's membership in a domain."""

import asyncio

import pytest

from tests.model.join_fixtures import PASSWORD, TEXT, edited
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.recovery import RECORDED_S, lose, reboot_all, recover
from tests.sim.shapes import simulate, simulated
from tests.sim.shares import LAN, add_user, new_share, served, share_view
from vastskyd.model.api import requests, views
from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.join_file import secret_of
from vastskyd.model.units import MIB
from vastskyd.ports.volume_target import ServiceStatus

RENEWAL = requests.SetShare(volume="docs", domain_join=edited(PASSWORD, "next"))


def member(name: str = "docs", **changes: object) -> requests.CreateShare:
    defaults = {"nfs": (), "smb": False, "domain_join": TEXT, "size_bytes": 8 * MIB}
    return new_share(name, **defaults | changes)


@simulated(lambda: SimCluster(1))
async def test_refusals_change_nothing(cluster: SimCluster) -> None:
    cluster.world.hosts["h2"].kernel.missing_packages = {"nss": "libnss-winbind"}
    await asyncio.sleep(30)
    other = {"name": "new", "address": "192.0.2.11/24", "domain_join": edited("DOCS", "NEWS")}
    await cluster.do(member())
    await cluster.do(new_share("plain", address="192.0.2.12/24", head="h2"))
    before = cluster.state_of("docs").serving
    for request, message in (
        (member(**other | {"domain_join": TEXT[:-8]}), "damaged"),
        (member(**other | {"domain_join": TEXT}), "share docs uses the computer account DOCS"),
        (member(**other | {"domain_join": ""}, dns=("192.0.2.2",)), "only a share in a domain"),
        (member(**other, nfs=(LAN,)), "cannot serve NFS"),
        (member(**other, head="h2"), "lacks libnss-winbind"),
        *(
            (member(**other, dns=(each,)), "DNS server")
            for each in ("dc", "127.0.0.53", "2001:db8::2", "192.0.2.11", "192.0.2.2\nx")
        ),
        (add_user(), "no users of its own"),
        (requests.SetShare(volume="docs", add_nfs=(LAN,)), "cannot serve NFS"),
        (requests.SetShare(volume="docs", domain_join=other["domain_join"]), "another computer"),
        (requests.SetShare(volume="plain", domain_join=TEXT), "not created in a domain"),
    ):
        with pytest.raises((InvalidError, ConflictError), match=message):
            await cluster.ask(request)
    assert len((await cluster.ask(requests.ListVolumes())).volumes) == 2
    assert cluster.state_of("docs").serving == before


@simulated(lambda: SimCluster(2))
async def test_both_passwords_survive_a_rebuild_and_a_failover(cluster: SimCluster) -> None:
    await cluster.do(member(head="h2"))
    await cluster.do(RENEWAL)
    assert not (await cluster.ask(RENEWAL)).changed
    domain, view = served(cluster, "h2").serving.domain, await share_view(cluster)
    assert (domain.secret, domain.previous) == (secret_of(RENEWAL.domain_join), secret_of(TEXT))
    assert view.domain == views.ShareDomain("ad.test", "AD", "docs.ad.test", ("192.0.2.2",))
    assert view.smb_source == "//docs.ad.test/docs"
    shown = repr((member(), RENEWAL, domain, view, await cluster.ask(requests.ListEvents())))
    assert TEXT[:10] not in shown
    await asyncio.sleep(RECORDED_S)
    await lose(cluster)
    await reboot_all(cluster)
    await recover(cluster)
    await asyncio.sleep(RECORDED_S)
    await cluster.attach("docs", "h2")
    cluster.world.power_cut("h2")
    await cluster.until("it fails over", 60, lambda: served(cluster, "h1"))
    assert served(cluster, "h1").serving.domain == domain


@simulated(lambda: SimCluster(3))
async def test_a_rebuild_takes_a_newer_password_from_the_head(cluster: SimCluster) -> None:
    await cluster.do(member(head="h2"))
    await asyncio.sleep(RECORDED_S)
    outdated, current = (leg.node for leg in (await cluster.volume("docs")).segments[0].legs)
    cluster.world.kill_daemon(outdated, down_s=3600)
    await cluster.do(RENEWAL)
    cluster.world.kill_daemon(current, down_s=3600)
    await lose(cluster)
    cluster.world.start_again(outdated)
    await recover(cluster, without=(current,))
    assert cluster.state_of("docs").serving.domain.secret == secret_of(RENEWAL.domain_join)


def test_a_share_without_a_controller_fails_and_stays(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(cluster: SimCluster) -> None:
        await cluster.ask(member(head="h2"))
        for _ in range(100):
            await asyncio.sleep(0.5)
            view = await share_view(cluster)
            assert view.state != "serving"
        assert (view.state, view.head, view.message) == ("failed", "h2", "no controller")

    def status(**members: object) -> ServiceStatus:
        return ServiceStatus(**members | {"problem": "no controller"})

    monkeypatch.setattr("vastskyd.simulator.kernel.volume_target.ServiceStatus", status)
    simulate(scenario, lambda: SimCluster(5))


@simulated(lambda: SimCluster(1))
async def test_status_asks_for_the_reset_of_old_acls(cluster: SimCluster) -> None:
    await cluster.do(member(head="h2"))
    for is_old in (False, True, False):
        cluster.world.hosts["h2"].kernel.steps[cluster.state_of("docs").id].old_acls = is_old
        await asyncio.sleep(30)
        problems = (await cluster.ask(requests.ShowStatus())).worst_problems
        assert [p.about for p in problems if p.kind == "share-acls-outdated"] == ["docs"] * is_old
