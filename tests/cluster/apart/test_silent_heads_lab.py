"""Only a real silence of its head moves a service within seconds. The timeouts are the defaults."""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tools.cluster.cluster import Cluster, Writer, eventually, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.cluster.shares import keep_neighbours, wait_until_served
from tools.lab.guest import Disk, Guest
from tools.lab.host import run_host
from tools.lab.kernels import STABLE
from tools.lab.lab import Lab
from tools.lab.network import NETWORKS
from vastskyd.model.api import views

pytestmark = pytest.mark.lab

HEAD, THIRD, DISK, LIMIT_S = "head2", "head3", "d1", 240
NAMES = (MANAGER, HEAD, THIRD)
ADDRESS = "10.77.0.110"
UNIT = b"""\
[Service]
ExecStartPre=sh -c 'echo %H >${VASTSKY_MOUNT}/head && sync ${VASTSKY_MOUNT}/head'
ExecStart=busybox httpd -f -p ${VASTSKY_ADDRESS}:8080 -h ${VASTSKY_MOUNT}
"""
FETCH = f"timeout 5 busybox wget -qO- http://{ADDRESS}:8080/head"
# 77 of 256 packets in each direction. The lab's own link has no address in these networks.
LOSE_PACKETS = """\
table inet lossy {
    chain in {
        type filter hook input priority 0
        ip saddr { 10.77.0.0/24, 10.78.0.0/24 } meta random & 0xff < 77 drop
    }
    chain out {
        type filter hook postrouting priority 0
        ip daddr { 10.77.0.0/24, 10.78.0.0/24 } meta random & 0xff < 77 drop
    }
}
"""


@pytest.fixture(scope="module")
def site(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with Lab(kernels={HEAD: STABLE}) as lab:
        hosts = Hosts(lab, heads=NAMES, stores=())

        def prepare(guest: Guest) -> None:
            hosts.prepare(guest, '[serve]\nunits = ["web.service"]\n', generous=False)
            guest.put("/etc/systemd/system/web.service", UNIT)
            guest.run("systemctl daemon-reload", LIMIT_S)

        lab.up({name: [Disk(DISK, 384 * MIB)] for name in NAMES}, debs, prepare)
        unite(hosts, DISK)
        keep_neighbours(lab[THIRD])
        yield Cluster(lab, hosts)


@contextmanager
def service(site: Cluster, name: str) -> Iterator[Writer]:
    """A new volume has had no false alarm, which would lengthen its delay."""
    heads = f"--standby {HEAD} --standby {MANAGER} --attach {HEAD}"
    site.ctl(f"volume create {name} 32M --copies 3 {heads}", LIMIT_S)
    options = f"--unit web.service --address {ADDRESS}/24 --host-network"
    site.ctl(f"volume serve {name} --mount --mkfs {options}", LIMIT_S)
    settle(site, name, HEAD)
    path = f"/srv/vastsky/{name}/blocks"
    site[HEAD].run(f"dd if=/dev/zero of={path} bs=1M count=8 conv=fsync", LIMIT_S)
    writer = Writer(site[HEAD], path, name, slots=2048).begin()
    writer.goes_on()
    yield writer
    site.ctl(f"volume detach {name}", LIMIT_S)
    site.ctl(f"volume delete {name} --yes", LIMIT_S)


def settle(site: Cluster, name: str, head: str) -> None:
    wait_until_served(site, name, head)
    site.healthy(name, limit_s=LIMIT_S)
    site.await_no_problems(LIMIT_S)
    eventually(f"{head} answers", lambda: site[THIRD].run(FETCH).stdout.strip() == head, 30)


def fencings(site: Cluster, name: str) -> list[str]:
    events = site.hosts.look(views.EventList, "ListEvents", subject=name).events
    return [each.message for each in events if each.kind == "head-fenced"]


def cut(site: Cluster, hosts: tuple[str, ...], for_s: float, networks=NETWORKS) -> None:
    with ExitStack() as stack:
        for host in hosts:
            for network in networks:
                site[host].cut_silently(network)
                stack.callback(site[host].restore, network)
        time.sleep(for_s)


def busy_processes(site: Cluster) -> None:
    site[HEAD].run(
        "timeout 30 sh -c 'for i in $(seq 40); do yes >/dev/null & done; wait' || :", 120
    )


def saturated_link(site: Cluster) -> None:
    segments = site.lab.segments
    with ExitStack() as stack:
        for nic in (each for name in NAMES for each in segments.nics(site[name].number)):
            tc = [*segments.prefix, "tc", "qdisc"]
            limit = ["tbf", "rate", "4mbit", "burst", "32k", "latency", "300ms"]
            run_host([*tc, "add", "dev", nic.tap, "root", *limit])
            stack.callback(run_host, [*tc, "del", "dev", nic.tap, "root"])
        load = "--rw=write --bs=64k --iodepth=8 --ioengine=libaio --direct=1 --size=4M"
        file = "--filename=/srv/vastsky/steady/load"
        site[HEAD].run(f"fio --name=load {file} {load} --time_based --runtime=25", LIMIT_S)


def packet_loss(site: Cluster) -> None:
    site[HEAD].put("/run/lossy.nft", LOSE_PACKETS.encode())
    site[HEAD].run("nft -f /run/lossy.nft && sleep 30 && nft delete table inet lossy", 120)


FALSE_ALARMS = {
    "switch off for 5 s": lambda site: cut(site, NAMES, 5),
    "switch off for 20 s": lambda site: cut(site, NAMES, 20),
    "40 busy processes": busy_processes,
    "saturated link": saturated_link,
    "packet loss": packet_loss,
    "vastskyd restarts": lambda site: site[HEAD].run("systemctl restart vastskyd", LIMIT_S),
    "network A fails": lambda site: cut(site, (HEAD,), 15, "A"),
    "network B fails": lambda site: cut(site, (HEAD,), 15, "B"),
}


def test_false_alarms_move_nothing(site: Cluster) -> None:
    with service(site, "steady") as writer:
        for name, event in FALSE_ALARMS.items():
            print(name, flush=True)
            event(site)
            writer.goes_on(limit_s=LIMIT_S)
            site.await_managers()
            assert not fencings(site, "steady"), name
            settle(site, "steady", HEAD)
        writer.end()
        writer.verify()


@pytest.mark.parametrize("number", range(10))
def test_head_that_is_cut_off_for_5_s_loses_no_write(site: Cluster, number: int) -> None:
    """It also becomes a standby head again, and the client follows the address."""
    name, boot = f"cut{number}", "cat /proc/sys/kernel/random/boot_id"
    with service(site, name) as writer:
        booted = site[HEAD].run(boot).stdout
        cut(site, (HEAD,), 5)
        settle(site, name, MANAGER)
        (message,) = fencings(site, name)
        assert "which has stopped answering" in message
        writer.result(LIMIT_S)
        writer.verify(site[MANAGER])
        assert not site[HEAD].run(f"ip -oneline address show to {ADDRESS}").stdout
        if not number:  # that takes minutes without KVM
            site.ctl(f"volume move {name} {HEAD}", LIMIT_S)
            settle(site, name, HEAD)
        assert site[HEAD].run(boot).stdout == booted
