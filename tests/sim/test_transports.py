"""Volumes whose legs are reached by iSCSI or NVMe, and volumes that change their transport."""

import asyncio

import pytest

from tests.sim.cluster import TOGETHER, SimCluster
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.volumes import at_the_end, attached
from tests.sim.shapes import simulated
from vastskyd.cli.commands.status import _data_path
from vastskyd.manager.commands import transports
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Encryption, Layout, Transport
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.write_cache import WriteCache

HEAD = "h1"
KERNEL_TARGETS = [Transport.ISCSI, Transport.NVME]


def plain() -> SimCluster:
    return SimCluster(11, encryption=Encryption.NONE)


async def by(cluster: SimCluster, transport: Transport) -> bool:
    """Whether all legs on other hosts are connected by it."""
    status = await cluster.ask(requests.ListVolumes(volume="v"))
    assert status.volumes[0].transport is transport
    paths = await cluster.world.ports(HEAD).kernel.initiator.paths()
    alive = [path for path in paths if path.alive]
    return bool(alive) and {path.transport for path in alive} == {transport}


@pytest.mark.default_cases("1")
@pytest.mark.parametrize("copies", [1, 3])
@simulated(plain)
async def test_a_volume_in_use_changes_its_transport_and_back(
    cluster: SimCluster, copies: int
) -> None:
    await attached(cluster, copies, HEAD)
    for transport in (Transport.ISCSI, Transport.NVME, Transport.NBD):
        request = requests.SetVolumeTransport(volume="v", transport=transport)
        await cluster.ask(request)
        await cluster.until(f"it is reached by {transport}", 60, lambda t=transport: by(cluster, t))
        await cluster.until("it is whole", 30, cluster.redundant)
    await at_the_end(cluster, HEAD)


@pytest.mark.parametrize("transport", KERNEL_TARGETS)
@simulated(plain)
async def test_new_volumes_have_the_transport_of_the_cluster(
    cluster: SimCluster, transport: Transport
) -> None:
    await cluster.ask(requests.SetClusterTransport(transport=transport))
    await attached(cluster, 2, HEAD)
    assert await by(cluster, transport)
    await at_the_end(cluster, HEAD)


@pytest.mark.parametrize("transport", KERNEL_TARGETS)
@simulated(lambda: SimCluster(12))
async def test_an_encrypted_cluster_has_nbd_only(cluster: SimCluster, transport: Transport) -> None:
    for request in (
        requests.SetClusterTransport(transport=transport),
        requests.CreateVolume(name="v", size_bytes=1 << 26, transport=transport),
    ):
        with pytest.raises(ConflictError, match=f"{transport.label} does not encrypt"):
            await cluster.ask(request)


@pytest.mark.parametrize("transport", KERNEL_TARGETS)
@simulated(plain)
async def test_acknowledged_write_survives_a_targets_power_loss(
    cluster: SimCluster, transport: Transport
) -> None:
    hosts = cluster.world.hosts.values()
    for media in (media for host in hosts for media in host.media):
        media.cache = WriteCache()
    await cluster.ask(requests.SetClusterTransport(transport=transport))
    await attached(cluster, 2, HEAD)
    # A leg that restarts alone would get its recent writes from the other one.
    for names in (("s1",), ("s2",), ("s1", "s2", "s3")):
        for name in names:
            cluster.world.power_cut(name)
        await asyncio.sleep(3)
        for name in names:
            cluster.power_on(name)
        await cluster.until("it is whole", 120, cluster.redundant)
        await cluster.checker.read_all(HEAD, "v")
    await at_the_end(cluster, HEAD)


