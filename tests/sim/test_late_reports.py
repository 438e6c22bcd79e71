"""A maintenance begins while the manager still has the last report of a host's former vastskyd."""

import asyncio

import pytest

from tests.sim.fixtures.hosts import maintain, shut_down
from tests.sim.fixtures.reboots import on_three
from vastskyd.model.api import requests
from vastskyd.node.agent import NodeAgent


async def ask_before_first_report(cluster, request, by):
    """Sends the request when n3, which is starting, has connected but not reported."""
    report = NodeAgent._report

    async def report_late(agent, content):
        return agent is not cluster.members["n3"]._agent and await report(agent, content)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(NodeAgent, "_report", report_late)
        await asyncio.sleep(cluster.world.restart_s + 2)
        answer = cluster.spawn(cluster.ask(request, by=by))
        await asyncio.sleep(1)
    await answer
    await asyncio.sleep(5)


def maintenance(cluster):
    return cluster.state().node("n3").maintenance


@pytest.mark.parametrize("option", ["shutting_down", "until_back"])
def test_the_first_report_after_an_upgrade_is_no_return(option):
    async def body(_, cluster):
        cluster.world.kill_daemon("n3")
        await ask_before_first_report(cluster, maintain("n3", **{option: True}), "n3")
        assert maintenance(cluster)
        cluster.world.kill_daemon("n3")
        await cluster.until("n3 is back", 30, lambda: not maintenance(cluster))

    on_three(body, [], "n2")


def test_a_new_leader_sees_that_the_shutdown_was_cancelled():
    """A cancellation restarts vastskyd, and leaves the boot id unchanged."""

    async def body(_, cluster):
        cluster.world.kill_daemon("n3")
        notice = maintain("n3", shutting_down=True, for_s=1800.0)
        await ask_before_first_report(cluster, notice, "n3")
        cluster.world.kill_daemon("n1")
        cluster.world.kill_daemon("n3")
        await asyncio.sleep(60)
        assert not maintenance(cluster)

    on_three(body, [], "n2")


def test_a_reboot_before_a_stop_does_not_count():
    async def reboot(cluster, host):
        await shut_down(cluster, [host], reboots=True)
        cluster.power_on(host)

    async def body(_, cluster):
        await reboot(cluster, "n3")
        await ask_before_first_report(cluster, requests.StopCluster(), "n1")
        for host in ("n2", "n1", "n3"):
            assert maintenance(cluster)
            await reboot(cluster, host)
            await asyncio.sleep(60)
        assert not maintenance(cluster)

    on_three(body, [], "n2")
