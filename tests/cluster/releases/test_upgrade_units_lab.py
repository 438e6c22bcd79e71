"""Services, a group and a share keep running through a rolling upgrade, and then still move."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.releases.upgrade_fixtures import LIMIT_S
from tests.samples import require_history
from tools.cluster.cluster import Cluster, eventually, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.cluster.shares import BOTH, LabShare, finish_writers, keep_writing, wait_until_served
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab
from tools.releases import history

pytestmark = pytest.mark.lab

HEAD, STANDBY = "head2", "head3"
SERVICES = {"apart": ("10.77.0.110", ""), "onhost": ("10.77.0.111", "--host-network")}
UNIT = b"""\
[Service]
User=www-data
ExecStartPre=sh -c 'echo %H >>${VASTSKY_MOUNT}/heads && sync ${VASTSKY_MOUNT}/heads'
ExecStart=busybox httpd -f -p ${VASTSKY_ADDRESS}:8080 -h ${VASTSKY_MOUNT}
"""
UNITS = [f"{name}.service" for name in SERVICES]
ORDER = (HEAD, MANAGER, STANDBY)
HEADS = f"--standby {HEAD} --standby {STANDBY}"
BEFORE_PREVIOUS, PREVIOUS = list(history.RELEASES)[-2:]
# A release need not have a new option, so the test declares an old one to be new.
DECLARE_NEW = """\
echo 'NEW |= {"CreateVolume.labels"}' \\
    >>/usr/lib/python3/dist-packages/vastskyd/model/protocol/previous_release.py &&
    systemctl restart vastskyd
"""
USE_NEW = "vastskyctl volume create new 8M --label a=b"


@pytest.fixture
def cluster(version: str) -> Iterator[Cluster]:
    require_history(version)
    names = (MANAGER, HEAD, STANDBY)
    with Lab() as lab:
        hosts = Hosts(lab, heads=names, stores=())

        def prepare(guest: Guest) -> None:
            hosts.prepare(guest, f"[serve]\nunits = {UNITS}\n", generous=False)
            for unit in UNITS:
                guest.put(f"/etc/systemd/system/{unit}", UNIT)
            guest.run("systemctl daemon-reload", LIMIT_S)

        lab.up(
            {name: [Disk("d1", 256 * MIB)] for name in names}, history.packages(version), prepare
        )
        unite(hosts, "d1")
        yield Cluster(lab, hosts)


def starts(cluster: Cluster, ip: str) -> list[str]:
    """Returns the head of each start of the service."""
    fetch = f"timeout 10 busybox wget -qO- http://{ip}:8080/heads"
    return eventually("it answers", lambda: cluster[MANAGER].run(fetch).stdout, 30).split()


def invocations(head: Guest) -> set[str]:
    units = "'vastsky-mount@*' 'vastsky-address@*' 'vastsky-net@*'"
    return set(head.run(f"systemctl show --value --property=InvocationID {units}").stdout.split())


def serve(cluster: Cluster) -> LabShare:
    for name, (ip, network) in SERVICES.items():
        cluster.ctl(f"volume create {name} 32M {HEADS} --attach {HEAD}", LIMIT_S)
        options = f"--mkfs --owner www-data --unit {name}.service --address {ip}/24 {network}"
        cluster.ctl(f"volume serve {name} --mount {options}", LIMIT_S)
    cluster.ctl(f"volume create lun 8M {HEADS} --attach {HEAD}", LIMIT_S)
    initiator = "--initiator iqn.2026-01.org.example:client"
    cluster.ctl(f"volume serve lun {initiator} --address 10.77.0.112/24", LIMIT_S)
    return LabShare(cluster, "docs", f"{BOTH} --head {HEAD} --standby {STANDBY}")


def add_follower(cluster: Cluster) -> None:
    cluster.ctl("volume create wal 32M --follow apart", LIMIT_S)
    cluster.ctl("volume serve wal --mount --mkfs", LIMIT_S)


def upgrade(cluster: Cluster, debs: tuple[Path, ...], host: str) -> None:
    cluster.lab.install(debs, [host])
    cluster.await_managers()


def move_all(cluster: Cluster, earlier_starts: list[str]) -> None:
    for name in (*SERVICES, "lun", "docs"):
        cluster.ctl(f"volume move {name} {STANDBY}", LIMIT_S)
        wait_until_served(cluster, name, STANDBY)
    wait_until_served(cluster, "wal", STANDBY)
    for ip, _ in SERVICES.values():
        assert starts(cluster, ip) == [*earlier_starts, STANDBY]
    left = "ip address; ip route; find /run/systemd/system -name '5?-vastsky-*'"
    assert not re.search(r"10\.77\.0\.(11\d|210)|-vastsky-", cluster[HEAD].run(left).stdout)


@pytest.mark.parametrize("version", [PREVIOUS])
def test_services_are_not_restarted_and_new_options_wait(
    version: str, debs: tuple[Path, ...], cluster: Cluster
) -> None:
    writers = serve(cluster).start_writers(cluster[MANAGER])
    add_follower(cluster)
    before = invocations(cluster[HEAD])
    assert len(before) == 10
    for number, host in enumerate(ORDER):
        for upgraded in ORDER[:number]:
            refusal = cluster[upgraded].run(USE_NEW, LIMIT_S, check=False)
            assert refusal.exit == 4, refusal
            assert "is new in vastskyd" in refusal.stderr
        upgrade(cluster, debs, host)
        cluster[host].run(DECLARE_NEW, LIMIT_S)
        cluster.await_managers()
        keep_writing(writers)
    cluster[HEAD].run(USE_NEW, LIMIT_S)
    cluster.await_no_problems()
    cluster.ctl("volume grow onhost 48M", LIMIT_S)  # applies the settings again
    assert invocations(cluster[HEAD]) == before
    assert "service-restarted" not in cluster.ctl("events --json").stdout
    move_all(cluster, [HEAD])
    keep_writing(writers)
    finish_writers(writers)


@pytest.mark.parametrize("version", [BEFORE_PREVIOUS], ids=[f"through-{PREVIOUS}"])
def test_what_an_older_release_has_started_is_restarted_once(
    version: str, debs: tuple[Path, ...], cluster: Cluster
) -> None:
    writers = serve(cluster).start_writers(cluster[MANAGER])
    before = invocations(cluster[HEAD])
    for host in ORDER:
        upgrade(cluster, history.packages(PREVIOUS), host)
    add_follower(cluster)
    assert before < invocations(cluster[HEAD])
    for host in ORDER:
        upgrade(cluster, debs, host)
        keep_writing(writers)
    cluster.await_no_problems()
    for name in (*SERVICES, "wal", "lun", "docs"):
        wait_until_served(cluster, name, HEAD)
    restarted = invocations(cluster[HEAD])
    assert before.isdisjoint(restarted)
    upgrade(cluster, debs, HEAD)
    cluster.await_no_problems()
    assert invocations(cluster[HEAD]) == restarted
    move_all(cluster, [HEAD, HEAD])
    keep_writing(writers)
    finish_writers(writers)
