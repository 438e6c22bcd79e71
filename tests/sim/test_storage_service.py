"""The storage role over the fake ports, by documents of a manager that may be out of date."""

import asyncio

import msgspec
import pytest

from tests.sim.fixtures.storage_host import (
    EXTENT,
    HEAD,
    LENGTH,
    OTHER,
    START_GRAIN,
    VOLUME,
    Store,
    sim,
    spec,
)
from vastskyd.model.device_names import LegName, extent_dm_name
from vastskyd.model.errors import UnreachableError
from vastskyd.model.export_names import export_name
from vastskyd.model.ids import ClusterId, ExtentId, NodeId
from vastskyd.model.state.desired_state import (
    ExtentPresence,
    ExtentSpec,
)
from vastskyd.model.state.reported_state import (
    DiskCondition,
    ExtentCondition,
)
from vastskyd.model.units import MIB
from vastskyd.ports.transport import Export, ExportServer
from vastskyd.storage.service import StorageRole

# --- epochs -----------------------------------------------------------------------------------


def test_the_epoch_is_on_the_disk_before_it_is_reported() -> None:
    async def body(store: Store) -> None:
        await store.converged(spec(epoch=3))
        status = await store.converged(spec(epoch=4, key="l"))
        record = store.on_disk()
        assert record is not None
        assert (status.epoch, record.epoch) == (4, 4)
        assert [export.epoch for export in await store.exports()] == [4]

    sim(body)


def test_old_epoch_is_no_longer_exported() -> None:
    """The document is of a manager that lost its last records, or was overtaken."""

    async def body(store: Store) -> None:
        await store.converged(spec(epoch=4))
        store.host.kill_export_server(HEAD)
        store.begin()
        status = await store.converged(spec(epoch=3))
        assert await store.exports() == ()
        record = store.on_disk()
        assert record is not None
        assert (status.epoch, record.epoch, status.exported_to) == (4, 4, None)

    sim(body)


@pytest.mark.parametrize(
    "after",
    [spec(epoch=4), spec(epoch=3, key="l"), spec(epoch=3, head=OTHER), spec(epoch=3, head=None)],
    ids=["epoch", "key", "head", "nobody"],
)
def test_exports_are_removed_when_their_epoch_ends(after: ExtentSpec) -> None:
    async def body(store: Store) -> None:
        await store.converged(spec(epoch=3))
        (old,) = await store.exports()
        report = await store.told(after)
        assert old not in await store.exports()
        (status,) = report.extents
        assert status.epoch == max(3, after.epoch)

    sim(body)


def test_locally_used_extent_is_not_exported() -> None:
    """Its own head was told to take that stack down, and has not yet: until then it may write,
    and the epoch is not fenced."""

    async def body(store: Store) -> None:
        await store.converged(spec(epoch=3, head=None))
        leg = LegName(VOLUME, 0, EXTENT, 3)
        dm = store.ports.kernel.dm
        extent = next(d for d in await dm.devices() if d.name == extent_dm_name(EXTENT))
        await dm.ensure_leg(leg, (extent.device,), LENGTH)
        status = await store.converged(spec(epoch=4))
        assert await store.exports() == ()
        assert status.epoch == 3
        await dm.remove(leg.dm_name())
        status = await store.converged(spec(epoch=4))
        assert (status.epoch, status.exported_to) == (4, HEAD)

    sim(body)


# --- wipes ------------------------------------------------------------------------------------


