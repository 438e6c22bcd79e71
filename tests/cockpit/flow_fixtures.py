"""Steps that several tests perform in the web console."""

from collections.abc import Callable, Coroutine
from typing import Any

from vastskyd.model.api import requests, views
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record
from vastskyd.model.units import MIB
from vastskyd.simulator.live.cluster import LiveCluster
from vastskyd.simulator.live.host import SimulatedHost

MORE = ("More actions", "summary")
ACCESS = ("Shared access, iSCSI", "summary")


def create(name: str, attached: str = "") -> Callable[[LiveCluster], Coroutine[Any, Any, None]]:
    """Returns an action that creates a volume with two copies, and optionally attaches it."""

    async def act(cluster: LiveCluster) -> None:
        await cluster.run_job(requests.CreateVolume(name=name, size_bytes=40 * MIB, copies=2))
        if attached:
            await cluster.run_job(requests.AttachVolume(volume=name, head=NodeId(attached)))

    return act


def ask(host: SimulatedHost, *changes: requests.ChangeRequest) -> None:
    for each in changes:
        if isinstance(each, requests.JobRequest):
            host.do(lambda cluster, each=each: cluster.run_job(each))
        else:
            host.do(lambda cluster, each=each: cluster.ask(each, Record))


def volume(host: SimulatedHost, name: str) -> views.VolumeView:
    request = requests.ListVolumes(volume=name)
    return host.do(lambda cluster: cluster.ask(request, views.VolumeList)).volumes[0]
