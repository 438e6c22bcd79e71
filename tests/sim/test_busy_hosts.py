"""Hosts that are short of CPU time take longer, but fail no job and drop no leg."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY
from tests.sim.fixtures.pauses import Writers, measure
from tests.sim.fixtures.saturation import BusyCpus
from tests.sim.shapes import all_roles
from tests.tiers import long_except
from vastskyd.config.settings import Config, Timeouts
from vastskyd.head.legs.connections import Connections
from vastskyd.head.legs.start_waits import LegWaits
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.peer_requests import PatchReport, SendReport, method_of
from vastskyd.model.units import MIB
from vastskyd.node.tuning import tuning
from vastskyd.simulator.faults import Fault, FaultKind, NoFaults
from vastskyd.simulator.peers import SimPeers


@pytest.mark.long
@pytest.mark.parametrize("is_new", [True, False])
def test_many_attachments_at_once(is_new: bool) -> None:
    async def body(writers: Writers) -> None:
        cluster, names = writers.cluster, [f"v{number}" for number in range(36)]
        for name in names:
            await cluster.do(requests.CreateVolume(name=name, size_bytes=8 * MIB, copies=3))
            if not is_new:
                await cluster.attach(name, "n2")
                await cluster.detach(name)
        cluster.world.plan = BusyCpus(3)
        attach = (requests.AttachVolume(volume=name, head=NodeId("n2")) for name in names)
        jobs = [await cluster.start_job(each) for each in attach]

        def states() -> list[JobState]:
            return [cluster.state().jobs[job.id].state for job in jobs]

        await cluster.until("the jobs end", 3000, lambda: JobState.RUNNING not in states())
        cluster.world.plan = NoFaults()
        assert (states().count(JobState.DONE), await writers.lost_legs()) == (36, 0)

    policy = replace(POLICY, attach_timeout_s=Policy().attach_timeout_s)
    measure(body, [], shape=all_roles(3, disks=1), head="n2", compared=False, policy=policy)


class Faults(dict):
    """A fault plan with a fault for each host and prefix of a point."""

    def at(self, host, point, now_s):
        found = [f for (on, prefix), f in self.items() if on == host and point.startswith(prefix)]
        return found[0] if found else None


async def begin_attaching(cluster, names, plan, *, is_new=True):
    for name in names:
        await cluster.create(name, 8 * MIB, 3)
        if not is_new:
            await cluster.attach(name, "n2")
            await cluster.detach(name)
    cluster.world.plan = plan
    for name in names:
        await cluster.start_job(requests.AttachVolume(volume=name, head=NodeId("n2")))


@pytest.mark.parametrize("is_new", [True, False])
def test_new_leader_awaits_the_legs_of_a_host_that_reports_late(is_new):
    async def body(writers):
        cluster = writers.cluster
        plan = Faults({("n2", "peers.reach"): Fault(FaultKind.FAIL)})
        await begin_attaching(cluster, ["v"], plan, is_new=is_new)
        await asyncio.sleep(1)
        for report in (SendReport, PatchReport):
            plan["n3", f"peers.call:{method_of(report)}"] = Fault(FaultKind.DELAY, 20)
        cluster.world.kill_daemon("n1")
        await asyncio.sleep(3)
        del plan["n2", "peers.reach"]
        await cluster.until("it is attached", 90, lambda: cluster.attached_on("v"))
        assert await writers.lost_legs() == 0

    policy = replace(POLICY, attach_timeout_s=Policy().attach_timeout_s)
    measure(body, [], shape=all_roles(3, disks=1), head="n2", policy=policy)


def test_long_leg_timeout_extends_the_limits_of_an_attach(monkeypatch):
    reach = SimPeers._reach

    async def slowly(*arguments):
        await asyncio.sleep(28)
        return await reach(*arguments)

    async def body(writers):
        cluster = writers.cluster
        monkeypatch.setattr(SimPeers, "_reach", slowly)
        plan = Faults({("n2", "peers.reach"): Fault(FaultKind.DELAY, 130)})
        await begin_attaching(cluster, ["v"], plan)
        await cluster.until("it is attached", 200, lambda: cluster.attached_on("v"))
        assert await writers.lost_legs() == 0

    policy, tuned = tuning(Config(timeouts=Timeouts(leg_timeout_s=120)))
    measure(body, [], shape=all_roles(3, disks=1), head="n2", policy=policy, tuning=tuned)


def test_failover_waits_only_once_for_a_host_that_never_reports():
    async def body(writers):
        def restart_manager():
            points = [("s3", f"peers.call:{method_of(each)}") for each in (SendReport, PatchReport)]
            writers.cluster.world.plan = Faults.fromkeys(points, Fault(FaultKind.DELAY, 500))
            writers.cluster.world.kill_daemon("m")

        assert await writers.fail_over("h2", restart_manager) < 45

    measure(body, ["three"], policy=replace(POLICY, attach_timeout_s=120, rebuild_delay_s=600))


def test_failover_does_not_wait_for_a_host_that_dies_during_a_request(monkeypatch):
    async def body(writers):
        cluster, end_paths, doomed = writers.cluster, Connections._end_paths, ["s1"]
        await cluster.create("other", 8 * MIB, 3)
        await cluster.attach("other", "h2")

        async def after_power_cut(connections, action):
            if action.server in doomed:
                cluster.world.power_cut(doomed.pop())
            return await end_paths(connections, action)

        monkeypatch.setattr(Connections, "_end_paths", after_power_cut)
        assert await writers.fail_over("h2") < 20

    measure(body, ["three"])


def test_volumes_that_wait_for_connections_are_not_planned_in_every_pass(monkeypatch):
    planned, awaited = [], LegWaits.awaited
    monkeypatch.setattr(LegWaits, "awaited", lambda *each: planned.append(1) or awaited(*each))

    async def body(writers):
        cluster, names = writers.cluster, [f"v{number}" for number in range(20)]
        plan = Faults({("n2", "peers.reach"): Fault(FaultKind.DELAY, 6)})
        await begin_attaching(cluster, names, plan)
        await cluster.until("all are attached", 90, lambda: all(map(cluster.attached_on, names)))
        assert len(planned) < 40 * len(names)

    measure(body, [], shape=all_roles(3, disks=1), head="n2", compared=False)


@pytest.mark.parametrize("volumes", long_except([8, 36], 8))
def test_power_cut_with_a_busy_head(volumes: int) -> None:
    async def body(writers: Writers) -> None:
        await writers.start()
        writers.cluster.world.plan = BusyCpus(volumes)
        writers.cluster.world.power_cut("s1")
        await asyncio.sleep(15)
        assert writers.longest_s() < 10

    measure(body, ["three"] * volumes)


def test_failed_disconnect_is_repeated() -> None:
    class FailsOnce:
        has_failed = False

        def at(self, host: str, point: str, now_s: float) -> Fault | None:
            if point != "nbd.disconnect" or self.has_failed:
                return None
            self.has_failed = True
            return Fault(FaultKind.FAIL)

    async def body(writers: Writers) -> None:
        await writers.start()
        writers.cluster.world.plan = FailsOnce()
        writers.cluster.world.power_cut("s1")
        await asyncio.sleep(8)
        assert writers.longest_s() < 4

    measure(body, ["three"])