def grains_of_extent() -> range:
    return range(START_GRAIN, START_GRAIN + LENGTH // MIB)


def test_an_extent_is_ready_and_served_once_it_is_wiped() -> None:
    async def body(store: Store) -> None:
        store.media.data |= dict.fromkeys(grains_of_extent(), 99)
        for _ in range(100):
            (status,) = (await store.told(spec())).extents
            left = [grain for grain in grains_of_extent() if store.media.data.get(grain)]
            record = store.on_disk()
            assert record is not None
            if left:
                assert status.condition is ExtentCondition.PREPARING
                assert record.state == "preparing"
                assert await store.exports() == ()
            elif status.condition is ExtentCondition.READY:
                break
            await asyncio.sleep(0.002)
        assert not left
        assert status.condition is ExtentCondition.READY
        assert [export.name for export in await store.exports()] == [export_name(EXTENT, "k")]

    sim(body)


def test_a_released_extent_is_wiped_before_it_is_gone() -> None:
    async def body(store: Store) -> None:
        await store.converged(spec())
        store.media.data |= dict.fromkeys(grains_of_extent(), 99)
        freed = msgspec.structs.replace(spec(head=None, epoch=0), presence=ExtentPresence.ABSENT)
        for _ in range(100):
            (status,) = (await store.told(freed)).extents
            left = [grain for grain in grains_of_extent() if store.media.data.get(grain)]
            if left:
                assert status.condition is ExtentCondition.WIPING
                assert store.on_disk() is not None
            elif status.condition is ExtentCondition.GONE:
                break
            await asyncio.sleep(0.002)
        assert not left
        assert status.condition is ExtentCondition.GONE
        assert store.on_disk() is None

    sim(body)


def test_interrupted_wipe_restarts() -> None:
    async def body(store: Store) -> None:
        store.media.data |= dict.fromkeys(grains_of_extent(), 99)
        await store.told(spec())
        await asyncio.sleep(0.004)
        await store.role.stop()
        store.host.power_cut()
        store.host.power_on()
        assert any(store.media.data.get(grain) for grain in grains_of_extent())
        store.begin()
        status = await store.converged(spec())
        assert status.condition is ExtentCondition.READY
        assert not any(store.media.data.get(grain) for grain in grains_of_extent())

    sim(body)


# --- foreign disks ----------------------------------------------------------------------------


def test_a_disk_with_something_on_it_is_refused_unless_told_to_wipe() -> None:
    """Whatever the manager thought: it may have looked before somebody made a file system."""

    async def body(store: Store) -> None:
        store.media.found = "ext4 filesystem"
        store.media.data[2] = 77
        report = await store.told(enrol=True)
        assert [disk.condition for disk in report.disks] == [DiskCondition.REFUSED]
        assert "ext4 filesystem" in report.disks[0].message
        assert (store.media.found, store.media.data) == ("ext4 filesystem", {2: 77})
        assert not store.media.is_member()
        report = await store.told(enrol=True, wipe=True)
        assert [disk.condition for disk in report.disks] == [DiskCondition.PRESENT]

    sim(body, enrolled=False)


def test_a_disk_of_another_cluster_is_refused() -> None:
    async def body(store: Store) -> None:
        before = list(store.media.slots)
        store.role = StorageRole(
            ClusterId("f" * 16), "other", store.ports.kernel, store.ports.exports,
            store.ports.disks, store.ports.smart, store.ports.clock, 0.0, lambda: None,
        )  # fmt: skip
        report = await store.told(enrol=True)
        assert [disk.condition for disk in report.disks] == [DiskCondition.REFUSED]
        assert store.media.slots == before

    sim(body)


@pytest.mark.parametrize("answers", [True, False], ids=["says it runs", "says nothing"])
def test_stuck_server_does_not_block_the_others(answers: bool) -> None:
    """To end one may take 45 s: the others' heads would lose their legs meanwhile."""

    async def body(store: Store) -> None:
        await store.told(spec(), spec_of_other())
        exports = store.ports.exports
        seen, running, stop = exports.exports, exports.running, exports.stop_server
        stopped: list[NodeId] = []

        async def stuck() -> tuple[Export, ...]:
            if HEAD in stopped:
                return await seen()
            raise UnreachableError("it does not answer")

        async def which() -> tuple[ExportServer, ...]:
            return tuple(e for e in await running() if answers or e.head != HEAD)

        async def noted(head: NodeId) -> None:
            stopped.append(head)
            await stop(head)

        exports.exports, exports.running = stuck, which  # type: ignore[method-assign]
        exports.stop_server = noted  # type: ignore[method-assign]
        await store.told(spec(), spec_of_other())
        assert sorted(stopped) == ([HEAD, OTHER] if answers else [HEAD])

    sim(body)


def spec_of_other() -> ExtentSpec:
    other = spec(head=OTHER, key="o")
    there = (START_GRAIN + LENGTH // MIB) * MIB
    return msgspec.structs.replace(other, id=ExtentId("f" * 16), offset_bytes=there)


def test_server_whose_second_start_timed_out_is_configured_later(monkeypatch) -> None:
    async def body(store: Store) -> None:
        async def times_out(server: ExportServer) -> None:
            monkeypatch.undo()
            await store.ports.exports.ensure_server(msgspec.structs.replace(server, port=0))
            raise UnreachableError("the unit runs, but does not listen yet")

        async def add(*arguments, **options) -> None:
            ports.extend(server.port for server in await store.ports.exports.running())
            await real_add(*arguments, **options)

        await store.converged(spec())
        await store.converged(spec(head=None))
        monkeypatch.setattr(store.ports.exports, "ensure_server", times_out)
        ports, real_add, store.ports.exports.add = [], store.ports.exports.add, add
        await store.converged(spec(epoch=2))
        assert ports == [10900], "an export was added to the unconfigured server"
        assert [server.port for server in await store.ports.exports.running()] == [10900]

    sim(body)
