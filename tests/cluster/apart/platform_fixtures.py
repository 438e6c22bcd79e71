"""A cluster of two ordinary hosts and one on another platform."""

from functools import partial

import pytest

from tests.lab.fixtures import PASSED
from tools.cluster.cluster import Cluster, unite
from tools.cluster.deviations import Deviations
from tools.cluster.hosts import Hosts

LEADER, PEER = "host1", "host2"
DISK = "d1"
LIMIT_S = 240
DEVIATIONS = Deviations(one_manager="the emulated host is too slow for etcd")


def start_cluster(lab, disks, debs, settings=""):
    """Starts the hosts, and enrols each one's disk DISK."""
    hosts = Hosts(lab, heads=tuple(disks), stores=())
    lab.up(disks, debs, partial(hosts.prepare, settings=settings))
    unite(hosts, DISK, DEVIATIONS)
    return Cluster(lab, hosts)


@pytest.fixture(autouse=True)
def journals_on_failure(lab, request):
    yield
    if not request.node.stash.get(PASSED, False):
        for guest in (each for each in lab.guests.values() if each.is_running):
            journal = guest.run("journalctl -q -n 80", LIMIT_S, check=False).stdout
            print(f"--- {guest.name}\n{journal}")
        print(lab[LEADER].run("vastskyctl status", LIMIT_S, check=False).stdout)


def assert_no_crash(guest):
    """Checks this boot for Python's tracebacks and for restarts of the daemon."""
    journal = guest.run("journalctl -q -o cat -u 'vastsky*'", LIMIT_S).stdout
    assert journal
    assert "Traceback" not in journal, journal[journal.index("Traceback") :][:4000]
    assert guest.run("systemctl show -P NRestarts vastskyd", LIMIT_S).stdout == "0\n"
