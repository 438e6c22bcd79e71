"""A data disk of the README's cluster is reverted, or the state of all its managers."""

import shutil
import time
from pathlib import Path

import pytest

from tests.cluster.apart.readme_fixtures import (
    FIRST,
    FOLDER,
    HOSTS,
    LIMIT_S,
    VOLUME,
    administer,
    check_whole,
    generation,
    mount,
    write_file,
)
from tools.cluster.cluster import Cluster, eventually

pytestmark = pytest.mark.lab

STOP = "systemctl stop vastskyd vastsky-etcd"
STATE = "vastsky vastsky-etcd"


def test_leg_on_a_reverted_disk_is_rebuilt(readme: Cluster, tmp_path: Path) -> None:
    cluster, image = readme, tmp_path / "image"
    head, store = cluster[FIRST], cluster[max(set(cluster.stores_of(VOLUME)) - {FIRST})]
    disk = store.folder / "disk-d1.raw"
    write_file(head, "before")
    shutil.copyfile(disk, image)
    files = write_file(head, "after")
    head.run(f"umount {FOLDER}", LIMIT_S)
    administer(head, f"volume detach {VOLUME}")
    began_s, old = time.monotonic(), generation(image)
    eventually("the disk has recorded the detach", lambda: generation(disk) > old, 30)
    print(f"generation {old} became {generation(disk)} in {time.monotonic() - began_s:.1f} s")
    administer(store, "status")  # this follows the host's report in its session
    store.run("sync", LIMIT_S)
    store.kill()
    shutil.copyfile(image, disk)
    cluster.power_on(store.name)
    administer(head, f"volume attach {VOLUME} {FIRST}")
    assert mount(head) == files
    check_whole(cluster, head, files)
    assert "has returned with older contents" in administer(head, "events --lines 30")


def test_rolled_back_managers_wait_for_a_recovery(readme: Cluster) -> None:
    cluster = readme
    head, each = cluster[FIRST], cluster.hosts.each
    older = write_file(head, "older")
    each(
        lambda guest: guest.run(f"{STOP} && tar -C /var/lib -Scf /root/old.tar {STATE}", 90), HOSTS
    )
    each(lambda guest: guest.run("systemctl start vastskyd", LIMIT_S), HOSTS)
    cluster.await_managers(LIMIT_S)
    cluster.await_no_problems(LIMIT_S)
    administer(head, f"snapshot create {VOLUME}@a")
    files = write_file(head, "newer")
    restore = f"{STOP} && cd /var/lib && rm -r {STATE} && tar -xf /root/old.tar && sync -f ."
    each(lambda guest: guest.run(STOP, LIMIT_S), HOSTS)
    each(lambda guest: guest.run(restore, LIMIT_S), HOSTS)
    each(lambda guest: guest.kill(), HOSTS)
    each(lambda guest: guest.power_on(), HOSTS)

    def is_noticed() -> bool:
        status = head.run("vastskyctl status", LIMIT_S, check=False).stdout
        return "its database is older" in " ".join(status.split())

    eventually("status reports the rollback", is_noticed, LIMIT_S)
    assert "cluster recover" in administer(head, "volume create x 8M", succeeds=False)
    head.run(f"! test -e /dev/vastsky/{VOLUME}")
    administer(head, "cluster recover --yes")
    administer(head, f"volume attach {VOLUME} {FIRST}")
    assert mount(head) == files
    administer(head, f"volume clone {VOLUME}@a then --attach {FIRST}")
    assert mount(head, "/dev/vastsky/then", "/mnt") == older
    cluster.await_no_problems(LIMIT_S)
