"""Tests creating, changing and deleting object stores."""

import asyncio
import logging

import msgspec
import pytest

from tests.sim import shapes
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.services import NO_INDEX, URL
from tests.sim.stores import (
    SECRET,
    SIZE_BYTES,
    gateways,
    new_key,
    new_set,
    new_store,
    put,
    removal,
    sets_of,
    simulate,
    simulated,
    store_view,
    until_state,
)
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobKind, JobState
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    ExistsError,
    InvalidError,
    NoSpaceError,
    NotFoundError,
)
from vastskyd.model.protocol.certificates import DAY_S
from vastskyd.model.units import GIB, MIB, TIB


def test_a_store_is_created_used_and_deleted(caplog: pytest.LogCaptureFixture) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(new_store(head="n2", standby=("n3",)))
        put(cluster, "a")
        view = await store_view(cluster)
        assert (view.state, view.endpoint) == ("serving", "https://192.0.2.20:9000")
        assert (view.index.copies, view.index.head, view.index.standby) == (3, "n2", ("n3",))
        assert not any(service.new for _, service in gateways(cluster).values())
        await cluster.do(new_key(read_only=True, buckets=("bucket",)))
        for _, service in gateways(cluster).values():
            (key,) = service.config.keys
            assert (key.secret, key.read_only, key.buckets) == (SECRET, True, ("bucket",))
        found = await cluster.ask(requests.LocateObject(store="media", bucket="bucket", key="a"))
        (place,) = found.versions[0].places
        assert (place.set_id, place.head, place.hosts) == (1, "n2", view.sets[0].hosts)
        counters = await cluster.ask(requests.ShowStoreStatistics(store="media"))
        assert [(each.id, each.items) for each in counters.parts] == [(0, None), (1, 1)]
        queries = (
            requests.ListStores,
            requests.ListVolumes,
            requests.ListEvents,
            requests.ListJobs,
        )
        shown = repr([await cluster.ask(each()) for each in queries]) + caplog.text
        assert SECRET not in shown
        assert "PRIVATE" not in shown
        ca_key = cluster.state_of("media-index").store.ca.key.encode()
        assert not any(
            ca_key in msgspec.msgpack.encode(each) for each in gateways(cluster).values()
        )
        await cluster.do(requests.RemoveStoreKey(store="media", name="alice"))
        assert not any(service.config.keys for _, service in gateways(cluster).values())
        assert (await cluster.status()).health == "ok"
        await cluster.do(requests.DeleteStore(store="media"))
        assert not gateways(cluster)
        await cluster.nothing_left()

    caplog.set_level(logging.DEBUG)
    simulate(body)


REFUSED = [
    ({"name": "a/b"}, InvalidError, "not a name"),
    ({"name": "taken"}, ExistsError, "a volume taken-set-1 already"),
    ({"address": ""}, InvalidError, "needs an address"),
    ({"address": "192.0.2.20"}, InvalidError, "prefix length"),
    ({"size_bytes": MIB}, InvalidError, "too small for a set"),
    ({"index_size_bytes": -1}, InvalidError, "too small for an index"),
    ({"size_bytes": 2 * GIB}, NoSpaceError, None),
    ({"copies": 6}, InvalidError, "6 copies"),
    ({"locations": 0}, InvalidError, "0 locations"),
    ({"locations": 2, "standby": ()}, ConflictError, "as many racks"),
    ({"dns_names": ("*.example.com",)}, InvalidError, "not a DNS name"),
    ({"index_url": URL}, InvalidError, "no size"),
    (NO_INDEX | {"index_url": "postgresql://u:hunter2/x@db/o"}, InvalidError, "URL is not valid"),
    (NO_INDEX | {"index_url": "postgresql://[/o"}, InvalidError, "URL is not valid"),
    (NO_INDEX | {"index_url": "postgresql://db:x/o"}, InvalidError, "URL is not valid"),
    (NO_INDEX | {"index_url": "postgresql://db/o"}, InvalidError, "needs a valid sslmode"),
    (NO_INDEX | {"index_url": "postgresql://db/o?sslmode=on"}, InvalidError, "valid sslmode"),
    ({"head": "n2"}, ConflictError, "n2 .* lacks postgresql"),
    ({"standby": ("n2",)}, ConflictError, "n2 .* lacks postgresql"),
]


