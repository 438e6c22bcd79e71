"""An XML-RPC client for simulated clusters."""

from typing import Any
from xmlrpc.client import Fault, dumps, loads

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY, SimCluster
from vastskyd.model.units import GIB
from vastskyd.xmlrpc.methods import answer_call


class Client:
    """Calls as VastSky's programs do."""

    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster

    async def call(self, method: str, **members: Any) -> Any:
        body = dumps(({"ver": 5, **members},), method).encode()
        (value,), _ = loads(await answer_call(self._cluster.ask, "192.0.2.9", body))
        return value

    async def fault(self, method: str, **members: Any) -> int:
        with pytest.raises(Fault) as caught:
            await self.call(method, **members)
        return caught.value.faultCode

    async def volume(self, name: str) -> dict[str, Any]:
        (found,) = await self.call("listLogicalVolumes", lvolname=name)
        return found


def large() -> SimCluster:
    policy = replace(POLICY, segment_max_bytes=GIB // 4)
    return SimCluster(71, policy=policy, disk_bytes=8 * GIB)


def small() -> SimCluster:
    return SimCluster(72)
