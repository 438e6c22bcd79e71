"""Tests claims that the CSI driver provides as NFS shares."""

import asyncio
import itertools
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.drivers.csi_client import FILES, MOUNT, SHARED, new_volume, request_for
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.csi import Driver, restoring, run_drivers
from tests.sim.fixtures.releases import run_previous
from tests.sim.shares import served, share_view
from tests.sim.sharing import TWO_HOSTS
from vastskyd.drivers.csi import arguments, packet_filter
from vastskyd.drivers.csi.service import status_of
from vastskyd.model import errors
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.policies import VolumePolicy
from vastskyd.model.units import MIB

Run = Callable[..., None]
CLASS = {"share-addresses": "192.0.2.100-192.0.2.102/24", "share-clients": "192.0.2.0/28"}
CLONING = {"volume_content_source": {"volume": {"volume_id": "v"}}}
long = partial(pytest.param, marks=pytest.mark.long)


@pytest.fixture
def run(tmp_path: Path) -> Run:
    return partial(run_drivers, tmp_path)


def at(addresses: str) -> dict[str, str]:
    return CLASS | {"share-addresses": addresses}


def names(cluster: SimCluster) -> list[str]:
    return sorted(each.name for each in cluster.state().volumes.values())


@pytest.mark.parametrize(
    ("capability", "parameters", "reason"),
    [
        (FILES, {}, "needs share-addresses and share-clients"),
        (MOUNT, {"share-clients": "192.0.2.1"}, "needs share-addresses"),
        (FILES | {"mount": {"fs_type": "ext4"}}, {}, "several nodes"),
        (FILES | {"mount": {"fs_type": "ext4"}}, CLASS, "cannot provide ext4"),
        (SHARED, CLASS, "cannot provide block"),
        (FILES, CLASS | {"read-iops": "9"}, "read-iops does not apply"),
        (FILES, CLASS | {"share-clients": ""}, "not an IP network"),
        (FILES, CLASS | {"share-clients": "192.0.2.1,node2"}, "'node2' is not"),
        (FILES | {"mount": {"mount_flags": ["hard", "noresvport"]}}, CLASS, "option noresvport"),
        (FILES | {"mount": {"mount_flags": ["resvport,noresvport"]}}, CLASS, "option noresvport"),
        (FILES, at("192.0.2.0/24"), "not a range"),
        (FILES, at("192.0.2.9-192.0.2.9"), "not a range"),
        (FILES, at("192.0.2.9-192.0.2.8/24"), "not a range"),
        (FILES, at("192.0.1.9-192.0.2.9/24"), "not a range"),
        (FILES, at("192.0.2.9-192.0.2.255/24"), "not a range"),
        (FILES, at("192.0.2.9-2001:db8::9/64"), "not a range"),
    ],
)
def test_wrong_class_is_refused(capability: Any, parameters: Any, reason: str) -> None:
    def check() -> None:
        request = request_for("CreateVolume", new_volume("v", capability, parameters=parameters))
        arguments.check_parameters(request.parameters)
        arguments.new_access(request.volume_capabilities, request.parameters)

    with pytest.raises(errors.InvalidError, match=reason):
        check()


@pytest.mark.parametrize("crashed", [False, long(True)])
def test_claim_is_mounted_twice_and_deleted_only_without_clients(run: Run, crashed: bool) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        await first.create("v", FILES, parameters=CLASS | {"copies": "1"})
        share = await share_view(cluster, "v")
        assert served(cluster, share.head, "v")
        assert share.nfs == (views.NfsAccess(network="192.0.2.0/28", root_squash=False),)
        assert (len(share.standby), (await cluster.volume("v")).copies) == (1, 1)
        reader = {"mount": {"mount_flags": ["noatime"]}, "access_mode": {"mode": 3}}
        for driver, capability in 2 * [(first, FILES), (second, reader)]:
            await driver.stage("v", capability)
            await driver.publish("v", capability)
        assert [*first.devices.shares.values()] == [(share.nfs_source, ("rw",))]
        assert [*second.devices.shares.values()] == [(share.nfs_source, ("noatime", "ro"))]
        with pytest.raises(errors.ExistsError, match="another access mode"):
            await second.publish("v", FILES)
        with pytest.raises(errors.BusyError, match="one writer"):
            await first.publish("v", FILES | {"access_mode": {"mode": 6}}, "other")
        async with asyncio.timeout(10):
            while "usage" not in (stats := await second.stats()):  # noqa: ASYNC110
                await asyncio.sleep(0.1)
        assert stats["usage"][0]["total"] == stats["usage"][0]["available"] == 16 * MIB
        assert not stats["volume_condition"]["abnormal"]
        for driver in (first, second):
            await driver.node.release_after_boot()
            await driver.unpublish()
            await driver.unstage()
            assert not driver.devices.shares
        clients = cluster.world.hosts[share.head].kernel.initiators
        clients[share.id] = ("192.0.2.1",)
        await asyncio.sleep(6)
        with pytest.raises(errors.BusyError, match="still mounted"):
            await first("DeleteVolume", volume_id="v")
        assert served(cluster, share.head, "v")
        if crashed:
            await cluster.do(requests.DetachVolume(volume="v"))
        else:
            clients.clear()
        await first("DeleteVolume", volume_id="v")
        assert not names(cluster)

    run(body, TWO_HOSTS)


