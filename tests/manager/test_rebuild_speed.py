"""A lost disk is rebuilt from and to all others at once."""

import asyncio
from collections.abc import Iterator
from itertools import count
from math import ceil
from pathlib import Path

import msgspec
import pytest

from tools.bench import scale
from tools.bench.scale import Bench, disk_id, fill, report_of
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import ExtentId
from vastskyd.model.protocol import peer_requests
from vastskyd.model.state.desired_state import LegSpec, NodeDesiredState
from vastskyd.model.state.reported_state import (
    DiskCondition,
    HeadReportedState,
    LegCondition,
    NodeReportedState,
    VolumeStatus,
)
from vastskyd.model.units import MIB
from vastskyd.store.sqlite import SqliteStore

LOST = disk_id(0, 0)
VOLUMES_A_DISK = 8
TO_FILL = (LegState.REBUILDING, LegState.BEHIND)


class Rebuilding:
    """Hosts whose disk LOST is gone. Each copy that is being filled is complete after one step,
    because all are of the same length and each disk serves one rebuild at full speed."""

    def __init__(self) -> None:
        self.filling: set[ExtentId] = set()
        self.full: set[ExtentId] = set()

    def report(
        self, desired: NodeDesiredState, known: ClusterState, sequence: int
    ) -> NodeReportedState:
        report = report_of(desired, known, sequence)
        disks = tuple(
            msgspec.structs.replace(disk, condition=DiskCondition.MISSING)
            if disk.id == LOST
            else disk
            for disk in report.storage.disks
        )
        specs = {spec.id: spec for spec in desired.head.volumes}
        volumes = tuple(
            self._status(status, [leg for s in specs[status.id].segments for leg in s.legs])
            for status in report.head.volumes
        )
        return msgspec.structs.replace(
            report,
            storage=msgspec.structs.replace(report.storage, disks=disks),
            head=HeadReportedState(volumes=volumes),
        )

    def _status(self, status: VolumeStatus, specs: list[LegSpec]) -> VolumeStatus:
        conditions = {spec.extent: self._condition(spec) for spec in specs}
        (segment,) = status.segments
        legs = tuple(
            msgspec.structs.replace(leg, condition=conditions[leg.extent]) for leg in segment.legs
        )
        return msgspec.structs.replace(
            status, segments=(msgspec.structs.replace(segment, legs=legs),)
        )

    def _condition(self, spec: LegSpec) -> LegCondition:
        if spec.condemned:
            return LegCondition.OUT
        if spec.state not in TO_FILL or spec.extent in self.full:
            return LegCondition.ACTIVE
        if not spec.local and not spec.endpoints:
            return LegCondition.ABSENT
        self.filling.add(spec.extent)
        return LegCondition.RECOVERING


async def make_volumes(bench: Bench, number: int) -> None:
    """Creates volumes of the same size, each attached on one of the nodes."""
    for each in range(number):
        await bench.ask(requests.CreateVolume(name=f"v{each}", size_bytes=64 * MIB, copies=2))
    await bench.settle()
    for each in range(number):
        head = bench.nodes[each % len(bench.nodes)]
        await bench.ask(requests.AttachVolume(volume=f"v{each}", head=str(head)))
    await bench.settle()


async def settle(bench: Bench, rebuilding: Rebuilding, sequence: Iterator[int]) -> None:
    """Lets the hosts report and the manager decide until nothing changes any more."""
    unchanged = 0
    while unchanged < 3:
        before = bench.manager._sender.revision
        for node in bench.nodes:
            state, known = bench.hosts.states[node], bench.manager.records
            report = rebuilding.report(state, known, next(sequence))
            await bench.manager.route(node, peer_requests.SendReport(report=report))
        await bench.reconcile()
        await asyncio.gather(*bench.manager._sender.pushes.values())
        unchanged = unchanged + 1 if bench.manager._sender.revision == before else 0


async def rebuild(bench: Bench) -> tuple[int, int]:
    """Returns how many copies were lost, and after how many steps all are there again."""
    rebuilding, sequence = Rebuilding(), count(10**6)
    for step in count():
        rebuilding.filling.clear()
        await settle(bench, rebuilding, sequence)
        if not rebuilding.filling:
            return len(rebuilding.full), step
        rebuilding.full |= rebuilding.filling
    raise AssertionError


@pytest.mark.parametrize(("nodes", "disks"), [(5, 1), (4, 2), (8, 1), (3, 4)])
def test_a_lost_disk_is_rebuilt_by_all_others(
    nodes: int, disks: int, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(scale, "DISKS", disks)

    async def body() -> None:
        store = SqliteStore(tmp_path / "manager.db")
        fill(store, 0, nodes)
        bench = Bench(nodes, store)
        await bench.connect()
        await make_volumes(bench, VOLUMES_A_DISK * nodes * disks)
        copies, steps = await rebuild(bench)
        store.close()
        at_once = (nodes * disks - 1) // 2  # one disk reads what another one writes
        assert copies >= VOLUMES_A_DISK
        assert steps <= ceil(copies / at_once) + 1

    asyncio.run(body())
