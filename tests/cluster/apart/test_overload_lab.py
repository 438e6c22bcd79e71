"""Overload slows volumes and jobs down, and costs no leg. The timeouts are the defaults."""

import re
from functools import partial

import pytest

from tools.cluster import load
from tools.cluster.cluster import Cluster, Writer, eventually, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

DISK, STORE = "nvme0", "store1"
NAMES = [f"v{number}" for number in range(36)]
# One process, because starting vastskyctl 36 times would spread the requests over minutes.
AT_ONCE = f"""
import time
from vastskyd.cli.client import Client
from vastskyd.model.api import requests
from vastskyd.model.record import Record

def run(client, asked):
    for job in [client.ask(each, Record).job for each in asked]:
        while job.state == "running":
            time.sleep(1)
            (job,) = client.ask(requests.ShowJob(job=job.id), Record).jobs
        assert job.state == "done", job

with Client() as client:
    run(client, [requests.CreateVolume(name=v, size_bytes=8 << 20, copies=3) for v in {NAMES}])
    run(client, [requests.AttachVolume(volume=v, head="{MANAGER}") for v in {NAMES}])
"""


def start(lab, debs, *stores):
    hosts = Hosts(lab, heads=(MANAGER,), stores=stores)
    prepare = partial(hosts.prepare, generous=False)
    lab.up({name: [Disk(DISK, 768 * MIB)] for name in (MANAGER, *stores)}, debs, prepare)
    unite(hosts, DISK)
    return Cluster(lab, hosts)


@pytest.mark.parametrize("kind", ["thick", "thin"])
def test_saturated_disk(lab_template, debs, kind):
    with Lab() as lab:
        cluster, head = start(lab, debs, STORE), lab[MANAGER]
        if kind == "thin":
            cluster.ctl(f"volume create v {load.WRITERS * load.SEGMENT_MIB}M --thin", 300)
        else:
            load.create_segmented(head, "v")
        cluster.ctl(f"volume attach v {MANAGER}", 300)
        before = load.connections(head)
        assert len(before) >= (load.WRITERS if kind == "thick" else 1)
        writer = Writer(head, "/dev/vastsky/v", "v", slots=load.WRITERS).begin()
        load.make_hard_disk(lab[STORE], DISK)
        reader = load.begin_reading(lab[STORE], DISK, 40, jobs=1 if kind == "thick" else 8)
        print(load.saturate(head, "/dev/vastsky/v", 40))
        reader.result()
        writer.end()
        writer.verify()
        assert not load.dropped_legs(cluster)
        assert before <= load.connections(head)


def test_restarted_daemon_ends_a_connection_with_a_full_socket(lab_template, debs):
    """The kernel's own timeouts would take a minute."""
    with Lab() as lab:
        cluster, head = start(lab, debs, STORE), lab[MANAGER]
        cluster.ctl("volume create v 16M", 120)
        cluster.ctl(f"volume attach v {MANAGER}", 120)
        server = f"$(systemctl show vastsky-export@{MANAGER} -P MainPID)"
        lab[STORE].run(f"grep -qs ^tfd: /proc/{server}/fdinfo/*")  # the sandboxes allow epoll
        head.run("systemctl stop vastskyd && systemctl start vastskyd", 180)
        cluster.online()
        cluster.healthy("v")
        write = "dd if=/dev/zero of=/dev/vastsky/v bs=16M count=1 oflag=direct"
        head.run(write, 60)
        lab[STORE].kill()
        head.run(write, 30)
        stored = "systemctl show vastskyd -P NFileDescriptorStore"
        eventually("systemd drops the socket", lambda: int(head.run(stored).stdout) == 0, 30)


def test_many_attachments_at_once(lab_template, debs):
    with Lab(memory_mib=1536) as lab:
        cluster, head = start(lab, debs, STORE, "store2"), lab[MANAGER]
        head.put("/run/at_once.py", AT_ONCE.encode())
        head.run("python3 /run/at_once.py", 1500)
        assert not load.dropped_legs(cluster)
        writing = load.begin_writing(head, [f"/dev/vastsky/{name}" for name in NAMES], 60, 1)
        lab[STORE].kill()
        longest_s = load.writes_of(writing.result()).longest_s
        logged = "journalctl -u vastskyd -o cat | grep 'given up after'"
        log = eventually("the pauses are logged", lambda: head.run(logged, 60).stdout, 120)
        print(f"longest write: {longest_s:.1f} s\n{log}")
        assert longest_s <= 2 * (2 + max(map(float, re.findall(r"given up after (\S+) s", log))))