@simulated(hosts=2)
async def test_a_refused_store_leaves_nothing_behind(cluster: SimCluster) -> None:
    await cluster.create("taken-set-1", 8 * MIB)
    cluster.world.hosts["n2"].kernel.missing_packages = {"index": "postgresql"}
    await asyncio.sleep(15)
    before = cluster.state()
    for changes, error, message in REFUSED:
        with pytest.raises(error, match=message):
            await cluster.ask(new_store(**changes))
    await cluster.ask(new_store(dry_run=True))
    await cluster.ask(new_store(dry_run=True, head="n2", **NO_INDEX))
    after = cluster.state()
    assert (after.volumes, after.extents) == (before.volumes, before.extents)


def spread(**members: object) -> requests.SetStoreSpread:
    defaults = {"store": "media", "bucket": "old", "networks": ("192.0.2.0/24",)}
    return requests.SetStoreSpread(**defaults | members)


def weight(set_id: int, value: int) -> requests.SetStoreWeight:
    return requests.SetStoreWeight(store="media", set_id=set_id, weight=value)


REFUSED_CHANGES = [
    (new_store(), ExistsError, "store media already"),
    (new_store("other"), ConflictError, "has the address"),
    (new_key(store="none"), NotFoundError, "no object store"),
    (new_key(), ExistsError, "key IDalice already"),
    (new_key("bob", key_id='a"\n'), InvalidError, "access key id"),
    (new_key("bob", secret="short"), InvalidError, "16 to 128"),
    (new_key("bob", buckets=("A",)), InvalidError, "bucket name"),
    (requests.RemoveStoreKey(store="media", name="bob"), NotFoundError, "no key"),
    (new_set(weight=-1), InvalidError, "weight"),
    (weight(1, 0), ConflictError, "no set .* would accept"),
    (weight(2, 5), NotFoundError, "no set 2"),
    (removal(1), ConflictError, "no set .* would accept"),
    (spread(networks=()), InvalidError, "no authentication"),
    (spread(at_time_s=float("nan")), InvalidError, "out of range"),
    (spread(at_time_s=1.0, at_name="x"), InvalidError, "combined"),
    (requests.SetStore(store="media", locations=2), ConflictError, "1 of 2 locations"),
    (requests.SetStore(store="media", index_url=URL), ConflictError, "its own index"),
    (requests.LocateObject(store="media", bucket="none", key="a"), NotFoundError, "no bucket"),
    (requests.LocateObject(store="media", bucket="none", key=""), InvalidError, "1 to 1024"),
    (requests.DeleteVolume(volume="media-set-1"), ConflictError, "belongs to object store"),
    (requests.RenameVolume(volume="media-index", name="x"), ConflictError, "belongs to"),
    (requests.StopServing(volume="media-index"), ConflictError, "belongs to"),
    (requests.ServeMount(volume="media-set-1"), ConflictError, "belongs to"),
]


@simulated(hosts=2)
async def test_requests_that_would_damage_a_store_are_refused(cluster: SimCluster) -> None:
    job = await cluster.start_job(new_store())
    part = next(each for each in cluster.state().jobs.values() if each.kind is JobKind.CREATE)
    with pytest.raises(ConflictError, match="belongs to"):
        await cluster.ask(requests.CancelJob(job=part.id))
    assert (await cluster.job(job)).state is JobState.DONE
    assert (await store_view(cluster)).index.copies == 2
    await cluster.do(new_key())
    before = cluster.state().volumes
    for request, error, message in REFUSED_CHANGES:
        with pytest.raises(error, match=message):
            await cluster.ask(request)
    assert cluster.state().volumes == before
    await cluster.do(requests.CreateSnapshot(volume="media-set-1", name="s"))
    await cluster.detach("media-set-1")
    with pytest.raises(ConflictError, match="loses objects"):
        await cluster.ask(requests.RollBackVolume(volume="media-set-1", snapshot="s"))