@pytest.mark.parametrize("source", [{}, long(CLONING)], ids=["new", "clones"])
def test_concurrent_claims_get_the_free_addresses_or_no_volume(run: Run, source: Any) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        await driver.create("v", FILES, parameters=CLASS)
        calls = (driver.create(name, FILES, parameters=CLASS, **source) for name in "abcd")
        answers = await asyncio.gather(*calls, return_exceptions=True)
        refusals = [each for each in answers if isinstance(each, Exception)]
        assert [type(each) for each in refusals] == 2 * [errors.NoSpaceError]
        assert "192.0.2.100 to 192.0.2.102 are in use" in str(refusals[0])
        found = sorted(each.serving.ip for each in cluster.state().volumes.values())
        assert found == [f"192.0.2.{n}" for n in (100, 101, 102)]

    run(body, TWO_HOSTS)


def answer(cluster: SimCluster, *numbers: int) -> None:
    for host in cluster.world.hosts.values():
        host.kernel.neighbours = {f"192.0.2.{n}": "02:00:00:00:00:07" for n in numbers}


def test_a_claim_skips_the_addresses_for_which_a_machine_answers(run: Run) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        answer(cluster, 100, 102)
        await driver.create("v", FILES, parameters=CLASS)
        assert (await share_view(cluster, "v")).nfs_source == "192.0.2.101:/v"

    run(body, TWO_HOSTS)


@pytest.mark.parametrize("last", [102, 199])
def test_a_network_that_answers_for_all_addresses_needs_a_parameter(run: Run, last: int) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        answer(cluster, *range(100, 200))
        parameters = at(f"192.0.2.100-192.0.2.{last}/24")
        with pytest.raises(errors.NoSpaceError, match="is in use"):
            await driver.create("v", FILES, parameters=parameters)
        assert not cluster.state().volumes
        await driver.create("v", FILES, parameters=parameters | {"share-force-address": "true"})
        assert served(cluster, (await share_view(cluster, "v")).head, "v")

    run(body, TWO_HOSTS)


def test_a_forced_address_needs_no_upgrade_of_the_other_hosts(run: Run, monkeypatch) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        answer(cluster, *range(100, 200))
        await driver.create("v", FILES, parameters=CLASS | {"share-force-address": "true"})
        assert served(cluster, (await share_view(cluster, "v")).head, "v")

    run_previous(monkeypatch, {"h1"})
    run(body, TWO_HOSTS)


def test_refusal_leaves_no_new_volume_but_keeps_a_used_one(run: Run) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        for host in cluster.world.hosts.values():
            host.kernel.networks = ("192.0.2.0/24",)
        await asyncio.sleep(15)
        await driver.create("v", FILES, parameters=CLASS)
        await driver.create("used", FILES, parameters=CLASS, **CLONING)
        await cluster.ask(requests.UnshareVolume(volume="used"))
        await cluster.do(requests.DetachVolume(volume="used"))
        elsewhere = at("198.51.100.1-198.51.100.9/24")
        for name, source in (("new", {}), ("clone", CLONING), ("used", CLONING)):
            with pytest.raises(errors.InvalidError, match="has no interface in"):
                await driver.create(name, FILES, parameters=elsewhere, **source)
        with pytest.raises(errors.InvalidError, match="must be a share too"):
            await driver.create("plain", MOUNT, **CLONING)
        assert names(cluster) == ["used", "v"]

    run(body, TWO_HOSTS)


