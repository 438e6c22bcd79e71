"""Users' units that a release has started keep running through an upgrade, and then still move."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.releases.upgrade_fixtures import LIMIT_S, stages
from tests.samples import require_history, since
from tools.cluster.cluster import Cluster, eventually, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.cluster.shares import wait_until_served
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab
from tools.releases import history

pytestmark = [pytest.mark.lab, since(7)]

HEAD, STANDBY = "head2", "head3"
SERVICES = {"apart": ("10.77.0.110", ""), "onhost": ("10.77.0.111", "--host-network")}
UNIT = b"""\
[Service]
User=www-data
ExecStartPre=sh -c 'echo %H >>${VASTSKY_MOUNT}/heads && sync ${VASTSKY_MOUNT}/heads'
ExecStart=busybox httpd -f -p ${VASTSKY_ADDRESS}:8080 -h ${VASTSKY_MOUNT}
"""
UNITS = [f"{name}.service" for name in SERVICES]


@pytest.fixture
def cluster(version: str) -> Iterator[Cluster]:
    require_history(version)
    names = (MANAGER, HEAD, STANDBY)
    with Lab() as lab:
        hosts = Hosts(lab, heads=names, stores=())

        def prepare(guest: Guest) -> None:
            hosts.prepare(guest, f"[serve]\nunits = {UNITS}\n")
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


def test_services_are_not_restarted(version: str, debs: tuple[Path, ...], cluster: Cluster) -> None:
    for name, (ip, network) in SERVICES.items():
        heads = f"--standby {HEAD} --standby {STANDBY} --attach {HEAD}"
        cluster.ctl(f"volume create {name} 32M {heads}", LIMIT_S)
        options = f"--mkfs --owner www-data --unit {name}.service --address {ip}/24 {network}"
        cluster.ctl(f"volume serve {name} --mount {options}", LIMIT_S)
    before = invocations(cluster[HEAD])
    assert len(before) == 5
    for packages in stages(version, debs).values():
        for host in (HEAD, MANAGER, STANDBY):
            cluster.lab.install(packages, [host])
            cluster.await_managers()
    cluster.await_no_problems()
    cluster.ctl("volume grow onhost 48M", LIMIT_S)  # applies the settings again
    assert invocations(cluster[HEAD]) == before
    assert "service-restarted" not in cluster.ctl("events --json").stdout
    for name, (ip, _) in SERVICES.items():
        assert starts(cluster, ip) == [HEAD]
        cluster.ctl(f"volume move {name} {STANDBY}", LIMIT_S)
        wait_until_served(cluster, name, STANDBY)
        assert starts(cluster, ip) == [HEAD, STANDBY]
        assert ip not in cluster[HEAD].run("ip address; ip route").stdout
