"""A cluster of each older release is upgraded offline, with the steps of the upgrade guide."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.releases.upgrade_fixtures import LIMIT_S, overwrite, verify
from tests.samples import require_history
from tools.cluster.cluster import Cluster, eventually, make_cluster
from tools.cluster.shares import NETWORK, NFS, LabShare, wait_until_served
from tools.lab.lab import Lab
from tools.releases import history
from vastskyd import __version__

pytestmark = pytest.mark.lab

HEAD = "head1"
STORES = ("store1", "store2", "store3")
# The options of each volume, and the protocol level of the first release that has them.
VOLUMES = {
    "data": ("16M", 0),
    "origin": ("16M", 1),
    "thin": ("128M --thin", 1),
    "mirrored": ("16M --layout mirror", 1),
    "parity": ("32M --layout raid5 --legs 3", 2),
    "secret": ("32M --encrypt", 2),
}
SNAPSHOT = "origin@old"
NAS = "/mnt/nas"
MOUNT_NAS = f"mkdir -p {NAS} && mount -t tmpfs none {NAS}"


@pytest.fixture
def cluster(version: str, lab_template: None) -> Iterator[Cluster]:
    require_history(version)
    released = history.packages(version)
    with Lab() as lab:
        yield make_cluster(
            lab, released, heads=(HEAD,), stores=STORES, disk_mib=320, generous_timeouts=True
        )


def fill(cluster: Cluster, level: int) -> dict[str, str]:
    """Writes to each kind of volume that the release has, and returns the digests by name."""
    head, digests = cluster[HEAD], {}
    if level >= 2:
        key = cluster.ctl("cluster key create").stdout.encode()
        head.run("vastskyctl cluster key load", LIMIT_S, stdin=key)
    for name, (options, first_level) in VOLUMES.items():
        if level >= first_level:
            cluster.ctl(f"volume create {name} {options}", LIMIT_S)
            cluster.ctl(f"volume attach {name} {HEAD}", LIMIT_S)
            digests[name] = overwrite(head, name)
    if level >= 1:
        cluster.ctl("volume snapshot origin old", LIMIT_S)
        digests |= {SNAPSHOT: digests["origin"], "origin": overwrite(head, "origin")}
    return digests


def back_up(cluster: Cluster, digests: dict[str, str]) -> dict[str, str]:
    """Creates a full and an incremental backup, and returns their digests by name."""
    cluster[HEAD].run(MOUNT_NAS)
    cluster.ctl(f"backup target add nas {NAS}/v --head {HEAD} --generate-password", LIMIT_S)
    backups = {}
    for _ in range(2):
        cluster.ctl("backup create secret", LIMIT_S)
        backups[cluster.volume("secret").backups[0].last_backup] = digests["secret"]
        digests["secret"] = overwrite(cluster[HEAD], "secret")
    assert len(backups) == 2
    cluster[HEAD].run(f"cp -a {NAS} /root/nas")
    return backups


def upgrade_offline(cluster: Cluster, debs: tuple[Path, ...]) -> None:
    cluster.hosts.each(lambda guest: guest.run("systemctl stop vastskyd", LIMIT_S))
    cluster.lab.install(debs)
    cluster.hosts.each(lambda guest: cluster.reboot(guest.name))
    cluster.online(180)


@pytest.mark.parametrize("version", list(history.RELEASES)[:-1])
def test_a_cluster_is_upgraded_offline(
    version: str, cluster: Cluster, debs: tuple[Path, ...]
) -> None:
    level, head, client = history.RELEASES[version].level, cluster[HEAD], cluster["store1"]
    digests = fill(cluster, level)
    volumes = [name for name in digests if name != SNAPSHOT]
    backups, share = {}, None
    if level >= 2:
        backups = back_up(cluster, digests)
        share = LabShare(
            cluster, "docs", f"--nfs {NETWORK},no_root_squash --head {HEAD} --no-standby"
        )
        share.mount_nfs(client)
        client.run(f"echo {version} >{NFS}/note && umount {NFS}", LIMIT_S)
        volumes.append("docs")

    if can_stop := level >= history.RELEASES["0.6.0"].level:
        cluster.ctl("cluster stop --yes", LIMIT_S)
    for name in () if can_stop else volumes:
        cluster.ctl(f"volume detach {name}", LIMIT_S)
    upgrade_offline(cluster, debs)
    for name in volumes:
        if not can_stop:
            cluster.ctl(f"volume attach {name} {HEAD}", LIMIT_S)
        cluster.attached(name)
        cluster.healthy(name)

    if SNAPSHOT in digests:
        cluster.ctl(f"volume attach {SNAPSHOT}", LIMIT_S)
    if share:
        wait_until_served(cluster, "docs", HEAD)
        share.mount_nfs(client)
        assert client.run(f"cat {NFS}/note && umount {NFS}", LIMIT_S).stdout == f"{version}\n"
        head.run(f"{MOUNT_NAS} && cp -a /root/nas/. {NAS}")
        cluster.ctl("backup create secret", LIMIT_S)
        cluster.ctl("backup verify secret", LIMIT_S)
    for number, (backup, digest) in enumerate(backups.items()):
        cluster.ctl(f"backup restore {backup} restored{number}", LIMIT_S)
        cluster.ctl(f"volume attach restored{number} {HEAD}", LIMIT_S)
        digests[f"restored{number}"] = digest
    verify(head, digests)
    verify(head, digests | {name: overwrite(head, name) for name in digests.keys() & VOLUMES})


@pytest.mark.parametrize("version", ["0.5.0", "0.9.0"], ids=["one-manager", "three-managers"])
@pytest.mark.parametrize("upgraded", [(HEAD, "store2", "store3"), ("store1",)], ids=["rest", "one"])
def test_status_names_a_host_that_is_too_old(
    version: str, upgraded: tuple[str, ...], cluster: Cluster, debs: tuple[Path, ...]
) -> None:
    def names_both_releases() -> bool:
        result = cluster[upgraded[0]].run("vastskyctl status", LIMIT_S, check=False)
        text = " ".join((result.stdout + result.stderr).split())
        cause = f"runs vastskyd {version}, which cannot work beside {__version__}"
        return cause in text and "Upgrading an older release" in text

    cluster.lab.install(debs, upgraded)
    eventually("status names both releases and the procedure", names_both_releases, 90)
