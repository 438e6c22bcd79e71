"""The guide's Docker Compose project. All tests need the first.

The heads run on QEMU, because the lab's User Mode Linux has no bridge and no NAT.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.cluster.apart.recipe_fixtures import (
    BOTH,
    CLIENT,
    FIRST,
    LIMIT_S,
    SECOND,
    Recipe,
    hosts_for,
    journals,
    serving_head,
)
from tools.cluster.cluster import Cluster, eventually
from tools.lab.guest import Guest
from tools.lab.kernels import STABLE

pytestmark = pytest.mark.lab

RECIPE = Recipe("applications.md", "Docker Compose", {"100G": "32M"})
NOTES = b"""\
#!/bin/busybox sh
set -e
[ -z "$QUERY_STRING" ] || echo "$QUERY_STRING" >>/data/notes
/bin/busybox sync /data/notes /data
printf 'Content-Type: text/plain\\r\\n\\r\\n'
/bin/busybox cat /data/notes
"""
BUILD = """\
install -D /usr/bin/busybox /root/image/bin/busybox
tar -C /root/image -c . |
    docker import -c 'CMD ["/bin/busybox", "httpd", "-f"]' -c 'STOPSIGNAL SIGKILL' - my-app
"""


@pytest.fixture(scope="module")
def cluster(debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with hosts_for("docker", debs, generous=True, kernel=STABLE) as made:
        yield made


@pytest.fixture(autouse=True)
def logs(cluster: Cluster) -> Iterator[None]:
    with journals(cluster, "web", "docker"):
        yield


def build_image(guest: Guest) -> None:
    guest.put("/root/image/cgi-bin/notes", NOTES, 0o755)
    guest.run(BUILD, LIMIT_S)


def notes(cluster: Cluster, new: str = "") -> list[str]:
    ask = f"timeout 10 busybox wget -qO- 'http://10.77.0.111:8080/cgi-bin/notes?{new}'"
    return eventually("the container answers", lambda: cluster[CLIENT].run(ask).stdout, 90).split()


def containers(guest: Guest) -> list[str]:
    return guest.run("docker ps --quiet", LIMIT_S).stdout.split()


@contextmanager
def keeping(cluster: Cluster, note: str) -> Iterator[Guest]:
    """Yields the head just after the container has flushed the note, and then expects all notes."""
    cluster.healthy("web")
    head = serving_head(cluster, "web")
    flushed = notes(cluster, note)
    assert flushed[-1] == note
    yield head
    assert notes(cluster) == flushed


def test_the_recipe_publishes_a_port(cluster: Cluster) -> None:
    cluster.lab.each(build_image, BOTH)
    RECIPE.follow(cluster, 1, 2, 3, 4)
    assert "first" in notes(cluster, "first")
    cluster[SECOND].run("systemctl start web", LIMIT_S)  # skipped; Compose itself would fail
    assert cluster[SECOND].run("systemctl show -P ActiveState web").stdout.strip() == "inactive"
    assert not containers(cluster[SECOND])


def test_a_killed_container_is_started_again(cluster: Cluster) -> None:
    with keeping(cluster, "killed") as head:
        head.run(["docker", "kill", *containers(head)], LIMIT_S)


def test_the_container_moves(cluster: Cluster) -> None:
    with keeping(cluster, "moved"):
        RECIPE.follow(cluster, 5)
        assert not containers(cluster[FIRST])


def test_a_fenced_head_stops_its_container(cluster: Cluster) -> None:
    with keeping(cluster, "fenced") as head:
        (other,) = set(BOTH) - {head.name}
        cluster.ctl(f"volume failover web {other} --yes", LIMIT_S)
        eventually("its container is gone", lambda: not containers(head), 60)
    assert "cannot end" not in head.run("journalctl -u 'vastsky-address@*'", LIMIT_S).stdout


def test_the_container_returns_after_a_power_cut(cluster: Cluster) -> None:
    with keeping(cluster, "crashed") as head:
        head.kill()
        serving_head(cluster, "web", besides=head.name)