@pytest.mark.long
@simulated()
async def test_a_set_is_deleted_only_when_it_is_drained(cluster: SimCluster) -> None:
    await cluster.do(new_store(head="n1", standby=()))
    await cluster.do(new_set(head="n2", standby=()))
    for key in "abcdef":
        put(cluster, key)
    cluster.world.network.cut_data("n1", "n2", 0)
    job = await cluster.start_job(removal(1))
    await asyncio.sleep(60)
    (job,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
    assert (job.state, job.total_bytes) == (JobState.RUNNING, 3 * MIB)
    assert "no other set accepts" in job.message
    cluster.world.heal()
    assert (await cluster.job(job)).state is JobState.DONE
    assert [await sets_of(cluster, key) for key in "abcdef"] == [[2]] * 6
    assert await cluster.find("media-set-1") is None
    await cluster.do(new_set())
    await cluster.do(removal(3))
    await cluster.do(new_set())
    assert [each.id for each in (await store_view(cluster)).sets] == [2, 4]


@pytest.mark.long
@simulated()
async def test_a_drain_is_cancelled_and_a_detached_set_needs_force(cluster: SimCluster) -> None:
    await cluster.do(new_store())
    for number in range(20):
        put(cluster, str(number))
    await cluster.do(new_set())
    job = await cluster.start_job(removal(1))
    await asyncio.sleep(12)
    await cluster.ask(requests.CancelJob(job=job.id))
    await asyncio.sleep(300)
    assert [each.draining for each in (await store_view(cluster)).sets] == [False, False]
    await cluster.do(weight(2, 0))
    put(cluster, "new")
    assert await sets_of(cluster, "new") == [1]
    await cluster.do(weight(2, 10))
    await cluster.detach("media-set-1")
    with pytest.raises(ConflictError, match="detached"):
        await cluster.ask(removal(1))
    assert "without moving its files" in (await cluster.do(removal(1, force=True))).message
    await asyncio.sleep(10)
    view = await until_state(cluster, "serving")
    assert view.message == "some objects have files in set 1, which the store lacks"


@pytest.mark.long
@simulated()
async def test_a_new_set_gets_files_only_when_all_gateways_know_it(cluster: SimCluster) -> None:
    async def watch() -> None:
        while True:
            await asyncio.sleep(0.002)
            configs = [service.config for _, service in gateways(cluster).values()]
            if any(route.id == 2 and route.weight for each in configs for route in each.sets):
                assert len(configs) == 3
                assert all(len(each.sets) == 2 for each in configs)
                return

    await cluster.do(new_store(head="n2"))
    watcher = cluster.spawn(watch())
    await cluster.do(new_set(head="n3"))
    await watcher


@pytest.mark.long
@simulated()
async def test_two_locations_survive_a_failover_and_a_drain(cluster: SimCluster) -> None:
    await cluster.do(new_store(head="n2", standby=("n3",), locations=2))
    assert [each.head for each in (await store_view(cluster)).sets] == ["n2", "n3"]
    with pytest.raises(ConflictError, match="1 of 2 locations"):
        await cluster.ask(removal(2))
    await cluster.do(requests.FailoverVolume(volume="media-set-2", head="n2"))
    await cluster.do(new_set(head="n1"))
    put(cluster, "a")
    await cluster.do(removal(1))
    assert await sets_of(cluster, "a") == [2, 3]


@pytest.mark.long
@simulated()
async def test_settings_reach_all_gateways(cluster: SimCluster) -> None:
    await cluster.do(new_store(head="n1", **NO_INDEX))
    await cluster.do(new_store("second", head="n1", address="192.0.2.21/24"))
    for url in (URL, "postgres://other@DB.example.com:5432/objects"):
        third = new_store("third", address="192.0.2.22/24", **NO_INDEX | {"index_url": url})
        with pytest.raises(ConflictError, match="media uses the index"):
            await cluster.ask(third)
    with pytest.raises(InvalidError, match="sslmode"):
        await cluster.ask(requests.SetStore(store="media", index_url=URL.partition("?")[0]))
    assert len({service.port for _, service in gateways(cluster).values()}) == 4
    assert len({service.authority for _, service in gateways(cluster).values()}) == 2
    await cluster.do(spread(at_name="v1"))
    change = requests.SetStore(store="media", address="192.0.2.30/24", dns_names=("S3.example",))
    await cluster.do(change)
    view, running = await store_view(cluster), gateways(cluster)
    assert view.index_url == "postgresql://objects@db.example.com/objects"
    assert (view.spread.rpc_address, view.spread.read_only) == ("192.0.2.30:18800", True)
    own = running["media-set-1"][1]
    assert running["media-index"][1].config.sets[0].direct_port == own.spread.http_port
    tls = cluster.state_of("media-index").store.tls
    assert own.s3_identity.certificate == tls.certificate
    assert tls.names[:2] == ("s3.example", "192.0.2.30")
    assert "192.0.2.20" not in tls.names
    await cluster.do(requests.SetStoreSpread(store="media"))
    assert gateways(cluster)["media-set-1"][1].spread is None


@pytest.mark.long
@simulated()
async def test_the_certificate_is_renewed_a_year_before_it_expires(cluster: SimCluster) -> None:
    await cluster.do(new_store(head="n2"))
    first = await store_view(cluster)
    for days, is_renewed in ((364, False), (366, True)):
        cluster.world.hosts["n1"].skew_s = days * DAY_S
        await asyncio.sleep(60)
        view = await store_view(cluster)
        assert (view.certificate_expires_s > first.certificate_expires_s) == is_renewed
    assert view.ca_certificate == first.ca_certificate
    tls = cluster.state_of("media-index").store.tls
    assert {each.s3_identity.key for _, each in gateways(cluster).values()} == {tls.key}


@pytest.mark.long
def test_clones_of_a_store_are_adopted() -> None:
    def adopt(**changes: object) -> requests.AdoptStore:
        defaults = {"name": "copy", "address": "192.0.2.21/24", "index": "i", "sets": ("1=s",)}
        return requests.AdoptStore(**defaults | changes)

    async def body(cluster: SimCluster) -> None:
        await cluster.do(new_store())
        await cluster.create("empty", 8 * MIB)
        await cluster.do(new_set())
        for volume, name in (("media-index", "i"), ("media-set-2", "s")):
            await cluster.do(requests.CloneVolume(volume=volume, name=name))
        for request, error in (
            (adopt(sets=("s",)), InvalidError),
            (adopt(sets=("1=s", "1=i")), InvalidError),
            (adopt(index=""), InvalidError),
            (adopt(sets=("1=i",)), (BusyError, NotFoundError)),
            (adopt(sets=("1=media-set-1",)), BusyError),
            (adopt(sets=("1=empty",)), ConflictError),
        ):
            with pytest.raises(error):
                await cluster.ask(request)
        job = await cluster.start_job(adopt(sets=("2=s",)))
        index = cluster.state_of("copy-index")
        assert not index.store.new
        assert not any(cluster.state_of(v).serving.mount.create for v in (index.name, "copy-set-2"))
        assert (await cluster.job(job)).state is JobState.DONE
        put(cluster, "a", through="copy-index")
        await cluster.do(new_set(store="copy"))
        assert [each.id for each in (await store_view(cluster, "copy")).sets] == [2, 3]

    simulate(body, disk_bytes=2 * GIB)


@pytest.mark.long
@simulated(disk_bytes=2 * GIB)
async def test_volumes_grow_and_are_rolled_back_together(cluster: SimCluster) -> None:
    names = ("media-index", "media-set-1")
    await cluster.do(new_store(head="n2"))
    for name in names:
        await cluster.do(requests.GrowVolume(volume=name, size_bytes=2 * SIZE_BYTES))
        await cluster.do(requests.CreateSnapshot(volume=name, name="s"))
    assert (await until_state(cluster, "serving")).size_bytes == 2 * SIZE_BYTES
    for name in names:
        await cluster.detach(name)
    assert (await cluster.status()).health == "ok"
    await cluster.do(new_key())
    for name in names:
        await cluster.ask(requests.RollBackVolume(volume=name, snapshot="s"))
    for name in names:
        await cluster.attach(name, "n3")
    await until_state(cluster, "serving")
    assert all(service.config.keys for _, service in gateways(cluster).values())


@pytest.mark.long
@shapes.simulated(
    lambda: shapes.converged(1, 2, disks=1, disk_bytes=20 * TIB, hardware=shapes.INSTANT)
)
async def test_a_store_of_16_tib_on_two_hosts(cluster: SimCluster) -> None:
    await cluster.do(new_store(size_bytes=16 * TIB, index_size_bytes=0, head="n2"), 3600)
    assert (await store_view(cluster)).index.size_bytes == 64 * GIB
    await cluster.do(requests.MaintainNode(node="n2"), 3600)
    await until_state(cluster, "serving", 600)
    await cluster.do(new_key())
    put(cluster, "a")
