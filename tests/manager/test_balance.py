"""Properties of rebalancing, class changes and local copies in seeded random clusters.

Only the planning runs. The marked moves complete at random times, without hosts.
"""

import random
from collections import Counter

import msgspec
import pytest

from tests.tiers import long_except
from vastskyd.manager.commands.placement import rebalance
from vastskyd.manager.commands.volumes import create_volume
from vastskyd.manager.derived.placement_views import placement_notes, plan_rebalance
from vastskyd.manager.rules.legs import balance
from vastskyd.manager.rules.legs.move_planner import GAP
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import NodeStatus, NodeStatuses
from vastskyd.manager.state.policy import Policy
from vastskyd.manager.state.space.marks import moving_segments, targets_of
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import Disk, DiskState, ExtentState
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import (
    Attachment,
    AttachmentState,
    Cluster,
    Layout,
    Leg,
    LegState,
    Node,
    Role,
    Segment,
    Volume,
    VolumeState,
)
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import ClusterId, DiskId, NodeId
from vastskyd.model.state.reported_state import NodeReportedState
from vastskyd.model.units import MIB

replace = msgspec.structs.replace
REPORT = NodeReportedState(boot_id="b", life="l", sequence=1, revision=1)
SEEDS = long_except(range(200), *range(8))
ROUNDS_MAX = 2000


class RandomCluster:
    """Volumes were created on its first disks, and then it got more disks and hosts."""

    def __init__(self, seed: int) -> None:
        self.rng = rng = random.Random(seed)
        self.moves: list[tuple[Volume, Disk, Disk]] = []
        self.context = PlanningContext(
            records=Transaction(ClusterState()),
            node_status=NodeStatuses(),
            policy=Policy(segment_max_bytes=32 * MIB, rebuilds_per_disk=rng.choice((1, 1, 2))),
            wall_s=1e6,
            monotonic_s=0.0,
            new_token=lambda digits: f"{rng.getrandbits(4 * digits):0{digits}x}",
        )
        self.records = self.context.records
        domain = rng.choice(list(FailureDomain))
        self.records.put(
            Cluster(
                id=ClusterId("c"), name="c", manager=NodeId("n0"), created_s=0, copies_apart=domain
            )
        )
        self._racks = rng.choice(([""], ["a", "b"], ["", "a", "b", "c"]))
        self._classes = rng.choice((["ssd"], ["ssd", "hdd"]))
        self._sectors = rng.choice(([512], [512], [512, 4096]))
        self._add_hardware(rng.randint(2, 5), rng.randint(5, 9))
        for number in range(rng.randint(8, 20)):
            self._add_volume(f"v{number}")
        self._add_hardware(rng.randint(0, 2), rng.randint(1, 5))

    def _add_hardware(self, hosts: int, disks: int) -> None:
        rng, records = self.rng, self.records
        for _ in range(hosts):
            node, rack = NodeId(f"n{len(records.nodes)}"), rng.choice(self._racks)
            records.put(
                Node(id=node, roles=tuple(Role), addresses=(), port=1, export_port=2, rack=rack)
            )
            self.context.node_status[node] = NodeStatus(online=True).with_report(REPORT)
        for _ in range(disks):
            name, size_bytes = f"d{len(records.disks)}", rng.choice((256, 512, 1024)) * MIB
            records.put(
                Disk(
                    id=DiskId(name), node=rng.choice(sorted(records.nodes)), path=name, serial="",
                    size_bytes=size_bytes, area_start_bytes=0, area_end_bytes=size_bytes,
                    state=DiskState.ONLINE, disk_class=rng.choice(self._classes),
                    sector_bytes=rng.choice(self._sectors),
                )
            )  # fmt: skip

    def _add_volume(self, name: str) -> None:
        rng, records = self.rng, self.records
        request = requests.CreateVolume(name=name, size_bytes=rng.randint(8, 96) * MIB)
        kinds = ({}, {}, {"copies": 3}, {"copies": 1}, {"layout": Layout.RAID5, "legs": 3})
        try:
            create_volume(self.context, replace(request, **rng.choice(kinds)))
        except VastskyError:
            return
        self._prepare_extents()
        head = rng.choice(sorted(records.nodes))
        on = Attachment(head=head, epoch=1, state=AttachmentState.ATTACHED, export_key="k")
        records.put(
            replace(
                records.volume(name), state=VolumeState.AVAILABLE, attachment=on,
                disk_class=rng.choice(("", "", *self._classes)), local_copy=rng.random() < 0.3,
            )
        )  # fmt: skip

    def _prepare_extents(self) -> None:
        for extent in sorted(self.records.indexes.in_work):
            self.records.put(replace(self.records.extents[extent], state=ExtentState.READY))

    def _disks(self, segment: Segment) -> list[Disk]:
        return [self.records.disk_of(leg.extent) for leg in segment.legs]

    def _spread(self, segment: Segment) -> tuple[int, int, int]:
        disks = self._disks(segment)
        racks = {self.records.nodes[disk.node].rack or disk.node for disk in disks}
        return len({disk.id for disk in disks}), len({disk.node for disk in disks}), len(racks)

    def _complete(self, volume: Volume, segment: Segment) -> None:
        context, legs, spread = self.context, list(segment.legs), self._spread(segment)
        for index, leg in enumerate(legs):
            if leg.moving_to:
                old, target = self.records.extents[leg.extent], self.records.disks[leg.moving_to]
                placed = context.space_on(target).copy().take(old.length_bytes)
                new = context.new_extent(volume, segment.index, placed)
                legs[index] = Leg(extent=new.id, state=LegState.IN_SYNC)
                self.moves.append((volume, self.records.disks[old.disk], target))
                self.records.delete(old)
        self._prepare_extents()
        after = replace(segment, legs=tuple(legs))
        context.put_segment(self.records.volumes[volume.id], after)
        assert all(new >= old for new, old in zip(self._spread(after), spread, strict=True))

    def round(self) -> bool:
        """Returns whether anything is left to do."""
        self.context = replace(self.context, monotonic_s=self.context.monotonic_s + balance.ROUND_S)
        balance.follow_classes(self.context)
        balance.balance(self.context)
        moving = list(moving_segments(self.records.volumes.values()))
        load = Counter(
            disk
            for _, segment in moving
            for disk in {*(each.id for each in self._disks(segment)), *targets_of(segment).values()}
        )
        assert max(load.values(), default=0) <= self.context.policy.rebuilds_per_disk
        for volume, segment in moving:
            if self.rng.random() < 0.6:
                self._complete(volume, segment)
        return self.context.balancing.has_work

    def settle(self) -> list[tuple[Volume, Disk, Disk]]:
        """Returns the moves until nothing is left to do."""
        self.moves = []
        assert any(not self.round() and not self.round() for _ in range(ROUNDS_MAX))
        return self.moves

    def rebalance(self) -> list[tuple[Volume, Disk, Disk]]:
        job = rebalance(self.context, requests.Rebalance())
        moves = self.settle()
        assert self.records.jobs[job.id].state is JobState.DONE
        return moves

    def local_segments(self) -> set[tuple[str, int]]:
        return {
            (volume.name, segment.index)
            for volume in self.records.volumes.values()
            for segment in volume.segments
            if volume.local_copy and volume.home in {disk.node for disk in self._disks(segment)}
        }


