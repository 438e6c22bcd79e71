"""Tests the CSI driver's guarantees in the simulated cluster."""

import asyncio
import itertools
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.drivers.csi_client import BLOCK, MOUNT, SHARED, new_volume
from tests.sim import backups
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.csi import Driver, restoring, run_drivers, staging
from tests.sim.fixtures.snapshots import fail_steps
from tests.sim.sharing import TWO_HOSTS
from vastskyd.drivers.csi.catalog import CLUSTER_KEY, NODE_KEY, UNFORMATTED_LABEL
from vastskyd.drivers.csi.service import status_of
from vastskyd.model import errors
from vastskyd.model.api import requests, views
from vastskyd.model.units import MIB

Run = Callable[..., None]


@pytest.fixture
def run(tmp_path: Path) -> Run:
    return partial(run_drivers, tmp_path)


@pytest.mark.parametrize("points", [3, pytest.param(None, marks=pytest.mark.long)])
def test_interrupted_and_repeated_calls_leak_nothing(run: Run, points: int | None) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        async def call(method: str, **fields: Any) -> Any:
            driver.fails_at = driver.asked + point
            try:
                await driver(method, **fields)
            except errors.FailedError as error:
                codes.add(status_of(method, error).name)
            driver.fails_at = 0
            answer = await driver(method, **fields)
            assert await driver(method, **fields) == answer
            return answer

        for point in [points] if points else itertools.count(1):  # noqa: B007
            codes: set[str] = set()
            await call("CreateVolume", **new_volume("v", BLOCK))
            await call("NodeStageVolume", volume_capability=BLOCK, **staging("v"))
            await cluster.world.hosts["h1"].write("v", 1, 7)
            snapshot = await call("CreateSnapshot", name="s", source_volume_id="v")
            await cluster.world.hosts["h1"].write("v", 1, 8)
            size = {"required_bytes": 24 * MIB}
            await call("ControllerExpandVolume", volume_id="v", capacity_range=size)
            assert (await cluster.volume("v")).size_bytes == 24 * MIB
            await call("NodeUnstageVolume", **staging("v"))
            await call("DeleteVolume", volume_id="v")
            await call("CreateVolume", **new_volume("c", BLOCK, 20, **restoring(snapshot)))
            await call("DeleteSnapshot", snapshot_id=snapshot["snapshot"]["snapshot_id"])
            await driver.create("c", mib=20, **restoring(snapshot))
            await driver.stage("c")
            assert await cluster.world.hosts["h1"].read("c", 1) == 7
            await call("NodeUnstageVolume", **staging("c"))
            await call("DeleteVolume", volume_id="c")
            await cluster.until("no volume is left", 120, lambda: not cluster.state().volumes)
            if not codes:
                break
            assert codes == {"UNAVAILABLE"}

    run(body, TWO_HOSTS)


def test_cancelled_call_completes_and_is_not_overtaken(run: Run) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        await driver.create("v")
        staging = asyncio.ensure_future(driver.stage())
        await asyncio.sleep(0)
        staging.cancel()
        with pytest.raises(errors.ConflictError, match="in progress"):
            await driver.unstage("v")
        await cluster.until("it is attached", 30, lambda: driver.has_device("v"))

    run(body, TWO_HOSTS)


@pytest.mark.parametrize("capability", [BLOCK, SHARED], ids=["exclusive", "shared"])
def test_only_a_dead_node_loses_its_volume(run: Run, capability: Any) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        await first.create("v", capability)
        await first.stage("v", capability)
        await cluster.world.hosts["h1"].write("v", 1, 7)
        with pytest.raises(errors.BusyError, match="attached on h1"):
            await second.stage("v", BLOCK | {"access_mode": {"mode": 6}})
        await second.unstage("v")
        assert first.has_device("v")
        cluster.world.power_cut("h1")
        async with asyncio.timeout(30):  # leaves 15 of the 45 s for real devices
            await second.stage("v", capability)
            assert await cluster.world.hosts["h2"].read("v", 1) == 7

    run(body)


