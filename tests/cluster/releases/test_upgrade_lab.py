"""A cluster of the previous release is upgraded host by host while a program writes."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.cluster.releases.upgrade_fixtures import LIMIT_S, overwrite, verify
from tests.samples import previous, require_history
from tools.cluster.cluster import Cluster, Writer, eventually, make_cluster
from tools.cluster.copies import compare_copies
from tools.lab.lab import Lab
from tools.releases import history

pytestmark = pytest.mark.lab

HEAD = "head1"
STORES = ("store1", "store2")
ORDER = ("store1", HEAD, "store2")
FEATURE_VOLUMES = {"origin": "16M", "thin": "128M --thin", "mirrored": "16M --layout mirror"}
SNAPSHOT = "origin@old"


@pytest.fixture
def cluster(version: str, debs: tuple[Path, ...], lab_template: None) -> Iterator[Cluster]:
    """One lab per test, so that two never run at once."""
    require_history(version)
    released = history.packages(version)
    with Lab() as lab:
        yield make_cluster(
            lab,
            released,
            heads=(HEAD,),
            stores=STORES,
            disk_mib=192,
            generous_timeouts=True,
        )


@previous
def test_a_cluster_is_upgraded_host_by_host(
    version: str, cluster: Cluster, debs: tuple[Path, ...]
) -> None:
    with cluster.new_volume("data", 32, HEAD) as device:
        writer = Writer(cluster[HEAD], device, "upgrade")
        with feature_volumes(cluster):
            writer.begin().goes_on()
            upgrade(cluster, version, debs, writer)
        # A storage host is lost: its leg is failed, reconnected and resynchronized.
        cluster["store1"].kill()
        writer.goes_on()
        cluster.power_on("store1")
        cluster.online()
        cluster.healthy("data")
        writer.end()
        writer.verify()
        eventually("one path each", lambda: cluster.paths(HEAD) == 2, 60)
        compare_copies(cluster.hosts, HEAD, STORES, 2)


def upgrade(cluster: Cluster, version: str, debs: tuple[Path, ...], writer: Writer) -> None:
    def status() -> str:
        return " ".join(cluster.ctl("status").stdout.split())

    for host in ORDER:
        cluster.lab.install(debs, [host])
        writer.goes_on()
        cluster.await_managers()
        cluster.healthy("data")
        if host == HEAD:  # the manager's host
            eventually("status names the old host", lambda: f"{version} on store2" in status(), 60)
        # Hosts of both releases forward these requests, and decode the manager's answers.
        for name in cluster.all:
            cluster[name].run("vastskyctl status && vastskyctl volume list --json", LIMIT_S)
    eventually("status names no old host", lambda: version not in status(), 60)


@contextmanager
def feature_volumes(cluster: Cluster) -> Iterator[None]:
    """Writes a snapshot, a thin volume and a mirror on entry, and leaves them attached. Verifies
    and deletes them on exit."""
    head, digests = cluster[HEAD], {}
    for name, options in FEATURE_VOLUMES.items():
        cluster.ctl(f"volume create {name} {options} --copies 2", LIMIT_S)
        cluster.ctl(f"volume attach {name} {HEAD}", LIMIT_S)
        digests[name] = overwrite(head, name)
    cluster.ctl("volume snapshot origin old", LIMIT_S)
    cluster.ctl(f"volume attach {SNAPSHOT}", LIMIT_S)
    digests[SNAPSHOT] = digests["origin"]
    digests["origin"] = overwrite(head, "origin")
    yield
    verify(head, digests)  # on the devices that the old release set up
    cluster.ctl(f"volume detach {SNAPSHOT}", LIMIT_S)
    for name in FEATURE_VOLUMES:
        cluster.healthy(name)
        cluster.ctl(f"volume detach {name}", LIMIT_S)
        cluster.ctl(f"volume attach {name} {HEAD}", LIMIT_S)
        cluster.healthy(name)
    cluster.ctl(f"volume attach {SNAPSHOT}", LIMIT_S)
    verify(head, digests)
    verify(head, digests | {name: overwrite(head, name) for name in FEATURE_VOLUMES})
    for name in (SNAPSHOT, *FEATURE_VOLUMES):
        cluster.ctl(f"volume detach {name}", LIMIT_S)
        cluster.ctl(f"volume delete {name} --yes", LIMIT_S)
