"""Tests the CSI driver with dead nodes, and with steps that its callers omit."""

import asyncio
import itertools
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from tests.drivers.csi_client import BLOCK, MOUNT, SHARED, new_volume
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.csi import SLOW_POLICY, Driver, restoring, run_drivers, slow_clones
from tests.sim.sharing import HEADS, TWO_HOSTS
from vastskyd.drivers.csi.service import status_of
from vastskyd.model import errors
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.units import GIB, MIB


@pytest.mark.default_cases("stage")
@pytest.mark.parametrize("step", ["stage", "stage on the head", "publish on a user"])
def test_cut_off_user_is_fenced_before_a_pod_starts(tmp_path: Path, step: str) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        third, hosts = Driver(cluster, "h3", tmp_path), cluster.world.hosts
        await first.create("v", SHARED)
        for driver in (first, second) if step == "stage" else (first, second, third):
            await driver.stage("v", SHARED)
        await second.publish("v", SHARED)
        cluster.world.partition("h2")
        late = cluster.spawn(cluster.checker.write("h2", "v", 1))
        await asyncio.sleep(15)
        driver = first if "head" in step else third
        await (driver.stage if "stage" in step else driver.publish)("v", SHARED)
        assert [use.node for use in cluster.state_of("v").uses] == ["h1", "h3"]
        await hosts["h3"].write("v", 1, 7)
        cluster.world.heal()
        assert not await late
        assert await hosts["h3"].read("v", 1) == 7

    run_drivers(tmp_path, body)


def test_restart_of_a_daemon_does_not_fence_its_pod(tmp_path: Path) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        await first.create("v", SHARED)
        for driver in (first, second):
            await driver.publish("v", SHARED)
        cluster.world.kill_daemon("h2", down_s=10)
        await asyncio.sleep(1)
        await first.publish("v", SHARED, "another")
        assert [use.node for use in cluster.state_of("v").uses] == ["h1", "h2"]

    run_drivers(tmp_path, body)


async def use_a_copy(cluster: SimCluster, first: Driver, second: Driver, capability: Any) -> None:
    await first.create("v", capability, mib=16)
    await first.publish("v", capability)
    await cluster.world.hosts["h1"].write("v", 15, 7)
    snapshot = await second("CreateSnapshot", name="s", source_volume_id="v")
    await second.create("c", mib=16, **restoring(snapshot))
    await second.publish("c")


@pytest.mark.default_cases("exclusive-two-hosts")
@pytest.mark.parametrize("shape", [HEADS, TWO_HOSTS], ids=["apart", "two-hosts"])
@pytest.mark.parametrize("capability", [BLOCK, SHARED], ids=["exclusive", "shared"])
@slow_clones
def test_copy_outlives_the_node_of_its_source(tmp_path: Path, capability: Any, shape: Any) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        await use_a_copy(cluster, first, second, capability)
        cluster.world.power_cut("h1")
        async with asyncio.timeout(60):
            assert await cluster.world.hosts["h2"].read("c", 15) == 7
        await second.publish("v", capability)
        assert await cluster.world.hosts["h2"].read("v", 15) == 7

    run_drivers(tmp_path, body, shape, policy=SLOW_POLICY)


@slow_clones
def test_source_stays_while_its_copy_can_read_it(tmp_path: Path) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        await use_a_copy(cluster, first, second, BLOCK)
        await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=60))
        cluster.world.kill_daemon("h1", down_s=100)
        await asyncio.sleep(90)
        assert cluster.state_of("v").pool.clones
        assert await cluster.checker.write("h1", "v", 0)

    run_drivers(tmp_path, body, policy=SLOW_POLICY)