@pytest.mark.parametrize("capability", [BLOCK, SHARED], ids=["exclusive", "shared"])
def test_volume_of_a_dead_node_can_be_deleted(run: Run, capability: Any) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        await first.create("v", capability)
        await first.stage("v", capability)
        for _ in range(2):
            with pytest.raises(errors.BusyError, match="attached on h1"):
                await second("DeleteVolume", volume_id="v")
        cluster.world.power_cut("h1")
        await asyncio.sleep(45)
        for point in range(1, 30):
            second.fails_at = second.asked + point
            with suppress(errors.FailedError):
                await second("DeleteVolume", volume_id="v")
        assert not cluster.state().volumes

    run(body)


@pytest.mark.parametrize("fits", [True, False])
def test_thin_clone_is_returned_only_with_its_space(run: Run, fits: bool) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        await driver.create("v", mib=200, parameters={"thin": "true", "copies": "3"})
        await driver.stage()
        for number in range(20):
            await cluster.world.hosts["h1"].write("v", number, 7)
        snapshot = await driver("CreateSnapshot", name="s", source_volume_id="v")
        fail_steps(cluster, 5)
        cloning = asyncio.ensure_future(driver.create("c", mib=200, **restoring(snapshot)))
        await cluster.until("it is recorded", 5, lambda: len(cluster.state().volumes) == 2)
        first = cluster.state_of("c").segments
        if fits:
            await cloning
            assert len(cluster.state_of("c").segments) > len(first)
        else:
            for host in ("s2", "s3"):  # two of three copies would suffice
                cluster.world.power_cut(host)
            with pytest.raises(errors.NoSpaceError, match="clone c is deleted"):
                await cloning

    run(body)


def test_only_the_first_start_after_a_boot_releases_volumes(run: Run) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        await cluster.create("foreign")
        await cluster.attach("foreign", "h1")
        await first("DeleteVolume", volume_id="foreign")
        await first.unstage("foreign")
        await first.create("v")
        await first.create("shared", SHARED)
        await first.stage()
        for driver in (second, first):
            await driver.stage("shared", SHARED)
        assert first.has_device("v")
        first.marker.unlink()
        await first.node.release_after_boot()
        await second.stage()
        await cluster.until("it is released", 30, lambda: not first.has_device("shared"))
        assert first.has_device("foreign")
        assert second.has_device("shared")

    run(body, TWO_HOSTS)


def test_copy_may_be_formatted_only_if_its_source_was_blank(run: Run) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        cloning = {"volume_content_source": {"volume": {"volume_id": "v"}}}
        await driver.create("v", MOUNT)
        await driver.create("early-clone", MOUNT, **cloning)
        early = await driver("CreateSnapshot", name="early", source_volume_id="v")
        await cluster.ask(requests.SetLabels(volume="v", add=(), remove=(UNFORMATTED_LABEL,)))
        assert await driver("CreateSnapshot", name="early", source_volume_id="v") == early
        late = await driver("CreateSnapshot", name="late", source_volume_id="v")
        await driver.create("late-clone", MOUNT, **cloning)
        await driver.create("early", MOUNT, **restoring(early))
        await driver.create("late", MOUNT, **restoring(late))
        blank = await cluster.ask(requests.ListVolumes(labels=(UNFORMATTED_LABEL,)))
        assert [each.name for each in blank.volumes] == ["early", "early-clone"]
        with pytest.raises(errors.InvalidError, match="parameter encrypt"):
            await driver.create("secret", MOUNT, parameters={"encrypt": "true"}, **cloning)
        page = await driver("ListSnapshots", max_entries=1)
        rest = await driver("ListSnapshots", starting_token=page["next_token"])
        assert page["entries"] + rest["entries"] in ([early, late], [late, early])

    run(body, TWO_HOSTS)


