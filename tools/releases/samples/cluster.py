"""Runs a simulated cluster that uses each stored feature, and captures its state and messages."""

from dataclasses import dataclass, field
from importlib import import_module
from types import ModuleType
from typing import Any
from unittest.mock import patch

import msgspec

from tests.sim.cluster import SimCluster
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout, Role
from vastskyd.model.ids import NodeId
from vastskyd.model.ondisk.disk_metadata_slots import Current, choose
from vastskyd.model.protocol.peer_requests import method_of
from vastskyd.model.record import Record
from vastskyd.model.units import MIB

from . import import_moved

loop = import_moved("vastskyd.simulator.loop", "tests.sim.loop")
peers = import_moved("vastskyd.simulator.peers", "tests.sim.fake_peers")

HEAD = NodeId("n2")
SHAPE = {
    "n1": (tuple(Role), 1),
    "n2": (tuple(Role), 1),
    "n3": (tuple(Role), 2),
    "n4": ((Role.HEAD,), 0),
}
VOLUMES = (
    requests.CreateVolume(name="data", size_bytes=24 * MIB, copies=3),
    requests.CreateVolume(name="thin", size_bytes=256 * MIB, thin=True),
    requests.CreateVolume(name="mirrored", size_bytes=24 * MIB, layout=Layout.MIRROR),
    requests.CreateVolume(name="served", size_bytes=8 * MIB, copies=1, idempotency_key="once"),
)
CHANGES = (
    requests.ScrubVolume(volume="data"),
    requests.CreateSnapshot(volume="data", name="monday"),
    requests.CreateSnapshot(volume="data", name="tuesday"),
    requests.AttachSnapshot(volume="data", snapshot="monday"),
    requests.SetSnapshotSchedule(volume="data", every_s=86400, keep=7),
    requests.ServeVolume(volume="served", initiators=("iqn.2026-01.org.example:client",)),
    requests.CreateVolume(name="gone", size_bytes=8 * MIB),
    requests.DeleteVolume(volume="gone"),
    requests.CreateToken(roles=(Role.STORAGE,)),
    requests.MaintainNode(node=NodeId("n4")),
)
QUERIES = (requests.ShowStatus, requests.ListNodes, requests.ListDisks, requests.ListVolumes)


@dataclass
class Capture:
    """`messages` has the longest request and answer of each method, and `desired` the last desired
    state of the head."""

    records: dict[str, dict[str, bytes]] = field(default_factory=dict)
    slots: dict[str, tuple[bytes, ...]] = field(default_factory=dict)
    messages: dict[str, tuple[bytes, bytes]] = field(default_factory=dict)
    desired: bytes = b""


def capture(level: int) -> Capture:
    """Uses the features of the protocol levels up to `level`."""
    found = Capture()
    call = peers.SimPeers.call

    async def recorded(self: Any, node: NodeId, request: Record, timeout_s: float) -> Record:
        answer = await call(self, node, request, timeout_s)
        method = method_of(type(request))
        pair = (msgspec.msgpack.encode(request), msgspec.msgpack.encode(answer))
        if sum(map(len, pair)) > sum(map(len, found.messages.get(method, ()))):
            found.messages[method] = pair
        return answer

    async def run() -> None:
        later = [import_module(f".level_{each}", __package__) for each in range(2, level + 1)]
        options = later[-1].CLUSTER if later else {"shape": SHAPE, "disk_bytes": 512 * MIB}
        cluster = SimCluster(1, **options)
        await _populate(cluster, later)
        hosts = cluster.world.hosts.values()
        found.records = cluster.records.load()
        found.slots = {disk.serial: tuple(disk.slots) for host in hosts for disk in host.media}
        found.desired = msgspec.msgpack.encode(cluster.members[HEAD]._agent._desired)

    with patch.object(peers.SimPeers, "call", recorded):
        loop.run(run(), 3600)
    return found


async def _populate(cluster: SimCluster, later: list[ModuleType]) -> None:
    for level in later:
        if hasattr(level, "prepare"):
            level.prepare(cluster)
    await cluster.enrol_all()
    disks = (await cluster.ask(requests.ListDisks())).disks
    await execute(cluster, requests.RetireDisk(disk=next(d.id for d in disks if d.node == "n3")))
    for volume in VOLUMES:
        await execute(cluster, volume)
        await execute(cluster, requests.AttachVolume(volume=volume.name, head=HEAD))
        assert await cluster.checker.write(HEAD, volume.name, 1)
    for level in later:
        await level.populate(cluster)
    for request in (*CHANGES, *(query() for query in QUERIES)):
        await execute(cluster, request)
    # A clone differs from other volumes only until it has been copied.
    await cluster.ask(requests.CloneVolume(volume="data", name="clone", snapshot="monday"), "n4")
    await cluster.until("the disks record the clone", 60, lambda: _clone_is_on_disks(cluster))
    assert cluster.state_of("data").pool.clones


def _clone_is_on_disks(cluster: SimCluster) -> bool:
    found = [choose(tuple(d.slots)) for host in cluster.world.hosts.values() for d in host.media]
    extents = [e for each in found if isinstance(each, Current) for e in each.description.extents]
    has_source = any(each.pool and each.pool.clones for each in extents)
    return has_source and any(each.volume_name == "clone" for each in extents)


async def execute(cluster: SimCluster, request: Record) -> None:
    answer = await cluster.ask(request, "n4")  # not a manager, so it forwards the request
    if isinstance(answer, requests.JobStarted):
        job = await cluster.job(answer.job)
        assert job.state == "done", job