@pytest.mark.default_cases("restore-shared")
@pytest.mark.parametrize("capability", [BLOCK, SHARED], ids=["exclusive", "shared"])
@pytest.mark.parametrize("work", ["restore", "clone", "snapshot", "expansion"])
def test_dead_node_blocks_no_request(tmp_path: Path, work: str, capability: Any) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        await first.create("v", capability)
        await first.publish("v", capability)
        assert await cluster.checker.write("h1", "v", 1)
        content = restoring(await second("CreateSnapshot", name="s", source_volume_id="v"))
        cluster.world.power_cut("h1")
        async with asyncio.timeout(90):
            if work == "snapshot":
                await second("CreateSnapshot", name="t", source_volume_id="v")
            elif work == "expansion":
                size = {"required_bytes": 24 * MIB}
                await second("ControllerExpandVolume", volume_id="v", capacity_range=size)
            else:
                volume = {"volume_content_source": {"volume": {"volume_id": "v"}}}
                await second.create("c", **(content if work == "restore" else volume))
        await second.publish("v", capability)
        await cluster.checker.read_all("h2", "v")

    run_drivers(tmp_path, body)


def test_other_volumes_wait_for_their_dead_head(tmp_path: Path) -> None:
    async def body(cluster: SimCluster, *_: Driver) -> None:
        await cluster.create("v")
        await cluster.attach("v", "h1")
        cluster.world.power_cut("h1")
        await cluster.start_job(requests.CreateSnapshot(volume="v", name="s"))
        await asyncio.sleep(120)
        assert cluster.owner("v") == "h1"

    run_drivers(tmp_path, body)


@pytest.mark.parametrize("capability", [MOUNT, pytest.param(BLOCK, marks=pytest.mark.long)])
def test_only_a_forgotten_volume_is_unstaged(tmp_path: Path, capability: Any) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        await first.create("by-hand", capability)
        await first.create("v", capability)
        await first.publish("v", capability)
        await cluster.attach("by-hand", "h1")
        first.restart()
        sweeping = cluster.spawn(first.service.unstage_forgotten())
        await asyncio.sleep(200)
        assert len(first.devices.mounts_of("v")) == (1 if capability is BLOCK else 2)
        await first.unpublish()
        await asyncio.sleep(100)
        assert first.has_device("v")
        await cluster.until("it is released", 100, lambda: not cluster.owner("v"))
        assert first.has_device("by-hand")
        await second.stage("v", capability)
        await second.unstage("v")
        await first.publish("v", capability)  # its kubelet takes the volume for staged
        assert await cluster.checker.write("h1", "v", 0)
        sweeping.cancel()

    run_drivers(tmp_path, body, TWO_HOSTS)


def test_mounted_volume_needs_no_manager(tmp_path: Path) -> None:
    async def body(cluster: SimCluster, first: Driver, _: Driver) -> None:
        await first.create("v", MOUNT)
        await first.stage("v", MOUNT)
        cluster.world.power_cut("m")
        await first.stage("v", MOUNT)
        await first.publish("v", MOUNT)

    run_drivers(tmp_path, body)


@pytest.mark.parametrize("thin", ["false", pytest.param("true", marks=pytest.mark.long)])
def test_impossible_expansion_is_final(tmp_path: Path, thin: str) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        async def expand(size_bytes: int) -> None:
            size = {"required_bytes": size_bytes}
            await driver("ControllerExpandVolume", volume_id="v", capacity_range=size)

        await driver.create("v", parameters={"thin": thin})
        for size_bytes in (2**61,) if thin == "true" else (2048 * GIB, 2**61):
            with pytest.raises(errors.VastskyError) as refusal:
                await expand(size_bytes)
            assert status_of("ControllerExpandVolume", refusal.value).name == "OUT_OF_RANGE"
        await expand(24 * MIB)
        assert status_of("ControllerExpandVolume", errors.BusyError("")).name == "ABORTED"

    run_drivers(tmp_path, body, TWO_HOSTS)