def test_page_of_snapshots_fetches_only_its_volumes(run: Run) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        for name in "abcde":
            await driver.create(name, parameters={"thin": "true"})
        for number, name in enumerate("aaabde"):
            await cluster.do(requests.CreateSnapshot(volume=name, name=f"s{number}"))
        whole, ask, fetched = await driver("ListSnapshots"), driver.ask, []

        async def counted(request: object, answer: type) -> object:
            found = await ask(request, answer)
            fetched.extend(found.volumes if answer is views.VolumeList else ())
            return found

        driver.ask, token = counted, ""
        for first in (0, 2, 4):
            fetched.clear()
            page = await driver("ListSnapshots", max_entries=2, starting_token=token)
            assert page["entries"] == whole["entries"][first : first + 2]
            assert len(fetched) <= 3
            token = page["next_token"]
        assert not token

    run(body, TWO_HOSTS)


def test_parameters_and_topology_reach_the_volume(run: Run) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        parameters = {"copies": "1", "thin": "true", "csi.storage.k8s.io/pvc/name": "data"}
        for node in ("s3", "s1"):
            near = {"preferred": [{"segments": {NODE_KEY: node}}]}
            await driver.create(node, parameters=parameters, accessibility_requirements=near)
            volume = await cluster.volume(node)
            assert [leg.node for leg in volume.segments[0].legs] == [node]
            assert (volume.thin, volume.labels[0]) == (True, "claim=data")
        with pytest.raises(errors.ExistsError):
            await driver.create("s1")
        parity = {"layout": "raid5"}
        await driver.create("parity", parameters=parity)
        assert (await cluster.volume("parity")).parity_legs == 1
        sizes = [await driver("GetCapacity", parameters=each) for each in (parity, {"copies": "5"})]
        assert sizes[0]["available_capacity"] > sizes[1]["available_capacity"] == 0
        elsewhere = {"requisite": [{"segments": {CLUSTER_KEY: "other"}}]}
        with pytest.raises(errors.NoSpaceError):
            await driver.create("v", accessibility_requirements=elsewhere)

    run(body)


@pytest.mark.long
def test_200_concurrent_claims_complete(run: Run) -> None:
    async def body(cluster: SimCluster, *drivers: Driver) -> None:
        async def claim(number: int) -> bool:
            await drivers[0].create(name := f"pvc-{number}", mib=8)
            await drivers[number % 2].stage(name)
            return drivers[number % 2].has_device(name)

        async with asyncio.timeout(120):
            assert all(await asyncio.gather(*map(claim, range(200))))

    run(body)


def test_claim_follows_its_replacement_by_a_restore(run: Run) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        await driver.create("v")
        await backups.add_target(cluster)
        await cluster.do(backups.BACK_UP)
        await cluster.do(requests.RestoreBackup(backup="v", name="restored"))
        restored = cluster.state_of("restored").id
        await cluster.ask(requests.ReplaceVolume(volume="v", replacement="restored"))
        await driver.stage()
        assert cluster.state().volumes[restored].user_attachment().head == "h1"

    run(body)


def test_lost_claim_is_found_among_the_backups_and_restored(run: Run) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        await first.create("v", MOUNT, parameters={"csi.storage.k8s.io/pvc/name": "data"})
        await first.stage("v", MOUNT)
        await cluster.world.hosts["h1"].write("v", 1, 7)
        await backups.add_target(cluster)
        await cluster.do(backups.BACK_UP)
        await first.unstage()
        await first("DeleteVolume", volume_id="v")
        (backup,) = (await cluster.ask(requests.ListBackups())).backups
        assert {"claim=data", "csi=ext4"} < set(backup.labels)
        await cluster.do(requests.RestoreBackup(backup=backup.name, name="new"))
        assert not (await cluster.volume("new")).labels
        await cluster.do(requests.SetVolume(volume="new", add_labels=("csi=ext4",)))
        await second.publish("new", MOUNT)
        assert await cluster.world.hosts["h2"].read("new", 1) == 7

    run(body, TWO_HOSTS)
