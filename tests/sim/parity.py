"""Builds simulated clusters with parity volumes."""

from typing import Any

from tests.sim.cluster import SimCluster
from tests.sim.shapes import converged
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout, Segment
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.parity import ParityArray


def parity_cluster(seed: int = 0, hosts: int = 3, **options: Any) -> SimCluster:
    """Returns the hosts n1, n2 and so on, with all roles and one disk each; n1 is the manager.
    `options` are those of `converged`."""
    return converged(seed, hosts, **{"disks": 1} | options)


async def create_parity(
    cluster: SimCluster,
    name: str = "v",
    size_bytes: int = 16 * MIB,
    layout: Layout = Layout.RAID5,
    legs: int = 0,
    **fields: Any,
) -> None:
    """Creates a volume. A segment has 16 MiB; `legs` 0 uses all hosts."""
    await cluster.do(
        requests.CreateVolume(name=name, size_bytes=size_bytes, layout=layout, legs=legs, **fields)
    )


async def fill(cluster: SimCluster, name: str = "v", step: int = 1) -> None:
    """Writes to every `step`th grain, and makes `read_all` check the others for zeros."""
    head = cluster.attached_on(name)
    for number in range(cluster.state_of(name).size_bytes // MIB):
        cluster.checker.grain(name, number)
        assert number % step or await cluster.checker.write(head, name, number)


def hosts_of(cluster: SimCluster, segment: Segment) -> list[str]:
    """Returns the host of each leg of a segment or journal."""
    state = cluster.state()
    return [disk.node for leg in segment.legs if (disk := state.disk_of(leg.extent)) is not None]


def parity_arrays(cluster: SimCluster, host: str) -> list[ParityArray]:
    blocks = cluster.world.hosts[host].kernel.blocks.values()
    return [block for block in blocks if isinstance(block, ParityArray)]
