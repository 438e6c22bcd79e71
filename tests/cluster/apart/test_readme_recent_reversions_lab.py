"""A host of the README's cluster returns from a snapshot that it took shortly before it stopped."""

import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.apart.readme_fixtures import (
    DEVICE,
    FIRST,
    FOLDER,
    HOSTS,
    LIMIT_S,
    VOLUME,
    administer,
    generation,
    readme_with_plain_mount,
)
from tools.cluster.cluster import Cluster, eventually
from tools.cluster.copies import compare_all_copies
from tools.lab.guest import Guest
from tools.lab.kernels import STABLE
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def site(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with Lab(kernels={FIRST: STABLE}) as lab:
        cluster = readme_with_plain_mount(lab, debs)
        cluster[FIRST].run(f"umount {FOLDER}", LIMIT_S)
        yield cluster


def put(head: Guest, mib: int, text: str) -> None:
    options = f"bs=4k seek={mib * 256} oflag=direct conv=sync,fsync"
    head.run(f"echo {text} | dd of={DEVICE} {options}", LIMIT_S)


def get(head: Guest, mib: int) -> str:
    read = f"dd if={DEVICE} bs=4k skip={mib * 256} count=1 iflag=direct | tr -d '\\0'"
    return head.run(read, LIMIT_S).stdout.strip()


def copy(source: Path, target: Path) -> None:
    subprocess.run(["cp", "--sparse=always", source, target], check=True)


@pytest.mark.parametrize("age_s", [10, 30, 90])
@pytest.mark.parametrize("role", ["storage", "head"])
def test_reverted_host_returns_the_latest_data(
    site: Cluster, tmp_path: Path, role: str, age_s: int
) -> None:
    head, store = site[FIRST], site[HOSTS[1]]
    administer(head, f"volume detach {VOLUME}")  # this clears the bitmap
    administer(head, f"volume attach {VOLUME} {head.name}")
    victim = head if role == "head" else store
    disk, image, text = victim.folder / "disk-d1.raw", tmp_path / "image", f"{role}-{age_s}"
    put(head, 0, text)
    old = generation(disk)
    # The next generation, which would reveal the snapshot, then comes as late as possible.
    eventually("the disk's generation advances", lambda: generation(disk) > old, 60)
    copy(disk, image)
    put(head, 16, text)
    time.sleep(age_s)
    victim.kill()
    copy(image, disk)
    site.power_on(victim.name)
    eventually("the volume is back", lambda: head.run(f"test -b {DEVICE}"), LIMIT_S)
    assert get(head, 16) == text
    site.await_managers(LIMIT_S)
    site.healthy(VOLUME, limit_s=LIMIT_S)
    site.await_no_problems(LIMIT_S)
    assert get(head, 16) == text
    compare_all_copies(site.hosts, head.name, HOSTS)
    administer(head, "events --lines 12")
