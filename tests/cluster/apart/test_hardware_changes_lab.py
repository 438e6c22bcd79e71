"""The guide's procedures for renumbering and reinstalling a host, and enlarging a disk."""

import pytest

from tools.cluster.cluster import Cluster, Writer, eventually, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab
from vastskyd.model.api import requests

pytestmark = pytest.mark.lab

STORE, DISK, NEW = "store1", "nvme0", ("10.77.0.99", "10.78.0.99")


def test_renumber_reinstall_and_enlarge(lab_template, debs):
    with Lab() as lab:
        hosts = Hosts(lab, heads=(MANAGER,), stores=(STORE,))
        lab.up({name: [Disk(DISK, 96 * MIB)] for name in (MANAGER, STORE)}, debs, hosts.prepare)
        unite(hosts, DISK)
        cluster, store = Cluster(lab, hosts), lab[STORE]
        join = f"vastskyctl join {hosts.ask(requests.Token, 'cluster token').token}"
        with cluster.new_volume("data", 16, MANAGER) as device:
            writer = Writer(lab[MANAGER], device, "data").begin()
            cluster.ctl(f"node maintain {STORE}")
            for number, address in enumerate(NEW):
                link = f"dev eth{number}"
                store.run(f"ip -4 address flush {link} && ip address add {address}/24 {link}")
            cluster.healthy("data", "degraded")
            store.run(f"{join} --address {NEW[0]} --address {NEW[1]}", 120)
            cluster.ctl(f"node resume {STORE}")
            cluster.healthy("data")

            cluster.ctl(f"node maintain {STORE}")
            store.run("systemctl stop vastskyd && rm -r /var/lib/vastsky")
            cluster.reboot(STORE)
            cluster.healthy("data", "degraded")
            replace = f"{join} --node {STORE} --replace {hosts.addresses(STORE)}"
            eventually("the host has joined", lambda: store.run(replace, 120), 120)
            cluster.ctl(f"node resume {STORE}")
            cluster.healthy("data")
            writer.end()
            writer.verify()
            assert "no difference" in cluster.ctl("volume scrub data", 120).stdout

        loop = store.run("truncate -s 64M /srv/d && losetup -f --show /srv/d").stdout.strip()
        eventually("it is enrolled", lambda: store.run(f"vastskyctl disk enrol {loop}", 90), 60)
        store.run(f"truncate -s 256M /srv/d && losetup --set-capacity {loop}")
        eventually("it has grown", lambda: any(d.free_bytes > 200 * MIB for d in hosts.disks()), 60)
