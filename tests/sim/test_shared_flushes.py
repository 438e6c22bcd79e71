"""The devices of a shared volume pass flushes on once a device below them needs that.

Only a volume that was attached without adapters lacks a cache at first.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import pytest
from msgspec.structs import replace

from tests.sim import sharing
from tests.sim.fixtures.caches import with_caches
from tests.sim.fixtures.releases import omit_adapters
from tests.sim.sharing import TWO_HOSTS, Rig, device_of, move
from vastskyd.head.observer import observe
from vastskyd.head.planning.use_actions import ReloadLink, RetryLink
from vastskyd.head.planning.uses import plan_use
from vastskyd.head.service import HeadRole
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.device_names import LinkName, UseName
from vastskyd.model.ids import NodeId
from vastskyd.model.state.use_state import UseSpec
from vastskyd.simulator.kernel.devicemapper.device import DmBlock
from vastskyd.simulator.kernel.devicemapper.dm import FakeDm
from vastskyd.simulator.kernel.devicemapper.pools import FakeThinPools

Change = Callable[[Rig], Awaitable[object]]


async def start(rig: Rig, *, encrypted: bool = False) -> tuple[DmBlock, DmBlock]:
    """Returns the top device and the link of a volume whose only leg is on its head h1."""
    omit_adapters(rig.world)
    if encrypted:
        for host in TWO_HOSTS:
            await rig.cluster.load_key(host)
    await rig.start("h1", copies=1, near="h1", encrypt=encrypted)
    top = device_of(rig.cluster, "h1")
    assert top is not None
    (link,) = top.below()
    assert isinstance(link, DmBlock)
    return top, link


async def snapshot(rig: Rig) -> None:
    await rig.cluster.do(requests.CreateSnapshot(volume="v", name="s"))


async def second_copy(rig: Rig) -> None:
    await rig.cluster.do(requests.SetCopies(volume="v", copies=2))


async def other_head(rig: Rig) -> None:
    await rig.cluster.do(move("h2"))


def record_loads(monkeypatch: pytest.MonkeyPatch, *, inherits: bool = True) -> list[DmBlock]:
    """Returns a list that receives each device of a use whose table is loaded from now on."""
    load, loaded = DmBlock.load, []

    def recording(self: DmBlock, *arguments: Any) -> None:
        load(self, *arguments)
        if UseName.parse(self.uuid) or LinkName.parse(self.uuid):
            loaded.append(self)
            self._has_cache &= inherits

    monkeypatch.setattr(DmBlock, "load", recording)
    return loaded


@pytest.mark.parametrize(
    ("change", "encrypted"),
    [(snapshot, False), (snapshot, True), (second_copy, False), (other_head, False)],
)
def test_devices_inherit_a_new_cache(
    monkeypatch: pytest.MonkeyPatch, change: Change, encrypted: bool
) -> None:
    async def body(rig: Rig) -> None:
        top, link = await start(rig, encrypted=encrypted)
        assert not top.has_cache()
        loaded = record_loads(monkeypatch)
        await change(rig)
        await asyncio.sleep(10)
        assert top.has_cache()
        assert loaded == [link, top]
        await rig.all_proceed()

    sharing.run(body, TWO_HOSTS)


def test_first_snapshot_waits_for_the_reloads(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(rig: Rig) -> None:
        top, _ = await start(rig)
        swap, take, passed = FakeDm._swap, FakeThinPools.take_step, []

        async def slow(*arguments: Any) -> None:
            await asyncio.sleep(2)
            await swap(*arguments)

        async def recording(*arguments: Any) -> None:
            passed.append(top.has_cache())
            await take(*arguments)

        monkeypatch.setattr(FakeDm, "_swap", staticmethod(slow))
        monkeypatch.setattr(FakeThinPools, "take_step", recording)
        await snapshot(rig)
        assert passed == [True]

    sharing.run(body, TWO_HOSTS)


def test_reload_without_effect_is_not_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(rig: Rig) -> None:
        _, link = await start(rig)
        loaded = record_loads(monkeypatch, inherits=False)
        await snapshot(rig)
        await asyncio.sleep(20)
        assert loaded == [link]

    sharing.run(body, TWO_HOSTS)


def test_reload_waits_for_a_working_path() -> None:
    async def body(rig: Rig) -> None:
        await start(rig)
        observed = await observe(rig.world.ports("h1").kernel)
        ((name, seen),), (base,) = observed.uses.items(), observed.volumes.values()
        assert seen.link is not None
        spec = UseSpec(
            volume=name.volume, number=name.number, name="v", size_bytes=base.size_bytes,
            attached=True, head=NodeId("h1"), epoch=base.epoch, encryption=Encryption.NONE,
        )  # fmt: skip
        plan = partial(plan_use, spec, cut=(), reloads={base.device, seen.link.device})
        failed = replace(seen, link=replace(seen.link, failed=True))
        assert [type(each) for each in plan(seen, base).actions] == [ReloadLink]
        assert [type(each) for each in plan(failed, base).actions] == [RetryLink]
        assert not plan(seen, base, is_paused=True).actions
        assert not plan(seen, None).actions

    sharing.run(body, TWO_HOSTS)


def test_devices_with_a_cache_are_not_reloaded(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(rig: Rig) -> None:
        with_caches(rig.world)
        await start(rig)
        loaded = record_loads(monkeypatch)
        await snapshot(rig)
        await asyncio.sleep(10)
        assert not loaded

    sharing.run(body, TWO_HOSTS)


def test_snapshot_waits_if_a_reload_ends_during_an_observation(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def body(rig: Rig) -> None:
        top, _ = await start(rig)
        swap, take, look = FakeDm._swap, FakeThinPools.take_step, HeadRole._examine
        passed = []

        async def slow_swap(*arguments: Any) -> None:
            await asyncio.sleep(2)
            await swap(*arguments)

        async def late_look(head: HeadRole, *arguments: Any) -> None:
            if head._uses.busy:
                await asyncio.sleep(3)
            await look(head, *arguments)

        async def recording(*arguments: Any) -> None:
            passed.append(top.has_cache())
            await take(*arguments)

        monkeypatch.setattr(FakeDm, "_swap", staticmethod(slow_swap))
        monkeypatch.setattr(HeadRole, "_examine", late_look)
        monkeypatch.setattr(FakeThinPools, "take_step", recording)
        await snapshot(rig)
        assert passed == [True]

    sharing.run(body, TWO_HOSTS)
