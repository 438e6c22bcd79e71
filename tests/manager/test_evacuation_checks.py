"""Tests that checking where a host's legs can go needs few searches, and stays exact."""

from itertools import cycle, product
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from tools.bench import scale
from vastskyd.manager.rules.hosts import switch_off
from vastskyd.manager.rules.hosts.switch_off import legs_of
from vastskyd.manager.rules.legs.migration import host_shortages, volumes_without_space
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space import leg_placement
from vastskyd.model.api import requests
from vastskyd.model.cluster.maintenance import NEVER_S, Maintenance
from vastskyd.model.cluster.records import Layout
from vastskyd.model.state.capabilities import Capability
from vastskyd.model.units import GIB
from vastskyd.store.sqlite import SqliteStore

NODE = scale.node_id(1)


async def cluster(path: Path, volumes: int, nodes: int) -> scale.Bench:
    scale.fill(store := SqliteStore(path), volumes, nodes)
    bench = scale.Bench(nodes, store)
    await bench.connect()
    store.close()
    return bench


@pytest.mark.parametrize("nodes", [3, 5], ids=["stuck", "movable"])
async def test_searches_do_not_grow_with_the_volumes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, nodes: int
) -> None:
    benches = [await cluster(tmp_path / str(n), n, nodes) for n in (20, 100)]
    space_on, lookups = PlanningContext.space_on, list[int]()

    def counted(*arguments: Any) -> Any:
        lookups[-1] += 1
        return space_on(*arguments)

    monkeypatch.setattr(PlanningContext, "space_on", counted)
    for bench in benches:
        lookups.append(0)
        await bench.ask(requests.MaintainNode(node=NODE, empty=True, dry_run=True))
    assert 0 < lookups[1] < 2 * lookups[0]


async def test_dry_run_examines_the_legs_once(tmp_path: Path) -> None:
    bench = await cluster(tmp_path / "db", 20, 5)
    with patch.object(switch_off, "volumes_without_space", wraps=volumes_without_space) as check:
        await bench.ask(requests.MaintainNode(node=NODE, empty=True, dry_run=True))
    assert check.call_count == 1


async def test_legs_that_differ_are_checked_separately(tmp_path: Path) -> None:
    context = (await cluster(tmp_path / "db", 60, 4)).manager._context()
    records, node = context.records, context.records.nodes[NODE]
    records.update(node, maintenance=Maintenance(until_s=NEVER_S, empty=True))
    late = scale.node_id(0)
    context.node_status[late] = replace(context.node_status[late], lacks=(Capability.REPORTED,))
    kinds = cycle([*product((GIB, 5000 * GIB), (Layout.RAID1, Layout.MIRROR)), (GIB, Layout.RAID1)])
    for volume, (length_bytes, layout) in zip(list(records.volumes.values()), kinds, strict=False):
        segment = replace(volume.segments[0], length_bytes=length_bytes)
        records.update(volume, layout=layout, segments=(segment,))
    legs, spaces = list(legs_of(context, node)), context.free_spaces()
    stuck = [
        volume
        for volume, segment, leg in legs
        if not leg_placement.place_elsewhere(context, volume, segment, leg.extent, spaces)
    ]
    assert volumes_without_space(context, *records.disks_of(NODE)) == stuck
    (unsupported,) = host_shortages(context, legs).values()
    assert unsupported == {each[0].name for each in legs if host_shortages(context, [each])}
    assert len(unsupported) < len(stuck) < len(legs)