@pytest.mark.parametrize("force", [False, True])
@simulated(lambda: SimCluster(11, TOGETHER, encryption=Encryption.NONE))
async def test_only_manager_is_not_switched_off_during_a_transport_change(
    cluster: SimCluster, force: bool
) -> None:
    """A leg that changes its transport cannot reconnect without the manager."""
    await cluster.create(copies=3)
    await cluster.attach(head="n2")
    await cluster.ask(requests.SetVolumeTransport(volume="v", transport=Transport.ISCSI))
    await cluster.do(requests.MaintainNode(node="n1", force=force))
    assert "change of volume v is paused" in str((await cluster.status()).notes)
    cluster.world.power_cut("n1")
    async with asyncio.timeout(30):
        assert await cluster.checker.write("n2", "v", 0)
    cluster.power_on("n1")
    await cluster.ask(requests.ResumeNode(node="n1"))

    def is_changed() -> bool:
        legs = (leg for each in cluster.state_of("v").segments for leg in each.legs)
        return all(leg.transport is Transport.ISCSI for leg in legs)

    await cluster.until("the change is complete", 120, is_changed)


@simulated(plain)
async def test_one_leg_at_a_time_changes_its_transport(cluster: SimCluster) -> None:
    await attached(cluster, 3, HEAD)
    ways: set[tuple[Transport, ...]] = set()

    async def all_by_iscsi() -> bool:
        volume = cluster.state().volumes.values()
        legs = [leg.transport for each in volume for part in each.segments for leg in part.legs]
        ways.add(tuple(sorted(legs)))
        return set(legs) == {Transport.ISCSI}

    request = requests.SetVolumeTransport(volume="v", transport=Transport.ISCSI)
    await all_by_iscsi()
    await cluster.ask(request)
    await cluster.until("all legs are reached by iSCSI", 60, all_by_iscsi)
    assert len(ways) > 2, ways  # not all at once
    await at_the_end(cluster, HEAD)


@pytest.mark.parametrize("transport", KERNEL_TARGETS)
@simulated(plain)
async def test_volumes_keep_their_transport_when_the_records_are_rebuilt(
    cluster: SimCluster, transport: Transport
) -> None:
    await cluster.ask(requests.SetClusterTransport(transport=transport))
    await attached(cluster, 2, HEAD)
    await lose(cluster)
    await recover(cluster)
    await cluster.until("it is whole", 60, cluster.redundant)
    assert await by(cluster, transport)
    await at_the_end(cluster, HEAD)


ALLOW, FORBID = (requests.SetUnencryptedTransports(allowed=each) for each in (True, False))


async def data_path(cluster: SimCluster) -> str:
    return _data_path(await cluster.status())


@pytest.mark.parametrize(
    ("transport", "label"), [(Transport.ISCSI, "iSCSI"), (Transport.NVME, "NVMe/TCP")]
)
@simulated(lambda: SimCluster(12))
async def test_permission_lasts_while_a_leg_is_unencrypted(cluster, transport, label):
    await attached(cluster, 3, HEAD)
    await cluster.ask(ALLOW)
    assert await data_path(cluster) == "encrypted (TLS); unencrypted transports are allowed"
    for wanted in (transport, Transport.NBD):
        await cluster.ask(requests.SetVolumeTransport(volume="v", transport=wanted))
        assert await data_path(cluster) == f"encrypted (TLS), except 1 volume over {label}"
        with pytest.raises(ConflictError, match="still used by volume v"):
            await cluster.ask(FORBID)
        await cluster.until(f"it uses {wanted}", 60, lambda t=wanted: by(cluster, t))
    await cluster.ask(FORBID)
    assert await data_path(cluster) == "encrypted (TLS)"
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(12))
async def test_dry_run_does_not_hide_an_unencrypted_volume(cluster):
    await cluster.ask(ALLOW)
    await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, transport=Transport.ISCSI))
    change = requests.SetVolumeTransport(volume="v", transport=Transport.NBD, dry_run=True)
    await cluster.ask(change)
    assert await data_path(cluster) == "encrypted (TLS), except 1 volume over iSCSI"


