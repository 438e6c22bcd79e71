"""Changes all addresses of a cluster, as docs/guide/maintenance.md describes it."""

import pytest

from tests.node.site_fixtures import Site, has_three_managers, site
from vastskyd.kernel.addresses import HostAddresses
from vastskyd.manager.state.cluster_state import read
from vastskyd.model.errors import DeviceError
from vastskyd.node.joining import rejoin
from vastskyd.store import identity_file

__all__ = ["site"]

HOSTS = ("host1", "host2", "host3")


async def move(site: Site, *numbers: int) -> None:
    site.moved = {f"host{i + 1}": f"127.0.0.{number}" for i, number in enumerate(numbers)}
    await site.power_off(*site.moved)
    await site.start(*site.moved)


async def write(site: Site) -> None:
    await site.run("host1", "volume attach data host2")
    await site.world.hosts["host2"].write("data", 0, 7)
    await site.world.hosts["host2"].flush("data")


async def test_stopped_cluster_starts_with_exchanged_addresses(site: Site) -> None:
    await site.create(*HOSTS)
    await write(site)
    await site.run("host1", "cluster stop --yes")
    await move(site, 2, 3, 1)
    assert "on every other host" in await site.join("host1", "host1")
    assert "belonged to node host3" in await site.join("host2", "host1")
    await site.join("host3", "host1")
    head = site.world.hosts["host2"]
    await site.until("host3", lambda now: now.health == "ok" and head.has_volume("data"))
    assert await head.read("data", 0) == 7


async def configure(site: Site) -> None:
    """Some of the volumes have no copy on host2, which becomes the only manager."""
    await site.create(*HOSTS, options="")
    await site.run("host1", "cluster set --default-copies 3")
    await site.run("host1", "policy create all --snapshot-every 1d --protect --standby host3")
    for name in "abc":
        await site.run("host1", f"volume create {name} 16M --copies 1 --label name={name}")
    await site.run("host1", "node set host3 --rack b")
    await write(site)


def settings(site: Site) -> object:
    records = read(site.world.shared.records.rows())
    cluster, volumes = records.the_cluster(), records.volumes.values()
    return (
        (cluster.copies, cluster.policies, cluster.sealing_key),
        {node.id: (node.rack, {*node.roles}) for node in records.nodes.values()},
        {v.name: (v.labels, v.schedule, v.protected, v.standby) for v in volumes},
    )


@pytest.mark.long
async def test_three_managers_keep_their_settings_after_a_planned_change(site: Site) -> None:
    await configure(site)
    before, head = settings(site), site.world.hosts["host2"]
    await site.run("host1", "cluster set --manager host2")
    await site.run("host2", "cluster stop --yes")
    await move(site, 11, 12, 13)
    for host in ("host2", "host1", "host3"):
        await site.join(host, "host2")
    await site.run("host2", "cluster set --manager host1 --manager host2 --manager host3")
    await site.until("host3", lambda now: now.health == "ok" and head.has_volume("data"))
    assert await head.read("data", 0) == 7
    assert settings(site) == before


@pytest.mark.long
async def test_three_managers_keep_their_settings_after_an_unplanned_change(site: Site) -> None:
    await configure(site)
    before = settings(site)
    site.world.shared.running.clear()  # the simulated etcd ignores addresses
    await move(site, 11, 12, 13)
    await site.run("host2", "cluster recover --again --allow-missing --yes")
    for host in ("host2", "host1", "host3"):
        await site.join(host, "host2")
    await site.until("host3", lambda now: has_three_managers(now) and now.health == "ok")
    await site.run("host3", "volume attach data host3")
    assert await site.world.hosts["host3"].read("data", 0) == 7
    assert settings(site) == before


async def test_manager_needs_a_valid_token_and_a_free_address(site: Site) -> None:
    await site.create("host1", "host2")
    join = f"join {await site.run('host1', 'cluster token')} --address 127.0.0."
    assert "is already node host1" in await site.run("host1", f"{join}1", fails=True)
    assert "belongs to node host2" in await site.run("host1", f"{join}2", fails=True)
    await site.run("host1", f"{join}9 --dry-run")
    await site.run("host1", "cluster token --revoke")
    assert "no longer knows the token" in await site.run("host1", f"{join}9", fails=True)
    assert "127.0.0.9" not in await site.run("host1", "node list --json")


async def test_lost_address_is_reported_until_the_change_is_complete(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise DeviceError("the disk is full")

    await site.create("host1")
    monkeypatch.setattr(rejoin, "can_bind", lambda _: False)
    has = HostAddresses.has
    monkeypatch.setattr(HostAddresses, "has", lambda here, a: has(here, a) and a != "127.0.0.1")
    await move(site, 11)
    with monkeypatch.context() as patch:
        patch.setattr(identity_file, "save", fail)
        await site.join("host1", "host1", fails=True)
    lost = "no longer has its address 127.0.0.1:"
    await site.until("host1", lambda now: lost in str(now.problems))
    assert str(site.hosts["host1"].local().problems).count(lost) == 1
    before = identity_file.load(site.state("host1"))
    assert "warning" not in await site.join("host1", "host1")
    site.hosts["host1"]._change_identity(before)  # as the former services may
    assert identity_file.load(site.state("host1")).addresses == ("127.0.0.11",)
    await site.until("host1", lambda now: now.health == "ok")
