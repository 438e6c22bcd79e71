"""Tests append-only keys, reclaiming, and the wildcards in the certificates of object stores."""

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.stores import gateways, new_key, new_store, simulate, store_view
from vastskyd.model.api import requests
from vastskyd.model.errors import InvalidError

RECLAIM = requests.SetStore(store="media", reclaim=True)


def test_append_only_keys_and_reclaiming() -> None:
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

    simulate(body)


def test_a_certificate_without_bucket_names_gets_them(monkeypatch) -> None:
    async def body(cluster: SimCluster) -> None:
        async def wildcards_after(request, store="media"):
            await cluster.do(request)
            return [n for n in cluster.state_of(f"{store}-index").store.tls.names if "*" in n]

        def change(**settings):
            return requests.SetStore(store="media", **settings)

        names = {"dns_names": ("s3.example",)}
        with monkeypatch.context() as patch:  # as release 0.4.0 created it
            for module in ("creation", "certificates"):
                name = f"vastskyd.manager.features.objects.{module}.bucket_names"
                patch.setattr(name, lambda _: ())
            assert await wildcards_after(new_store(head="n2", **names)) == []
        assert await wildcards_after(change(address="192.0.2.30/24")) == ["*.s3.example"]
        assert await wildcards_after(change(dns_names=())) == []
        new = new_store("new", head="n1", address="192.0.2.21/24", **names)
        assert await wildcards_after(new, "new") == ["*.s3.example"]

    simulate(body)