@pytest.mark.long
def test_interrupted_and_repeated_calls_leak_nothing(run: Run) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        async def call(method: str, **fields: Any) -> Any:
            driver.fails_at = driver.asked + point
            try:
                await driver(method, **fields)
            except errors.FailedError as error:
                codes.add(status_of(method, error).name)
            driver.fails_at = 0
            return await driver(method, **fields)

        for point in itertools.count(1):  # noqa: B007
            codes: set[str] = set()
            await call("CreateVolume", **new_volume("v", FILES, parameters=CLASS))
            await cluster.world.hosts[(await cluster.volume("v")).head].write("v", 1, 7)
            snapshot = await call("CreateSnapshot", name="s", source_volume_id="v")
            size = {"required_bytes": 24 * MIB}
            grown = await call("ControllerExpandVolume", volume_id="v", capacity_range=size)
            assert grown == {"capacity_bytes": 24 * MIB, "node_expansion_required": False}
            await call("DeleteVolume", volume_id="v")
            await call("CreateVolume", **new_volume("c", parameters=CLASS, **restoring(snapshot)))
            assert served(cluster, head := (await cluster.volume("c")).head, "c")
            assert await cluster.world.hosts[head].read("c", 1) == 7
            await call("DeleteSnapshot", snapshot_id=snapshot["snapshot"]["snapshot_id"])
            await call("DeleteVolume", volume_id="c")
            await cluster.until("no volume is left", 120, lambda: not names(cluster))
            if not codes:
                break
            assert codes == {"UNAVAILABLE"}

    run(body, TWO_HOSTS)


@pytest.mark.parametrize("after_s", [0, long(7), long(30)])
def test_claim_is_deleted_after_its_head_has_died(run: Run, after_s: int) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        await first.create("v", FILES, parameters=CLASS)
        cluster.world.power_cut(head := (await cluster.volume("v")).head)
        await asyncio.sleep(after_s)
        async with asyncio.timeout(90):
            await (second if head == "h1" else first)("DeleteVolume", volume_id="v")
        assert not names(cluster)

    run(body)


@pytest.mark.parametrize(("crashed", "after_s"), [(True, 6), long(True, 0), long(False, 0)])
def test_mounted_claim_is_kept_while_its_head_changes(
    run: Run, crashed: bool, after_s: int
) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        await first.create("v", FILES, parameters=CLASS)
        share, hosts = await share_view(cluster, "v"), cluster.world.hosts
        hosts[share.head].kernel.initiators[share.id] = ("192.0.2.1",)
        await asyncio.sleep(6)
        if crashed:
            cluster.world.power_cut(share.head)
        await asyncio.sleep(after_s)
        driver = second if share.head == "h1" else first
        deletion = asyncio.create_task(driver("DeleteVolume", volume_id="v"))
        await asyncio.sleep(0.1)
        if not crashed:
            await cluster.do(requests.MaintainNode(node=share.head))
        await asyncio.sleep(30)  # an idle client reconnects late
        assert names(cluster) == ["v"]
        hosts[(await cluster.volume("v")).head].kernel.initiators[share.id] = ("192.0.2.1",)
        with pytest.raises(errors.BusyError, match="still mounted"):
            await deletion

    run(body)


@pytest.mark.long
def test_mounted_claim_needs_no_manager_and_a_stopped_one_is_reported(run: Run) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        ipv6 = at("2001:db8::1-2001:db8::ffff:0:0/64") | {"share-clients": "2001:db8::/64"}
        await driver.create("v", FILES, parameters=ipv6)
        await driver.publish("v", FILES)
        await cluster.do(requests.DetachVolume(volume="v"))
        stats = await driver.stats()
        assert stats["volume_condition"]["abnormal"]
        assert "usage" not in stats  # an unknown space must not seem to be used up
        status = (await driver("ControllerGetVolume", volume_id="v"))["status"]
        assert status["volume_condition"]["abnormal"]
        with pytest.raises(errors.BusyError, match="not served"):
            await driver.publish("v", FILES, "other")
        cluster.world.power_cut("h2")
        await driver.stage("v", FILES)
        await driver.publish("v", FILES)
        with pytest.raises(errors.UnreachableError):
            await driver.publish("v", FILES, "other")

    run(body, TWO_HOSTS)


