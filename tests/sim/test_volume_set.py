"""Several settings of a volume change together, or not at all."""

import asyncio
from functools import partial
from typing import Any
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from tests.sim import shapes
from tests.sim.cluster import SimCluster
from tests.sim.shapes import simulated
from vastskyd.manager.state.space.balancing import Balancing
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import CacheMode, Encryption, Layout, Transport
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    InvalidError,
    NoSpaceError,
    NotFoundError,
    VastskyError,
)
from vastskyd.node.agent import NodeAgent

BACK = CacheMode.WRITE_BACK
CLUSTER = partial(shapes.converged, 1, 3, encryption=Encryption.NONE)


def set_volume(**settings: Any) -> requests.SetVolume:
    return requests.SetVolume(**{"volume": "v"} | settings)


async def refuse(
    cluster: SimCluster, error: type[VastskyError], text: str, **settings: Any
) -> None:
    """Checks that the settings, with a valid label, are refused and leave no trace."""

    def records() -> object:
        state = cluster.state()
        return dict(state.volumes), dict(state.extents), dict(state.jobs), dict(state.events)

    async def is_at_rest() -> bool:
        earlier = records()
        await asyncio.sleep(5)
        return records() == earlier

    await cluster.until("the rules have followed earlier requests", 60, is_at_rest)
    before = records()
    for dry_run in (True, False):
        with pytest.raises(error, match=text):
            await cluster.ask(set_volume(add_labels=("a",), dry_run=dry_run, **settings))
    assert records() == before, settings


@simulated(CLUSTER)
async def test_refused_combination_changes_nothing(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.attach()
    refused = partial(refuse, cluster)
    await refused(ConflictError, "its layout is mirror", cache=BACK, layout=Layout.MIRROR)
    await refused(ConflictError, "only one copy", cache=BACK, copies=1)
    await refused(ConflictError, "transport is iscsi", cache=BACK, transport=Transport.ISCSI)
    await refused(ConflictError, "no complete copy", local_copy=True, layout=Layout.RAID5)
    await refused(NoSpaceError, "host", cache=BACK, copies=4)
    await refused(NotFoundError, "typo", copies=3, standby=("typo",))
    await refused(InvalidError, "too short", copies=3, snapshot_every_s=1.0)
    await refused(BusyError, "is attached", shared=True)
    await refused(InvalidError, "class", copies=3, disk_class="")
    await refused(InvalidError, "require layout", legs=3)
    await refused(InvalidError, "requires snapshot_every_s", snapshot_keep=3)

    await cluster.do(set_volume(cache=BACK, local_copy=True))
    await refused(ConflictError, "its layout is mirror", cache=BACK, layout=Layout.MIRROR)
    await refused(ConflictError, "no complete copy", local_copy=True, layout=Layout.RAID5)


@simulated(CLUSTER)
async def test_setting_may_depend_on_another(cluster: SimCluster) -> None:
    await cluster.create(copies=1)
    await cluster.do(set_volume(transport=Transport.ISCSI))
    await cluster.attach()
    request = set_volume(
        cache=BACK, copies=2, transport=Transport.NBD, standby=("n2",), snapshot_every_s=3600.0
    )
    before = cluster.state_of("v")
    assert (await cluster.ask(replace(request, dry_run=True))).changed
    assert cluster.state_of("v") == before
    await cluster.do(request)
    volume = await cluster.volume("v")
    assert (volume.cache, volume.copies, volume.health) == (BACK, 2, "redundant")
    assert (volume.standby, volume.snapshot_keep) == (("n2",), 24)
    for again in (request, replace(request, dry_run=True), replace(request, copies=0)):
        assert not (await cluster.ask(again)).changed


def test_only_the_new_standby_heads_must_support_the_settings(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    content = NodeAgent._content

    def without_iscsi(agent: NodeAgent) -> object:
        revision, parts, problems = content(agent)
        only_nbd = {"transports": (Transport.NBD,)} if agent._node == "n3" else {}
        return revision, parts | only_nbd, problems

    monkeypatch.setattr(NodeAgent, "_content", without_iscsi)

    async def body(cluster: SimCluster) -> None:
        await cluster.create()
        await cluster.do(set_volume(standby=("n3",)))
        await refuse(cluster, ConflictError, "n3", transport=Transport.ISCSI)
        await cluster.do(set_volume(transport=Transport.ISCSI, standby=("n2",)))
        await refuse(cluster, ConflictError, "n3", standby=("n3",))
        await cluster.do(set_volume(transport=Transport.NBD, standby=("n3",)))

    shapes.simulate(body, CLUSTER)


@simulated(CLUSTER)
async def test_each_part_is_checked_against_the_restrictions(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.attach()
    await cluster.do(requests.CreateSnapshot(volume="v", name="s"))
    await cluster.detach()
    deleted = (await cluster.do(requests.DeleteVolume(volume="v", when_unused=True))).subject
    with pytest.raises(ConflictError, match="was deleted"):
        await cluster.ask(set_volume(volume=deleted, copies=3, cache=BACK))
    assert cluster.state_of(deleted).copies == 2
    await cluster.do(set_volume(volume=deleted, copies=3))


@simulated(CLUSTER)
async def test_dry_run_does_not_restart_the_search_for_moves(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await cluster.create()
    monkeypatch.setattr(Balancing, "restart", restart := Mock())
    await cluster.ask(set_volume(disk_class="", cache=BACK, dry_run=True))
    assert not restart.called
    await cluster.ask(set_volume(disk_class="", cache=BACK))
    assert restart.called
