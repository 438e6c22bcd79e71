"""A service whose account has other IDs on each head moves and fails over in its units' sandboxes.
With `-s`, the test prints the duration of its moves beside those of a volume with equal IDs."""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.apart.recipe_fixtures import (
    BOTH,
    CLIENT,
    FIRST,
    LIMIT_S,
    SECOND,
    journals,
    serving_head,
)
from tools.cluster.cluster import Cluster, unite
from tools.cluster.hosts import MIB, Hosts
from tools.lab.guest import Disk
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

FILES = 100_000
# Each name is that of a volume, its unit and its owner.
IDS = {"equal": {FIRST: 3001, SECOND: 3001}, "other": {FIRST: 3002, SECOND: 3003}}
UNIT = """\
[Service]
User={name}
ProtectSystem=strict
Type=oneshot
ExecStart=sh -ec 'cd ${{VASTSKY_MOUNT}}; cat fixed; echo %H >>heads; sync heads .'
"""
FILL = f"""\
import os
for directory in range(100):
    os.mkdir(str(directory), 0o700)
    for file in range({FILES // 100}):
        os.mknod(f"{{directory}}/{{file}}")
os.mknod("fixed")
"""


@pytest.fixture
def cluster(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with Lab() as lab:
        hosts = Hosts(lab, heads=(*BOTH, CLIENT), stores=())
        disks = {name: [Disk("d1", 384 * MIB)] for name in hosts.heads}
        lab.up(disks, debs, lambda guest: hosts.prepare(guest, generous=True))
        unite(hosts, "d1")
        with journals(made := Cluster(lab, hosts.on(CLIENT)), *IDS):
            yield made


def set_up(cluster: Cluster) -> None:
    allowed = f"[serve]\nunits = {[f'{name}.service' for name in IDS]}\n"
    for head in map(cluster.__getitem__, BOTH):
        for name, ids in IDS.items():
            head.put(f"/etc/systemd/system/{name}.service", UNIT.format(name=name).encode())
            head.run(f"useradd --uid {ids[head.name]} --user-group {name}", LIMIT_S)
        head.put("/etc/vastsky/vastskyd.toml.d/serve.toml", allowed.encode())
        head.run("systemctl daemon-reload && systemctl reload vastskyd", LIMIT_S)
    first = cluster[FIRST]
    for name in IDS:
        cluster.ctl(f"volume create {name} 64M --standby {FIRST} --standby {SECOND}", LIMIT_S)
        cluster.ctl(f"volume attach {name} {FIRST}", LIMIT_S)
        first.run(f"mkfs.ext4 -q -N {FILES + 2000} /dev/vastsky/{name}", LIMIT_S)
        cluster.ctl(f"volume serve {name} --mount --owner {name}", LIMIT_S)
        as_owner = f"setpriv --reuid {name} --regid {name} --clear-groups"
        fill = f"{as_owner} python3 -c '{FILL}' && chattr +i fixed && sync -f ."
        first.run(f"cd /srv/vastsky/{name} && {fill}", 2 * LIMIT_S)
        cluster.ctl(f"volume serve {name} --mount --unit {name}.service", LIMIT_S)
        cluster.healthy(name, limit_s=LIMIT_S)


def move_s(cluster: Cluster, name: str, head: str) -> float:
    began_s = time.monotonic()
    cluster.ctl(f"volume move {name} {head}", LIMIT_S)
    took_s = time.monotonic() - began_s
    assert serving_head(cluster, name).name == head
    cluster.healthy(name, limit_s=LIMIT_S)
    return took_s


def test_a_service_with_other_ids_moves_and_fails_over(cluster: Cluster) -> None:
    def on_second(script: str) -> str:
        return cluster[SECOND].run(f"cd /srv/vastsky/other && {script}", LIMIT_S).stdout

    set_up(cluster)
    route = (SECOND, FIRST, SECOND, FIRST)
    for head in route:
        times = (f"{move_s(cluster, name, head):.2f} s with {name} IDs" for name in IDS)
        print(f"move of {FILES} files to {head}: {', '.join(times)}")
    cluster[FIRST].kill()
    assert serving_head(cluster, "other", besides=FIRST).name == SECOND

    assert on_second("cat heads").split() == [FIRST, *route, SECOND]
    assert "idmapped" in on_second("findmnt --output OPTIONS --noheadings .")
    assert int(on_second("find [0-9]* -type f -user other -group other | wc -l")) == FILES
    assert "i" in on_second("lsattr fixed").split()[0]
    assert serving_head(cluster, "equal", besides=FIRST).name == SECOND
    assert "idmapped" not in on_second("findmnt --output OPTIONS --noheadings ../equal")


def test_ext2_is_mapped_and_grows(cluster: Cluster) -> None:
    for head, uid in IDS["other"].items():
        cluster[head].run(f"useradd --uid {uid} --user-group other", LIMIT_S)
    cluster.ctl(f"volume create other 64M --standby {FIRST} --standby {SECOND}", LIMIT_S)
    cluster.ctl(f"volume attach other {FIRST}", LIMIT_S)
    cluster[FIRST].run("mkfs.ext2 -q /dev/vastsky/other", LIMIT_S)
    cluster.ctl("volume serve other --mount --owner other", LIMIT_S)
    cluster.healthy("other", limit_s=LIMIT_S)
    move_s(cluster, "other", SECOND)
    second, top = cluster[SECOND], "/srv/vastsky/other"
    assert second.run(f"stat -c %U:%G {top}", LIMIT_S).stdout.strip() == "other:other"
    cluster.ctl("volume grow other 128M", LIMIT_S)
    second.run(
        f"until [ $(df -m --output=size {top} | tail -1) -gt 100 ]; do sleep 1; done", LIMIT_S
    )