@simulated(lambda: SimCluster(12))
async def test_permission_and_default_change_in_one_request(cluster):
    both = requests.SetCluster
    await cluster.ask(both(allow_unencrypted_transports=True, transport=Transport.ISCSI))
    with pytest.raises(ConflictError, match="the default transport is iSCSI"):
        await cluster.ask(FORBID)
    await cluster.ask(both(allow_unencrypted_transports=False, transport=Transport.NBD))
    assert not (await cluster.status()).allow_unencrypted_transports


@simulated(plain)
async def test_cluster_without_tls_always_has_the_permission(cluster):
    await cluster.ask(ALLOW)
    with pytest.raises(ConflictError, match="no transport is encrypted"):
        await cluster.ask(FORBID)


@simulated(lambda: SimCluster(12))
async def test_clone_needs_the_permission_after_a_recovery(cluster):
    await cluster.ask(ALLOW)
    await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, transport=Transport.ISCSI))
    await cluster.attach("v", HEAD)
    await lose(cluster)
    await recover(cluster)
    with pytest.raises(ConflictError, match="iSCSI does not encrypt"):
        await cluster.ask(requests.CloneVolume(volume="v", name="w"))
    with pytest.raises(ConflictError, match="still used by volume v"):
        await cluster.ask(FORBID)
    await cluster.ask(ALLOW)
    await cluster.ask(requests.CloneVolume(volume="v", name="w"))


@simulated(lambda: SimCluster(12))
async def test_unencrypted_volume_is_reported_after_a_recovery(cluster):
    await cluster.ask(ALLOW)
    await cluster.ask(requests.SetClusterTransport(transport=Transport.ISCSI))
    await attached(cluster, 2, HEAD)
    await lose(cluster)
    await recover(cluster)
    assert await data_path(cluster) == "encrypted (TLS), except 1 volume over iSCSI"
    await at_the_end(cluster, HEAD)


MIRROR = {"size_bytes": 8 * MIB, "layout": Layout.MIRROR}


@simulated(plain)
async def test_no_request_combines_a_mirror_with_nvme(cluster: SimCluster) -> None:
    async def refuse(request) -> None:
        with pytest.raises(ConflictError, match="failed flush"):
            await cluster.ask(request)

    await cluster.ask(requests.SetClusterTransport(transport=Transport.NVME))
    await refuse(requests.CreateVolume(name="v", transport=Transport.NVME, **MIRROR))
    await cluster.create("w", 8 * MIB)
    await refuse(requests.SetLayout(volume="w", layout=Layout.MIRROR))
    await cluster.do(requests.CreateVolume(name="v", **MIRROR))
    assert cluster.state_of("v").transport is Transport.NBD
    to_nvme = requests.SetVolumeTransport(volume="v", transport=Transport.NVME)
    await refuse(to_nvme)
    await cluster.attach("v", HEAD)
    job = await cluster.start_job(requests.SetLayout(volume="v", layout=Layout.RAID1))
    await refuse(to_nvme)
    await cluster.job(job)
    await cluster.ask(to_nvme)


@simulated(plain)
async def test_existing_mirror_over_nvme_works_and_is_reported(
    cluster: SimCluster, monkeypatch
) -> None:
    with monkeypatch.context() as as_released:
        as_released.setattr(transports, "check_safe_transport", lambda _: None)
        await cluster.do(requests.CreateVolume(name="v", transport=Transport.NVME, **MIRROR))
    await cluster.attach("v", HEAD)
    await cluster.do(requests.SetCopies(volume="v", copies=3))
    await asyncio.sleep(10)
    assert await cluster.checker.write(HEAD, "v", 0)
    (problem,) = (await cluster.status()).problems
    assert "volume set v --transport nbd" in problem
    await cluster.ask(requests.SetVolumeTransport(volume="v", transport=Transport.NBD))
    await cluster.until("it uses NBD", 60, lambda: by(cluster, Transport.NBD))
    await cluster.until("it is whole", 60, cluster.redundant)
    assert not (await cluster.status()).problems
