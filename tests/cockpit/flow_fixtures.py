"""Steps that several tests perform in the web console."""

from collections.abc import Callable, Coroutine
from typing import Any

from vastskyd.model.api import requests
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.live.cluster import LiveCluster

MORE = ("More actions", "summary")
ACCESS = ("Shared access, iSCSI", "summary")


def create(name: str, attached: str = "") -> Callable[[LiveCluster], Coroutine[Any, Any, None]]:
    """Returns an action that creates a volume with two copies, and optionally attaches it."""

    async def act(cluster: LiveCluster) -> None:
        await cluster.run_job(requests.CreateVolume(name=name, size_bytes=40 * MIB, copies=2))
        if attached:
            await cluster.run_job(requests.AttachVolume(volume=name, head=NodeId(attached)))

    return act
