"""A fenced head with a leg of its own acknowledges no write that its successor lacks."""

from pathlib import Path

import pytest

from tests.cluster.apart.fencing_fixtures import (
    HEAD,
    LIMIT_S,
    SUCCESSOR,
    Counter,
    await_release,
    create,
    fail_over,
    isolate,
    new_lab,
    reconnect,
    serve_nfs,
    start,
    stored,
)
from tools.cluster.cluster import Cluster, eventually
from tools.cluster.hosts import MANAGER

pytestmark = pytest.mark.lab

ROUNDS = 5
PLAIN, EXPORTED = "plain", "exported"
FILES = {"file": "file", "overlay": "upper/file", "loop": "image", "nfs": "shared/file"}

PREPARE = """set -e
mkfs.ext4 -q -b 4096 /dev/vastsky/{0}; mount --mkdir /dev/vastsky/{0} /mnt/{0}; cd /mnt/{0}
mkdir upper work shared
for each in file upper/file image shared/file; do head -c 1M /dev/zero >$each; done
cd /; umount /mnt/{0}"""
MOUNT = """set -e
mkdir -p /mnt/{0} /mnt/lower /mnt/{0}.overlay; mount /dev/vastsky/{0} /mnt/{0}
mount -t overlay -o lowerdir=/mnt/lower,upperdir=/mnt/{0}/upper,workdir=/mnt/{0}/work \
    none /mnt/{0}.overlay
losetup --find --show --direct-io /mnt/{0}/image"""


def start_writers(cluster: Cluster, number: int) -> dict[tuple[str, str], Counter]:
    head, client, writers = cluster[HEAD], cluster[MANAGER], {}
    for volume in (EXPORTED, PLAIN):
        cluster.ctl(f"volume move {volume} {HEAD}", LIMIT_S)
        loop = head.run(MOUNT.format(volume), LIMIT_S).stdout.strip()
        paths = {"file": f"/mnt/{volume}/file", "overlay": f"/mnt/{volume}.overlay/file"}
        for kind, path in (paths | {"loop": loop}).items():
            writers[volume, kind] = Counter(head, f"{volume}-{kind}").start(path)
        if volume == EXPORTED:
            serve_nfs(head, f"/mnt/{EXPORTED}/shared")
    export, folder = f"{head.address()}:/mnt/{EXPORTED}/shared", f"/mnt/nfs{number}"
    client.run(f"mount --mkdir -t nfs4 -o timeo=20,nosharecache {export} {folder}", LIMIT_S)
    writers[EXPORTED, "nfs"] = Counter(client, f"nfs{number}").start(f"{folder}/file")
    return writers


def check_stored(cluster: Cluster, acknowledged: dict[tuple[str, str], int]) -> None:
    successor = cluster[SUCCESSOR]
    for volume in (PLAIN, EXPORTED):
        successor.run(f"mount --mkdir /dev/vastsky/{volume} /mnt/{volume}", LIMIT_S)
    found = {(v, kind): stored(successor, f"/mnt/{v}/{FILES[kind]}") for v, kind in acknowledged}
    successor.run(f"umount /mnt/{PLAIN} /mnt/{EXPORTED}", LIMIT_S)
    print("acknowledged:", acknowledged, "stored:", found)
    assert all(found[each] >= acknowledged[each] for each in found)


def only_on_own_leg(cluster: Cluster, writers: list[Counter]) -> list[str]:
    """Returns the writers whose next value is stored on the isolated head."""
    read = "for each in /dev/mapper/vastsky-extent-*; do dd if=$each iflag=direct bs=4M; done"
    found = cluster[HEAD].run(f"{read} | grep -aoE '[0-9]{{20}} /run/.*log'", LIMIT_S).stdout
    return [each.name for each in writers if f"{each.acknowledged() + 1:020d} {each.log}" in found]


def run_round(cluster: Cluster, number: int) -> list[str]:
    """Returns the writers that md would have told of a lost write."""
    writers = start_writers(cluster, number)
    isolate(cluster)
    fail_over(cluster, [PLAIN, EXPORTED])
    at_risk = only_on_own_leg(cluster, list(writers.values()))
    reconnect(cluster)
    await_release(cluster, PLAIN, EXPORTED)
    local = [each for each in writers.values() if each.guest is cluster[HEAD]]
    eventually("they are killed", lambda: not any(map(Counter.is_running, local)), LIMIT_S)
    cluster.healthy(EXPORTED, limit_s=LIMIT_S)  # with the old head's leg
    acknowledged = {key: each.acknowledged() for key, each in writers.items()}
    if number == 1:
        cluster[HEAD].shutdown(LIMIT_S)
    else:
        cluster[HEAD].kill()
    client = writers[EXPORTED, "nfs"]
    acknowledged[EXPORTED, "nfs"] = client.acknowledged()
    client.guest.run(f"pkill -KILL -f '[ ]{client.log}$'; umount -fl /mnt/nfs{number}", check=False)
    check_stored(cluster, acknowledged)
    print(f"round {number}, at risk:", at_risk)
    return at_risk


def test_no_writer_is_told_of_a_write_that_the_new_head_lacks(
    lab_template: None, debs: tuple[Path, ...]
) -> None:
    with new_lab() as lab:
        cluster = start(lab, debs)
        for volume in (PLAIN, EXPORTED):
            create(cluster, volume)
            lab[HEAD].run(PREPARE.format(volume), LIMIT_S)
            cluster.ctl(f"volume move {volume} {SUCCESSOR}", LIMIT_S)
        at_risk = []
        for number in range(1, ROUNDS + 1):
            at_risk += run_round(cluster, number)
            cluster.power_on(HEAD)
            cluster.online(LIMIT_S)
            for volume in (PLAIN, EXPORTED):
                cluster.healthy(volume, limit_s=LIMIT_S)
        cluster.await_no_problems(LIMIT_S)
    assert at_risk, "no round has tested a release"
