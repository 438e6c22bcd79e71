"""What each host of a simulated cluster serves: all metrics that the manual lists, and no other."""

import asyncio

from tests.metrics.host_fixtures import IO, of
from tests.metrics.recording import promtool
from tests.metrics.scraping import Scrape, Scraper, get_text
from tests.sim import stores
from tests.sim.backups import BACK_UP, add_target, status_of
from tests.sim.cluster import TOGETHER, SimCluster
from tests.sim.fixtures.volumes import attached
from tests.sim.shapes import simulated
from tools.docgen.metrics import BY_HOST, METRICS
from vastskyd.model.api import requests
from vastskyd.model.ca_change import CaChange
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.certificates import NoteCertificates, ShownCertificate, Validity
from vastskyd.model.units import MIB
from vastskyd.simulator.loop import EPOCH_S

INITIATOR = "iqn.2026-01.com.example:client"
OF_STORES = {name for name in METRICS if name.startswith("vastsky_store_")}
OF_MOUNTS = {"vastsky_service_used_bytes", "vastsky_service_free_bytes"}


def names(found: Scrape) -> set[str]:
    return {name for name, _ in found}


def names_of(*hosts: str) -> set[str]:
    return {metric.name for host in hosts for metric in BY_HOST[host]}


async def note_certificates(cluster: SimCluster) -> None:
    ends_s = EPOCH_S + 1e8
    shown = ShownCertificate(node=NodeId("s1"), life=Validity(EPOCH_S, ends_s))
    manager = cluster.members["h1"].manager
    assert manager is not None
    await manager.execute(NoteCertificates(shown=(shown,), ca=CaChange(ends_s=ends_s)))


@simulated(lambda: SimCluster(62, disk_bytes=256 * MIB))
async def test_each_host_serves_what_it_knows(cluster: SimCluster) -> None:
    await attached(cluster, head="h2")
    await cluster.do(requests.CreateSnapshot(volume="v", name="monday"))
    await add_target(cluster)
    await cluster.do(BACK_UP)
    await cluster.do(requests.RestoreBackup(backup="v", name="s", every_s=300.0))
    await cluster.ask(requests.ServeVolume(volume="v", initiators=(INITIATOR,)))
    await note_certificates(cluster)
    cluster.world.hosts["s1"].pull("s1-0")
    await cluster.until("it is rebuilt", 30, lambda: len(running(cluster)))
    scraper = Scraper(cluster)
    scraper.statistics.by_device = {"/dev/vastsky/v": IO, "/dev/sda": IO}
    with scraper.endpoint:
        found = {host: scraper.scrape(host) for host in ("h1", "h2", "s2")}
    absent = OF_STORES | OF_MOUNTS
    absent |= {"vastsky_volume_lost_bytes", "vastsky_standby_manager_copy_state"}
    assert names(found["h1"]) == names_of("each host", "the manager") - absent
    assert names(found["h2"]) == names_of("each host", "heads") - OF_STORES
    assert names(found["s2"]) == names_of("each host", "storage hosts")
    volume = cluster.state_of("v")
    ids = {"volume": "v", "volume_id": volume.id}
    assert of(found["h1"], "vastsky_volume_size_bytes", **ids) == [volume.size_bytes]
    assert of(found["h1"], "vastsky_volume_attached", node="h2", **ids) == [1]
    success = of(found["h1"], "vastsky_backup_last_success_timestamp_seconds", target="nas")
    assert 0 < of(found["h1"], "vastsky_standby_age_seconds", volume="s")[0] < 100
    assert success == [(await status_of(cluster)).last_success_s]
    assert of(found["h1"], "vastsky_service_clients", kind="iscsi", **ids) == [0]
    assert of(found["h1"], "vastsky_service_recent_restarts", **ids) == [0]
    assert of(found["h1"], "vastsky_disks", state="missing") == [1]
    assert of(found["h2"], "vastsky_volume_written_bytes_total", **ids) == [8192]
    assert of(found["s2"], "vastsky_disk_io_now", disk="/dev/disk/by-id/s2-0") == [3]


@stores.simulated()
async def test_the_manager_and_the_head_describe_an_object_store(cluster: SimCluster) -> None:
    await cluster.do(stores.new_store(head="n2"))
    stores.put(cluster, "a")
    await asyncio.sleep(10)  # the head polls its gateways
    scraper = Scraper(cluster)
    with scraper.endpoint:
        manager, head = scraper.scrape("n1"), scraper.scrape("n2")
    assert names(manager) & OF_STORES == names_of("the manager") & OF_STORES
    assert names(head) & OF_STORES == names_of("heads") & OF_STORES
    assert of(manager, "vastsky_store_state", store="media", state="serving") == [1]
    assert of(manager, "vastsky_store_set_weight", volume="media-set-1") == [10]
    assert of(head, "vastsky_store_set_files", volume="media-set-1") == [1]
    assert of(head, "vastsky_store_free_bytes", part="set") == [stores.SIZE_BYTES - MIB]
    assert of(head, "vastsky_store_free_bytes", part="index") == [stores.SIZE_BYTES]


def running(cluster: SimCluster) -> list[str]:
    return [job.id for job in cluster.state().jobs.values() if job.state == "running"]


@simulated(lambda: SimCluster(63, TOGETHER))
async def test_prometheus_own_lint_finds_nothing(cluster: SimCluster) -> None:
    await attached(cluster, head="n1")
    scraper = Scraper(cluster)
    scraper.statistics.by_device = {"/dev/vastsky/v": IO, "/dev/sda": IO}
    with scraper.endpoint:
        scraper.scrape("n1")
        text = get_text(scraper.endpoint.port, accept="text/plain")
    promtool("check", "metrics", text=text)


def test_names_and_units_follow_the_rules() -> None:
    for name, metric in METRICS.items():
        assert name.startswith("vastsky_")
        assert not metric.about.endswith(".")
        assert not {"job", "instance", "cluster"} & set(metric.labels)  # Prometheus' and its users'
