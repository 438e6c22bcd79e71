"""Debian's services run unchanged, with their data at their own paths, and keep all that they have
acknowledged. `-k mariadb`, `-k web` or `-k docker` selects one."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.apart.recipe_fixtures import (
    BOTH,
    LIMIT_S,
    hosts_for,
    journals,
    serving_head,
)
from tests.cluster.apart.stock_service_fixtures import SERVICES, VOLUME, Service, under_load
from tools.cluster.cluster import Cluster, eventually
from tools.lab.download import download_for_guests
from tools.lab.guest import Guest

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module", params=SERVICES, ids=lambda each: each.name)
def service(request: pytest.FixtureRequest) -> Service:
    return request.param


@pytest.fixture(scope="module")
def cluster(service: Service, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with hosts_for(service.name, debs, generous=True, kernel=service.kernel, disk_mib=512) as made:
        yield made


@pytest.fixture(autouse=True)
def served(cluster: Cluster, service: Service) -> Iterator[None]:
    """The set-up runs here, so that a failure shows the journals."""
    with journals(cluster, *service.units):
        if VOLUME not in cluster.ctl("volume list").stdout.split():
            service.set_up(cluster)
        for name in (each for each in BOTH if not cluster[each].is_running):
            cluster.power_on(name)
        cluster.healthy(VOLUME, limit_s=LIMIT_S)
        yield


def heads(cluster: Cluster) -> tuple[Guest, Guest]:
    """Returns the head of the service, and its standby head."""
    head = serving_head(cluster, VOLUME)
    (standby,) = set(BOTH) - {head.name}
    return head, cluster[standby]


def move(cluster: Cluster, service: Service) -> None:
    head, standby = heads(cluster)
    cluster.ctl(f"volume move {VOLUME} {standby.name}", LIMIT_S)
    assert serving_head(cluster, VOLUME) is standby
    head.run(f"! grep -F ' {service.path}' /proc/mounts && test -d {service.path}")


def test_a_move(cluster: Cluster, service: Service) -> None:
    with under_load(cluster, service):
        cluster.await_no_problems()
        move(cluster, service)
    (row,) = cluster.ctl("volume list --served").stdout.splitlines()[1:]
    assert service.units[0] in row


def test_a_power_cut(cluster: Cluster, service: Service) -> None:
    with under_load(cluster, service):
        head, _ = heads(cluster)
        head.run("sync --file-system /etc")
        head.kill()
        serving_head(cluster, VOLUME, besides=head.name)


def test_a_full_file_system(cluster: Cluster, service: Service) -> None:
    """The service also crashes, so that it may need space to start."""

    def advises_growth() -> bool:
        return "volume grow" in cluster[head.name].run("vastskyctl status", check=False).stdout

    with under_load(cluster, service):
        head, _ = heads(cluster)
        fill = head.run(f"cat /dev/zero >{service.path}/filler", LIMIT_S, check=False)
        assert "No space left" in fill.stderr
        head.run(f"systemctl kill --signal KILL {service.units[0]}", LIMIT_S)
        eventually("status advises to grow the volume", advises_growth, 90)
        cluster.ctl(f"volume grow {VOLUME} 320M", LIMIT_S)
    serving_head(cluster, VOLUME).run(f"fallocate --length 64M {service.path}/more", LIMIT_S)


def test_a_package_upgrade_on_the_standby_head(cluster: Cluster, service: Service) -> None:
    """dpkg runs the scripts of an upgrade, even if the version is the same."""
    package = download_for_guests(service.package).read_bytes()
    with under_load(cluster, service):
        head, standby = heads(cluster)
        standby.put("/root/new.deb", package)
        install = "dpkg --install --force-confold --force-depends-version /root/new.deb"
        print(standby.run(f"DEBIAN_FRONTEND=noninteractive {install}", 2 * LIMIT_S).stdout)
        assert serving_head(cluster, VOLUME) is head
        cluster.await_no_problems()
        move(cluster, service)