@pytest.mark.parametrize("seed", SEEDS)
def test_rebalancing_ends_and_a_second_run_moves_nothing(seed: int) -> None:
    cluster = RandomCluster(seed)
    cluster.settle()
    planned = plan_rebalance(cluster.context, requests.PlanRebalance())
    moves = cluster.rebalance()
    assert bool(moves) == bool(planned.legs)
    for volume, source, target in moves:
        assert target.sector_bytes == source.sector_bytes
        assert volume.disk_class in ("", target.disk_class)
        assert volume.disk_class or volume.local_copy or target.disk_class == source.disk_class
    assert plan_rebalance(cluster.context, requests.PlanRebalance()).legs == 0
    assert not any("even that out" in note for note in placement_notes(cluster.context))
    assert cluster.rebalance() == []


@pytest.mark.parametrize("seed", SEEDS)
def test_local_copies_and_rebalancing_do_not_undo_each_other(seed: int) -> None:
    cluster = RandomCluster(seed)
    for volume in list(cluster.records.volumes.values()):  # a class outranks a local copy
        cluster.records.put(replace(volume, disk_class=""))
    cluster.settle()
    local = cluster.local_segments()
    attachments = {volume.id: volume.attachment for volume in cluster.records.volumes.values()}
    for volume in list(cluster.records.volumes.values()):
        if cluster.rng.random() < 0.5:
            cluster.records.put(replace(volume, attachment=None))
    cluster.rebalance()
    assert cluster.local_segments() >= local
    for volume_id, attachment in attachments.items():
        cluster.records.put(replace(cluster.records.volumes[volume_id], attachment=attachment))
    cluster.rebalance()
    assert cluster.local_segments() >= local
    assert cluster.settle() == cluster.rebalance() == []


@pytest.mark.parametrize("seed", SEEDS)
def test_search_that_takes_many_rounds_finds_all_moves(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(balance, "_STEPS", 3)
    cluster = RandomCluster(seed)
    for volume in list(cluster.records.volumes.values()):
        cluster.records.put(replace(volume, local_copy=False))
    cluster.rebalance()
    assert plan_rebalance(cluster.context, requests.PlanRebalance()).legs == 0


@pytest.mark.parametrize("seed", SEEDS)
def test_disks_end_within_the_gap_if_any_leg_may_go_anywhere(seed: int) -> None:
    cluster = RandomCluster(seed)
    records = cluster.records
    for record in (*records.volumes.values(), *records.extents.values()):
        records.delete(record)
    for disk in list(records.disks.values()):
        records.put(replace(disk, disk_class="ssd", sector_bytes=512, node=NodeId("n0")))
    records.put(replace(records.the_cluster(), copies_apart=FailureDomain.DISK))
    new = list(records.disks.values())[3:]
    for disk in new:
        records.delete(disk)
    for number in range(20):
        create_volume(cluster.context, requests.CreateVolume(name=f"v{number}", size_bytes=8 * MIB))
        records.put(replace(records.volume(f"v{number}"), state=VolumeState.AVAILABLE))
    cluster._prepare_extents()
    for disk in new:
        records.put(disk)
    cluster.rebalance()
    used = records.indexes.used_bytes
    levels = [used.get(disk.id, 0) / disk.size_bytes for disk in records.disks.values()]
    assert max(levels) - min(levels) <= GAP + 14 / 256  # legs are 14 MiB long
