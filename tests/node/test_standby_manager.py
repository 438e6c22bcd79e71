"""Two real daemons keep a copy of the records over TLS, and take over from each other."""

import sqlite3
from contextlib import closing

import pytest

from tests.node.site_fixtures import Site, site
from vastskyd.model.api import views
from vastskyd.peers import hub

__all__ = ["site"]


def stored_volumes(site: Site, host: str, database: str) -> list[bytes]:
    with closing(sqlite3.connect(site.state(host) / database)) as connection:
        query = "SELECT key FROM record WHERE kind = 'volumes' ORDER BY key"
        return [key for (key,) in connection.execute(query)]


def is_paired(status: views.ClusterStatus) -> bool:
    return status.standby_copy == "synchronized" and status.health == "ok"


async def test_the_copy_arrives_and_becomes_the_database(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def is_silent(addresses: tuple[str, ...], *_: object) -> bool:
        """The loopback refuses connections even for a host that is off."""
        return all(site.address(host) not in addresses for host in site.hosts)

    monkeypatch.setattr(hub, "is_silent", is_silent)
    await site.create("host1", "host2")
    await site.run("host1", "cluster set --standby-manager host2")
    await site.run("host1", "volume create later 64M")
    volumes = stored_volumes(site, "host1", "manager.db")
    assert len(volumes) == 2
    assert stored_volumes(site, "host2", "pair/copy.db") == volumes
    assert "host1 is running" in await site.run("host2", "cluster take-over --yes", fails=True)

    for former, new in (("host1", "host2"), ("host2", "host1")):
        await site.power_off(former)
        await site.run(new, "cluster take-over --yes")
        assert (await site.status(new)).manager == new
        assert stored_volumes(site, new, "manager.db") == volumes
        await site.run(new, "cluster token")  # it has the CA
        await site.start(former)
        await site.until(new, is_paired)
        assert stored_volumes(site, former, "pair/copy.db") == volumes
        assert not (site.state(former) / "manager.db").exists()
