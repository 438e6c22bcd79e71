"""The guide's NFS server, with the default timeouts. A client writes and holds a lock over each of
NFS 3 and NFS 4 throughout. All tests need the first."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.apart.fencing_fixtures import WRITER, Counter, stored, with_devices
from tests.cluster.apart.readme_fixtures import HOSTS
from tests.cluster.apart.recipe_fixtures import (
    BOTH,
    FIRST,
    LIMIT_S,
    SECOND,
    Recipe,
    journals,
    serving_head,
)
from tools.cluster.cluster import Cluster, Writer, eventually, unite
from tools.cluster.hosts import MIB, Hosts
from tools.cluster.shares import SLOTS, keep_neighbours, keep_writing
from tools.cluster.writer import BLOCK_BYTES
from tools.lab.guest import Disk, Guest
from tools.lab.kernels import STABLE
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

RECIPE = Recipe("applications.md", "NFS 3 and Kerberos", {"100G": "48M", "1G": "32M"})
CLIENT, ADDRESS, FILES = "client", "10.77.0.112", "/srv/vastsky/files"
VERSIONS = ("3", "4")
LOCKED = 42
UNMASK = """set -e
    rm /etc/systemd/system-generators/{nfs-server,rpc-pipefs}-generator
    systemctl unmask nfs-server nfs-client.target rpcbind.socket rpcbind fsidd"""


@pytest.fixture(scope="module")
def cluster(debs: tuple[Path, ...]) -> Iterator[Cluster]:
    # User Mode Linux has the server of NFS 3, but not its client.
    with Lab(kernels={CLIENT: STABLE}) as lab:
        hosts = Hosts(lab, heads=HOSTS, stores=())
        disks = {name: [Disk("d1", 160 * MIB)] for name in HOSTS}
        lab.up(disks | {CLIENT: []}, debs, hosts.prepare_with_defaults)
        lab[CLIENT].run(f"{UNMASK}; systemctl stop vastskyd", LIMIT_S)
        for name in BOTH:  # as the package leaves them
            lab[name].run(f"{UNMASK}; systemctl start nfs-server nfs-client.target", LIMIT_S)
        unite(hosts, "d1")
        yield Cluster(lab, hosts.on(HOSTS[-1]))


@pytest.fixture(autouse=True)
def logs(cluster: Cluster) -> Iterator[None]:
    with journals(cluster, "nfs*", "rpc-statd*"):
        yield
    for guest in (each for each in cluster.lab.guests.values() if each.is_running):
        print(guest.name, guest.run("dmesg | grep -iE 'nfs|lockd'; cat /proc/locks").stdout)


@pytest.fixture(scope="module")
def writers(cluster: Cluster) -> dict[str, Writer]:
    """They are too slow to overwrite a lost block during a grace period."""
    return {
        v: Writer(cluster[CLIENT], f"/mnt/{v}/blocks-{v}", f"nfs{v}", slots=SLOTS, pause_s=0.5)
        for v in VERSIONS
    }


def mount(client: Guest, address: str, version: str, path: str) -> None:
    client.run(f"mount -m -t nfs -o vers={version} {address}:{FILES} {path}", LIMIT_S)


def check_clients(cluster: Cluster, writers: dict[str, Writer]) -> None:
    """The other version's mount must ask the server, which answers only after its grace period."""
    client = cluster[CLIENT]
    for holder, rival in (VERSIONS, VERSIONS[::-1]):
        lock = f"flock -n -E {LOCKED} /mnt/{rival}"
        client.run(f"{lock}/free true", LIMIT_S)
        attempt = client.run(f"{lock}/lock-{holder} true", LIMIT_S, check=False)
        assert attempt.exit == LOCKED, f"NFS {holder} has lost its lock: {attempt}"
    keep_writing(writers)
    for writer in writers.values():
        writer.verify()


