"""A recovery during an upgrade: the lost hosts still run release 0.6.0, which has no histories."""

import msgspec
import pytest

from tests.sim.fixtures.majorities import (
    become_whole,
    heads_of,
    power_cut,
    read,
    recover_on,
    rejoined,
    three_hosts,
    write,
    written,
)
from tests.sim.fixtures.releases import run_older
from tests.sim.shapes import simulated
from tools.releases.history import RELEASES
from vastskyd.model.errors import InvalidError
from vastskyd.model.protocol.peer_requests import ApplyDesiredState, CompareHistory
from vastskyd.model.record import Record
from vastskyd.node.cluster_node import ClusterNode

RELEASE = "0.6.0"


def as_decoded(value):
    """Drops the fields that the release does not know."""
    if isinstance(value, Record):
        fields, level = msgspec.structs.asdict(value), RELEASES[RELEASE].level
        known = (name for name in fields if value.ADDED.get(name, 0) <= level)
        return type(value)(**{name: as_decoded(fields[name]) for name in known})
    return tuple(map(as_decoded, value)) if type(value) is tuple else value


@pytest.fixture
def older(monkeypatch):
    hosts, route = set(), ClusterNode._route

    async def without_histories(node, peer, request):
        if hosts & {node.identity.node, peer} and isinstance(request, CompareHistory):
            raise InvalidError("unknown method")
        if node.identity.node in hosts and isinstance(request, ApplyDesiredState):
            request = as_decoded(request)
        return await route(node, peer, request)

    run_older(monkeypatch, hosts, RELEASE)
    monkeypatch.setattr(ClusterNode, "_route", without_histories)
    return hosts


@pytest.mark.default_cases("off")
@pytest.mark.parametrize("lost", ["off", "cut-off"])
@simulated(three_hosts)
async def test_older_managers_rejoin(cluster, older, lost):
    await written(cluster, "n1", copies=3, standby=("n2",))
    older.update(("n2", "n3"))
    if lost == "off":
        power_cut(cluster, "n2", "n3")
    else:
        cluster.world.partition("n1")
        await cluster.until("v fails over", 120, lambda: cluster.attached_on("v") == "n2")
        await write(cluster, "n2", 3)
    await recover_on(cluster, "n1")
    await write(cluster, "n1", 2)
    cluster.world.heal()
    cluster.power_on("n2", "n3")
    await rejoined(cluster, "n2")
    await cluster.until("v is redundant", 200, cluster.redundant)
    assert (heads_of(cluster), await read(cluster, "n1")) == (["n1"], {2})
    second = [each.name for each in cluster.state().volumes.values() if each.split_from]
    assert len(second) == (lost == "cut-off")
    for name in second:
        await cluster.attach(name, "n1")
        assert await read(cluster, "n1", name) == {3}
    older.clear()
    for host in ("n2", "n3"):
        cluster.world.kill_daemon(host)
    await become_whole(cluster, *["split-brain"] * len(second))
