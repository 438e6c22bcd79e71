"""All hosts of a cluster are replaced under a writer, and the cluster is stopped and started.

Four guests suffice, because a replaced host joins again under a new name."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tools.cluster.cluster import Cluster, Writer, eventually, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab
from vastskyd.model.api import requests, views

pytestmark = pytest.mark.lab

OLD, USER = (MANAGER, "store1", "store2"), "head2"
DISK, DEVICE = "nvme0", "/dev/vastsky/both"
LIMIT_S = 600


@pytest.fixture
def site(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with Lab() as lab:
        hosts = Hosts(lab, heads=OLD, stores=())
        lab.up({name: [Disk(DISK, 96 * MIB)] for name in (*OLD, USER)}, debs, hosts.prepare)
        unite(hosts, DISK)
        yield Cluster(lab, hosts)


def join(site: Cluster, guest: str, node: str) -> None:
    host, options = site[guest], f"--node {node} {site.hosts.addresses(guest)}"

    def has_joined() -> bool:
        """The renewal of the CA that follows a manager's removal can revoke the token."""
        token = site.hosts.ask(requests.Token, "cluster token").token
        return not host.run(f"vastskyctl join {token} {options}", 120, check=False).exit

    eventually(f"{node} has joined", has_joined, 300)
    enrol = f"vastskyctl disk enrol {host.disk_link(DISK)} --wipe"
    eventually(f"the disk of {node} is enrolled", partial(host.run, enrol, 90), 90)


def resyncs(site: Cluster) -> list[int]:
    events = site.hosts.look(views.EventList, "ListEvents").events
    return [each.number for each in events if each.kind in ("leg-lost", "leg-in-sync")]


def test_all_hosts_are_replaced_and_the_cluster_is_restarted(site: Cluster) -> None:
    site.ctl(f"volume create both 16M --copies 3 --shared --attach {MANAGER}", 120)
    join(site, USER, USER)
    site.hosts.manager = USER  # where commands run
    site.ctl(f"volume attach both {USER} --also", 120)
    writer = Writer(site[USER], DEVICE, "both", slots=32).begin()
    successor = USER
    for old in OLD:
        writer.goes_on(5)
        said = site[old].run(f"vastskyctl node replace {old} --with {successor}", LIMIT_S).stdout
        assert f"{old} is replaced" in said
        eventually(f"{old} is clean", lambda old=old: not site.hosts.leftovers(old), 30)
        if old != OLD[-1]:
            site[old].run(
                "systemctl stop vastskyd vastsky-etcd && rm -rf /var/lib/vastsky"
                " /var/lib/vastsky-etcd/* && systemctl start vastskyd",
                180,
            )
            join(site, old, successor := f"new-{old}")
    writer.goes_on(5)
    writer.end()
    site[OLD[-1]].kill()
    new = {USER, *(f"new-{old}" for old in OLD[:-1])}
    assert set(site.hosts.look(views.ClusterStatus, "Status").managers) == new
    assert {leg.node for leg in site.volume("both").segments[0].legs} == new
    writer.verify()

    site.healthy("both")
    before = max(resyncs(site), default=0)
    assert "is stopped" in site.ctl("cluster stop --yes", 180).stdout
    for guest in (*OLD[:-1], USER):
        site[guest].shutdown(180)
    for guest in (USER, OLD[0]):
        site.power_on(guest)
    eventually("two hosts are online", lambda: site.hosts.online() == 2, 180)
    assert site[USER].run(f"test -b {DEVICE}", check=False).exit != 0
    site.power_on(OLD[1])
    site.attached("both", 180)
    site.healthy("both")
    writer.verify()
    assert max(resyncs(site), default=0) <= before