def await_redundancy(cluster: Cluster) -> None:
    cluster.online(LIMIT_S)
    for volume in ("nfs", "files"):
        cluster.healthy(volume, limit_s=LIMIT_S)


def test_the_recipe_serves_both_versions(cluster: Cluster, writers: dict[str, Writer]) -> None:
    RECIPE.follow(cluster, 1, 2, 3, 4)
    for name in BOTH:
        cluster[name].run("sync", LIMIT_S)
    client = cluster[CLIENT]
    cluster[FIRST].run(f"chmod 777 {FILES}")
    keep_neighbours(client)
    for version, writer in writers.items():
        path = f"/mnt/{version}"
        mount(client, ADDRESS, version, path)
        client.run(f"truncate -s {SLOTS * BLOCK_BYTES} {path}/blocks-{version}", LIMIT_S)
        client.run(
            f"exec 9>{path}/lock-{version}; flock 9; setsid -f sleep 1d &>/dev/null", LIMIT_S
        )
        writer.begin()
    check_clients(cluster, writers)
    cluster.await_no_problems()


def test_writes_and_locks_survive_a_move(cluster: Cluster, writers: dict[str, Writer]) -> None:
    RECIPE.follow(cluster, 5)
    assert serving_head(cluster, "nfs").name == SECOND
    check_clients(cluster, writers)


def test_they_survive_a_restart(cluster: Cluster, writers: dict[str, Writer]) -> None:
    """An upgrade of the package restarts these units."""
    restart = "systemctl restart fsidd nfs-mountd nfs-server nfsdcld"
    serving_head(cluster, "nfs").run(restart, LIMIT_S)
    check_clients(cluster, writers)


def test_they_survive_a_repair(cluster: Cluster, writers: dict[str, Writer]) -> None:
    head = serving_head(cluster, "nfs")
    head.run("systemctl stop nfs-server", LIMIT_S)
    eventually("the head starts it", lambda: head.run("systemctl is-active nfs-server"), LIMIT_S)
    check_clients(cluster, writers)


def test_they_survive_a_power_cut(cluster: Cluster, writers: dict[str, Writer]) -> None:
    await_redundancy(cluster)
    head = serving_head(cluster, "nfs")
    head.kill()
    serving_head(cluster, "nfs", besides=head.name)
    head.power_on()
    check_clients(cluster, writers)


def test_a_cut_off_head_acknowledges_no_write(cluster: Cluster, writers: dict[str, Writer]) -> None:
    """The head has a leg that accepts writes, and a client that uses its own address."""
    await_redundancy(cluster)
    head, client = serving_head(cluster, "nfs"), cluster[CLIENT]
    assert head.name in cluster.stores_of("files")
    client.put(WRITER, Path(__file__).with_name("counter_writer.py").read_bytes())
    mount(client, head.address(), "3", "/mnt/own")
    client.run("head -c 4096 /dev/zero >/mnt/own/counter", LIMIT_S)
    counter = Counter(client, "own").start("/mnt/own/counter", "systemd-run --unit counter")

    for other in set(HOSTS) - {head.name}:
        cluster.cut_off(head.name, other)
    successor = serving_head(cluster, "nfs", besides=head.name)
    check_clients(cluster, writers)
    client.run(f"ping -c 1 -w 10 {head.address()}")
    cluster.join_again(head.name)
    eventually("the volumes are released", lambda: not with_devices(head, "nfs", "files"), LIMIT_S)
    assert counter.acknowledged() <= stored(successor, f"{FILES}/counter")
    assert head.run("cat /proc/fs/nfsd/threads").stdout == "0\n"
    client.run("systemctl kill --signal KILL counter", check=False)  # it may have had an error

    await_redundancy(cluster)
    cluster.ctl(f"volume move nfs {head.name}", LIMIT_S)
    assert serving_head(cluster, "nfs") is head
    check_clients(cluster, writers)
    cluster.await_no_problems()