def test_deletion_fails_while_the_volume_is_served_otherwise(run: Run) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        await driver.create("v", FILES, parameters=CLASS)
        await cluster.ask(requests.UnshareVolume(volume="v"))
        await cluster.ask(requests.ServeMount(volume="v"))
        with pytest.raises(errors.BusyError, match="attached"):
            await driver("DeleteVolume", volume_id="v")
        await cluster.do(requests.DetachVolume(volume="v"))
        await driver("DeleteVolume", volume_id="v")
        assert not names(cluster)

    run(body, TWO_HOSTS)


def test_share_does_not_take_the_address_of_a_listed_client(run: Run) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        parameters = CLASS | {"share-clients": "192.0.2.100/30,192.0.2.101,192.0.2.102/32"}
        await driver.create("v", FILES, parameters=parameters)
        assert (await share_view(cluster, "v")).address == "192.0.2.100/24"
        with pytest.raises(errors.NoSpaceError, match="are in use"):
            await driver.create("w", FILES, parameters=parameters)

    run(body, TWO_HOSTS)


def test_protected_clone_is_kept_and_reports_why_it_is_not_shared(run: Run) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        await driver.create("v", FILES, parameters=CLASS)
        await cluster.ask(requests.CreatePolicy(policy=VolumePolicy(name="all", protected=True)))
        wrong = CLASS | {"share-clients": "2001:db8::1"}
        with pytest.raises(errors.ConflictError, match="cannot reach the IPv4 address"):
            await driver.create("c", FILES, parameters=wrong, **CLONING)
        await driver.create("c", FILES, parameters=CLASS, **CLONING)
        assert served(cluster, (await cluster.volume("c")).head, "c")

    run(body, TWO_HOSTS)


class RecordedFilter(packet_filter.ShareFilter):
    rules, is_broken = "", False

    async def _load(self, script: str) -> None:
        if self.is_broken:
            raise errors.DeviceError("nft is missing")
        self.rules = script


def test_every_node_filters_the_addresses_of_claims(run: Run, tmp_path: Path) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        def covers(shares: RecordedFilter) -> bool:
            return "daddr { 192.0.2.100 }" in shares.rules

        shares = RecordedFilter(second, tmp_path / "shares")
        following = cluster.spawn(shares.follow())
        await asyncio.sleep(10)
        assert not shares.rules
        await first.create("v", FILES, parameters=at("192.0.2.100-192.0.2.100/24"))
        await cluster.until("it is covered", packet_filter.POLL_S + 1, lambda: covers(shares))
        rebooted = RecordedFilter(None, tmp_path / "shares")
        await rebooted.restore()
        assert covers(rebooted)
        shares.rules, shares.is_broken = "", True
        await asyncio.sleep(2 * packet_filter.REFRESH_S)
        shares.is_broken = False
        await cluster.until("it is restored", packet_filter.POLL_S + 1, lambda: covers(shares))
        await cluster.do(requests.DeleteShare(volume="v"))
        await cluster.until("it is gone", 10, lambda: shares.rules == packet_filter.ruleset(()))
        following.cancel()

    run(body)


@pytest.mark.long
@pytest.mark.parametrize("is_repeated", [False, True])
@pytest.mark.parametrize("source", [{}, CLONING], ids=["new", "clone"])
def test_a_claim_admits_the_nodes_only_once_they_filter_it(
    run: Run, tmp_path: Path, source: Any, is_repeated: bool
) -> None:
    async def body(cluster: SimCluster, first: Driver, second: Driver) -> None:
        def networks() -> list[str]:
            volume = cluster.state().volume_named("w")
            return (
                [n.network for n in volume.serving.share.nfs] if volume and volume.serving else []
            )

        await first.create("v", FILES, parameters=at("192.0.2.100-192.0.2.100/24"))
        shares = RecordedFilter(second, tmp_path / "shares")
        following = cluster.spawn(shares.follow())
        parameters = at("192.0.2.101-192.0.2.101/24")
        creating = cluster.spawn(first.create("w", FILES, parameters=parameters, **source))
        if is_repeated:
            await cluster.until("it is recorded", 60, networks)
            await second.create("w", FILES, parameters=parameters, **source)
        await cluster.until("it admits the nodes", 60, lambda: networks() == ["192.0.2.0/28"])
        assert "192.0.2.101" in shares.rules
        await creating
        (admitted,) = served(cluster, (await share_view(cluster, "w")).head, "w").serving.share.nfs
        assert (admitted.network, admitted.root_squash) == ("192.0.2.0/28", False)
        following.cancel()

    run(body, TWO_HOSTS)
