"""A cluster of vagrant's machines, which are gone afterwards whatever happened."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.vagrant.box import ensure_box
from tests.vagrant.hosts import ROOT, Hosts, chosen, eventually
from tools.cluster.cluster import is_settled
from tools.cluster.hosts import DEFAULT_MANAGERS
from vastskyd.model.api import requests, views

JOURNALS = ROOT / "build/vagrant/journals"


@pytest.fixture(scope="module")
def hosts(request: pytest.FixtureRequest, debs: tuple[Path, ...]) -> Iterator[Hosts]:
    """They are up, with the packages installed by the Vagrantfile."""
    if "VAGRANT_DOTFILE_PATH" not in os.environ:
        pytest.fail("./run test-vagrant runs these: on machines apart from yours", pytrace=False)
    hosts = Hosts(chosen(ensure_box()))
    before = request.session.testsfailed
    try:
        hosts.up()
        yield hosts
    finally:
        try:
            if request.session.testsfailed > before:
                hosts.save_journals(JOURNALS)
        finally:
            hosts.destroy()


@pytest.fixture(scope="module")
def cluster(hosts: Hosts) -> Hosts:
    """A cluster of them all, with all disks of the storage servers. Only heads become managers, so
    storage servers are also heads if there would be too few."""
    manager = hosts.manager
    roles = "--role manager --role head" if manager in hosts.heads else "--role manager"
    manager.run(f"vastskyctl cluster init --name vagrant {roles} {manager.addresses}")
    managers = list(dict.fromkeys(host.name for host in (manager, *hosts.heads, *hosts.stores)))
    managers = managers[:DEFAULT_MANAGERS]
    for host in (*hosts.heads, *hosts.stores):
        if host is not manager:
            is_head = host in hosts.heads or host.name in managers
            roles = " --role head" * is_head + " --role storage" * (host in hosts.stores)
            token = manager.ask(requests.Token, f"cluster token{roles}").token
            host.run(f"vastskyctl join {token} {host.addresses}")

    def status() -> views.ClusterStatus:
        return manager.ask(views.ClusterStatus, "status")

    eventually("there are three managers", lambda: set(status().managers) == set(managers), 300)
    eventually("all are online", lambda: status().nodes_online == len(hosts.all), 120)
    for host in hosts.stores:
        disks = host.run(f"ls /dev/disk/by-id/virtio-{host.name}-*").split()
        assert len(disks) == 2
        host.run(f"vastskyctl disk enrol {' '.join(disks)}")

    def settled_disks() -> int:
        return sum(map(is_settled, manager.ask(views.DiskList, "disk list").disks))

    eventually("the disks are zeroed", lambda: settled_disks() == 2 * len(hosts.stores), 300)
    return hosts
