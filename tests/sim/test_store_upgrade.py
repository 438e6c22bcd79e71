"""Tests the settings of object stores that release 0.4.0 lacks."""

import pytest
from msgspec.structs import replace

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.releases import run_older
from tests.sim.stores import gateways, new_key, new_store, simulate, store_view
from vastskyd.manager.state.node_status import NodeStatus
from vastskyd.model.api import requests
from vastskyd.model.cluster.object_services import ObjectService
from vastskyd.model.errors import ConflictError, InvalidError

RECLAIM = requests.SetStore(store="media", reclaim=True)


def test_append_only_keys_and_reclaiming_beside_an_older_head(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with_report, digest, older_digests = NodeStatus.with_report, ObjectService.digest, {"": ""}

    def recorded(service):
        older_digests[digest(service)] = digest(service.at_level_2())
        return digest(service)

    def aged(status, report, *more):
        volumes = tuple(
            replace(
                v,
                service=v.service and replace(v.service, objects=older_digests[v.service.objects]),
            )
            for v in report.head.volumes
        )
        report = replace(report, head=replace(report.head, volumes=volumes))
        return with_report(status, report, *more)

    async def body(cluster: SimCluster) -> None:
        await cluster.do(new_store(head="n2"))
        with pytest.raises(InvalidError, match="either"):
            await cluster.ask(new_key(append_only=True, read_only=True))
        await cluster.do(new_key(append_only=True))
        await cluster.do(RECLAIM)
        (shown,) = (await store_view(cluster)).keys
        assert (shown.read_only, shown.append_only) == (False, True)
        for _, service in gateways(cluster).values():
            (key,) = service.config.keys
            assert (key.read_only, key.append_only) == (True, True)
            assert service.config.reclaimed_ms

        monkeypatch.setattr(NodeStatus, "with_report", aged)
        run_older(monkeypatch, cluster.heads, "0.4.0")
        await cluster.do(new_key("bob"))
        for request in (new_key("carol", append_only=True), RECLAIM):
            with pytest.raises(ConflictError, match="where an older vastskyd runs"):
                await cluster.ask(request)

    monkeypatch.setattr(ObjectService, "digest", recorded)
    simulate(body)


def test_only_a_command_after_the_upgrade_certifies_bucket_names(monkeypatch) -> None:
    older = {"n1"}
    run_older(monkeypatch, older, "0.4.0")

    async def body(cluster: SimCluster) -> None:
        async def wildcards_after(request, store="media"):
            await cluster.do(request)
            return [n for n in cluster.state_of(f"{store}-index").store.tls.names if "*" in n]

        def change(**settings):
            return requests.SetStore(store="media", **settings)

        names = {"dns_names": ("s3.example",)}
        assert await wildcards_after(new_store(head="n2", **names)) == []
        assert await wildcards_after(change(**names)) == []
        older.clear()
        await cluster.do(new_store("reported", head="n1", address="192.0.2.22/24"))
        assert await wildcards_after(change(address="192.0.2.30/24")) == []
        assert await wildcards_after(change(**names)) == ["*.s3.example"]
        assert await wildcards_after(change(address="192.0.2.31/24")) == ["*.s3.example"]
        assert await wildcards_after(change(dns_names=())) == []
        new = new_store("new", head="n1", address="192.0.2.21/24", **names)
        assert await wildcards_after(new, "new") == ["*.s3.example"]

    simulate(body)
