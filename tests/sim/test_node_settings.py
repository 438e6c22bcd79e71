"""Tests changes of a node's rack and roles, and the default number of copies."""

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.managers import settle_on
from tests.sim.shapes import simulate, simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.units import MIB

BOTH = (Role.STORAGE, Role.HEAD)


@simulated(lambda: SimCluster(1))
async def test_a_role_is_added_used_and_removed(cluster: SimCluster) -> None:
    await cluster.do(requests.SetNode(node="s1", roles=BOTH))
    await settle_on(cluster, "h1", "h2", "s1")  # it is the third head
    assert cluster.members["s1"].identity.roles == (Role.MANAGER, *BOTH)
    await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, standby=("s1",)))
    await cluster.do(requests.AttachVolume(volume="v", head="s1"))
    for role, hint, remedy in (
        (Role.HEAD, "retire", requests.ShowStatus()),
        (Role.STORAGE, "detach", requests.DetachVolume(volume="v")),
        (Role.STORAGE, "standby", requests.SetStandby(volume="v", heads=())),
    ):
        with pytest.raises(ConflictError) as refused:
            await cluster.ask(requests.SetNode(node="s1", roles=(role,)))
        assert hint in refused.value.hint
        await (cluster.do if isinstance(remedy, requests.JobRequest) else cluster.ask)(remedy)
    await cluster.do(requests.SetNode(node="s1", roles=(Role.STORAGE,)))
    assert cluster.members["s1"].identity.roles == (Role.STORAGE,)


@simulated(lambda: SimCluster(1))
async def test_an_offline_host_stores_its_rack_when_it_returns(cluster: SimCluster) -> None:
    cluster.world.power_cut("s1")
    await cluster.do(requests.SetNode(node="s1", rack="b"))
    cluster.power_on("s1")
    await cluster.until("it has the rack", 60, lambda: cluster.members["s1"].identity.rack == "b")


def test_refusals() -> None:
    async def body(cluster: SimCluster) -> None:
        for request in (
            requests.SetNode(node="s1", rack="a b"),
            requests.SetNode(node="s1", roles=tuple(Role)),
            requests.SetClusterCopies(copies=0),
        ):
            with pytest.raises(InvalidError):
                await cluster.ask(request)

    simulate(body, lambda: SimCluster(1))