def test_deleted_volume_remains_only_for_the_listed_snapshots(tmp_path: Path) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        await driver.create("v")
        await driver.stage()
        snapshot = await driver("CreateSnapshot", name="s", source_volume_id="v")
        await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=60))
        await cluster.until(
            "two are due", 90, lambda: len(cluster.state_of("v").pool.snapshots) > 2
        )
        with suppress(errors.BusyError):
            await driver("DeleteVolume", volume_id="v")
        assert len((await cluster.volume("v")).snapshots) == 3
        await driver.unstage("v")
        await driver("DeleteVolume", volume_id="v")
        handle = {"snapshot_id": snapshot["snapshot"]["snapshot_id"]}
        for fields in (handle, {"source_volume_id": "v"}, handle | {"source_volume_id": "v"}):
            assert (await driver("ListSnapshots", **fields))["entries"] == [snapshot]
        assert not (await driver("ListSnapshots", source_volume_id="no such volume"))["entries"]
        await driver("DeleteSnapshot", **handle)
        await cluster.until("no volume is left", 60, lambda: not cluster.state().volumes)

    run_drivers(tmp_path, body, TWO_HOSTS)


def test_claim_with_several_modes_is_shared(tmp_path: Path) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        once = BLOCK | {"access_mode": {"mode": 7}}
        await first.create("v", volume_capabilities=[once, SHARED], parameters={"fsType": "ext4"})
        static = {"name": "static", "size_bytes": 8 * MIB, "labels": ("csi=block",)}
        await cluster.do(requests.CreateVolume(shared=True, **static))
        for driver in (first, second):
            await driver.publish("v", once)
        await first.stage("static", once)
        with pytest.raises(errors.BusyError):
            await second.stage("static", once)

    run_drivers(tmp_path, body, TWO_HOSTS)


async def outcome(driver: Driver, method: str, **fields: Any) -> str:
    try:
        await driver(method, **fields)
    except errors.VastskyError as error:
        return str(status_of(method, error).name)
    return "OK"


@pytest.mark.default_cases("new")
@pytest.mark.parametrize("origin", ["new", "one copy", "linear", "raid1", "mirror", "raid5"])
def test_no_combination_of_parameters_is_retried_for_ever(tmp_path: Path, origin: str) -> None:
    choices = {
        "copies": ("1", "2"),
        "layout": tuple(Layout),
        "cache": ("write-back",),
        **dict.fromkeys(("local-copy", "encrypt", "thin"), ("true",)),
    }

    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        async def ask_without_effect(request: Any, answer: Any) -> Any:
            if not isinstance(request, requests.JobRequest):
                return await cluster.ask(request)
            await cluster.ask(replace(request, dry_run=True))
            raise errors.NotFoundError("accepted")

        fields = new_volume("v", BLOCK)
        if origin == "one copy":
            await cluster.ask(requests.SetClusterCopies(copies=1))
        elif origin != "new":
            await driver.create("source", parameters={"layout": origin})
            fields["volume_content_source"] = {"volume": {"volume_id": "source"}}
        driver.ask, seen = ask_without_effect, set()
        for values in itertools.product(*(("", *each) for each in choices.values())):
            parameters = {key: str(v) for key, v in zip(choices, values, strict=True) if v}
            seen.add(await outcome(driver, "CreateVolume", parameters=parameters, **fields))
            assert seen <= {"NOT_FOUND", "INVALID_ARGUMENT", "RESOURCE_EXHAUSTED"}, parameters
        assert {"NOT_FOUND", "INVALID_ARGUMENT"} <= seen

    run_drivers(tmp_path, body)


def test_only_limits_that_clear_by_themselves_are_retried(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in ("manager.commands.snapshots", "drivers.csi.controller"):
        monkeypatch.setattr(f"vastskyd.{module}.SNAPSHOTS_MAX", 1)
    monkeypatch.setattr("vastskyd.manager.commands.clones.CLONES_MAX", 0)

    async def body(_: SimCluster, driver: Driver, __: Driver) -> None:
        await driver.create("v")
        answer = await driver("CreateSnapshot", name="a", source_volume_id="v")
        for name, code in (("a", "OK"), ("b", "RESOURCE_EXHAUSTED")):
            assert await outcome(driver, "CreateSnapshot", name=name, source_volume_id="v") == code
        possible = {"cache": "write-back", "local-copy": "true"}
        clone = new_volume("copy", BLOCK, parameters=possible, **restoring(answer))
        assert await outcome(driver, "CreateVolume", **clone) == "ABORTED"

    run_drivers(tmp_path, body, TWO_HOSTS)
