"""Isolates a head with Linux 6.12 and a leg of its own, fences it, and reconnects it."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

from tools.cluster.cluster import Cluster, eventually, unite
from tools.cluster.deviations import Deviations
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.guest import Guest
from tools.lab.lab import Lab

HEAD, SUCCESSOR = "store1", "store2"
LIMIT_S = 300
WRITER = "/usr/local/bin/counter_writer.py"


def new_lab() -> Lab:
    return Lab(memory_mib=768, packages=("xfsprogs", "btrfs-progs"), kernels={HEAD: "stable"})


def start(lab: Lab, debs: tuple[Path, ...]) -> Cluster:
    hosts = Hosts(lab, heads=(MANAGER,), stores=(HEAD, SUCCESSOR))
    plan = {MANAGER: []} | {name: [Disk("nvme0", 1536 * MIB)] for name in (HEAD, SUCCESSOR)}
    lab.up(plan, debs=debs, prepare=hosts.prepare)
    slow = "the emulated head is too slow for it"
    unite(hosts, "nvme0", Deviations(one_manager=slow, no_tls=slow))
    for guest in lab.guests.values():
        guest.put(WRITER, Path(__file__).with_name("counter_writer.py").read_bytes())
        guest.run("sync")
    return Cluster(lab, hosts)


def create(cluster: Cluster, name: str, size: str = "32M", options: str = "") -> None:
    cluster.ctl(f"volume create {name} {size} --attach {HEAD} {options}", LIMIT_S)
    assert HEAD in cluster.stores_of(name)


def serve_nfs(guest: Guest, folder: str) -> None:
    """Exports a directory with the host's own server."""
    guest.run(
        f"""set -e
        systemctl unmask nfs-server rpcbind.socket rpcbind fsidd
        echo '{folder} *(rw,sync,no_root_squash,no_subtree_check,fsid=7)' >/etc/exports
        printf '[nfsd]\\ngrace-time=10\\nlease-time=10\\n' >/etc/nfs.conf.d/grace.conf
        systemctl start nfs-server""",
        LIMIT_S,
    )


class Counter(NamedTuple):
    """A synchronous writer."""

    guest: Guest
    name: str

    @property
    def log(self) -> str:
        return f"/run/{self.name}.log"

    def start(self, path: str, wrapper: str = "") -> "Counter":
        command = f"{wrapper} python3 {WRITER} {path} {self.log}"
        self.guest.run(
            f"rm -f {self.log}; setsid --fork {command} &>/run/{self.name}.err </dev/null"
        )
        eventually(f"{self.name} writes", lambda: self.guest.run(f"test -s {self.log}"), LIMIT_S)
        return self

    def acknowledged(self) -> int:
        return int(self.guest.run(f"tail -n 1 {self.log}").stdout)

    def is_running(self) -> bool:
        return self.guest.run(f"pgrep -f '[ ]{self.log}$'", check=False).exit == 0


def stored(guest: Guest, path: str) -> int:
    return int(guest.run(f"head -c 20 {path}", LIMIT_S).stdout)


def isolate(cluster: Cluster) -> None:
    for network in "AB":
        cluster[HEAD].cut_silently(network)


def fail_over(cluster: Cluster, volumes: list[str]) -> None:
    commands = [f"volume failover {name} {SUCCESSOR} --yes" for name in volumes]
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(partial(cluster.ctl, timeout_s=LIMIT_S), commands))


def reconnect(cluster: Cluster) -> None:
    for network in "AB":
        cluster[HEAD].restore(network)
    cluster.online(LIMIT_S)


def with_devices(guest: Guest, *volumes: str) -> set[str]:
    names = guest.run("dmsetup ls", LIMIT_S).stdout.split()
    return {each for each in volumes if f"vastsky-volume-{each}" in names}


def await_release(cluster: Cluster, *volumes: str) -> None:
    head = cluster[HEAD]
    try:
        eventually(f"{volumes} are released", lambda: not with_devices(head, *volumes), LIMIT_S)
    finally:
        print(with_devices(head, *volumes), cluster[MANAGER].run("vastskyctl status").stdout)
