"""Tests detaching a volume from a named host."""

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import NodeId


def _from(head: str) -> requests.DetachVolume:
    return requests.DetachVolume(volume="v", head=head)


@simulated(lambda: SimCluster(1))
async def test_late_detach_leaves_the_next_head_alone(cluster: SimCluster) -> None:
    await cluster.enrol_all()
    await cluster.create()
    await cluster.attach("v", "h1")
    assert (await cluster.do(_from("h1"))).message == "volume v detached from h1"
    assert (await cluster.do(_from("h1"))).message == "volume v is not attached on h1"
    attach = await cluster.start_job(requests.AttachVolume(volume="v", head=NodeId("h2")))
    await cluster.do(_from("h1"))
    assert (await cluster.job(attach)).state is JobState.DONE
    await cluster.do(_from("h1"))
    assert cluster.attached_on("v") == "h2"
    assert await cluster.checker.write("h2", "v", 0)
    with pytest.raises(NotFoundError, match="there is no node h9"):
        await cluster.ask(_from("h9"))
