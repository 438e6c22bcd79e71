"""What the administrator is told while work waits for its turn."""

import asyncio
import re

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY, SimCluster
from tests.sim.shapes import all_roles, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.units import MIB

SLOW = replace(POLICY, sync_rate_max_kib_s=1024, rebuilds_per_disk=1)


def slow(hosts: int = 2) -> SimCluster:
    return SimCluster(1, all_roles(hosts, 1), policy=SLOW, disk_bytes=256 * MIB)


@pytest.mark.parametrize("cause", long_except(("pulled", "copies"), "pulled"))
@simulated(lambda: slow(3))
async def test_the_destination_of_a_rebuild_is_not_blamed(cluster: SimCluster, cause: str) -> None:
    await cluster.create("v", 64 * MIB)
    await cluster.attach("v", "n1")
    if cause == "pulled":
        cluster.world.hosts["n3"].pull("n3-0")
    else:
        await cluster.start_job(requests.SetCopies(volume="v", copies=3))
    said = ""
    for _ in range(12):
        await asyncio.sleep(1)
        for view in (await cluster.volume("v"), *cluster.members["n1"].local_volumes()):
            said += f"{view.message};"
    assert not re.search("without [^;]*n[12]" if cause == "pulled" else "without", said)
    assert "waits for its rebuild on n" in said
