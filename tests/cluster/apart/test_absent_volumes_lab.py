"""A volume's path, file handles, units and address are of no use where the volume is absent."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.apart.own_disk_fixtures import OTHERS, start
from tools.cluster.addresses import watching
from tools.cluster.cluster import Cluster, eventually
from tools.cluster.hosts import MANAGER
from tools.cluster.shares import ADDRESS, NETWORK, NFS, LabShare, mount_nfs, wait_until_served
from tools.lab.guest import Guest
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

HEAD, STANDBY = OTHERS
LIMIT_S = 180
NFS_SHARE = f"--nfs {NETWORK} --head {HEAD} --standby {STANDBY}"
JOB = "mkdir -p /srv/vastsky/site/dumps && echo data >/srv/vastsky/site/dumps/today && sync"
# Like most packages, it restarts its service after an upgrade, even if that is disabled.
PACKAGE = r"""set -e
cd "$(mktemp -d)" && mkdir -p web/DEBIAN web/usr/lib/systemd/system
printf '%s\n' 'Package: web' "Version: $version" 'Architecture: all' \
    'Maintainer: Nobody <a@example.org>' 'Description: a service' >web/DEBIAN/control
printf '%s\n' '#!/bin/sh -e' 'systemctl daemon-reload' \
    '[ -z "$2" ] || systemctl restart web.service' >web/DEBIAN/postinst
printf '%s\n' '[Service]' 'ExecStart=sleep infinity' >web/usr/lib/systemd/system/web.service
chmod 755 web/DEBIAN web/DEBIAN/postinst
dpkg-deb -Znone --build web && dpkg --install web.deb
"""
ALLOW = """echo 'serve.units = ["web.service"]' >/etc/vastsky/vastskyd.toml.d/serve.toml"""


@pytest.fixture(scope="module")
def site(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with Lab() as lab:
        yield start(lab, debs)


def refuses_writes(guest: Guest) -> bool:
    return "Operation not permitted" in guest.run(JOB, LIMIT_S, check=False).stderr


def test_a_stale_mount_of_a_deleted_share_gets_errors(site: Cluster) -> None:
    client = site[MANAGER]
    for number, path in enumerate(("--path /", "")):
        share, stale = LabShare(site, "docs", f"{NFS_SHARE} {path}"), f"/mnt/stale{number}"
        mount_nfs(client, share.nfs_source(), stale)
        client.run(f"echo old >{stale}/file", LIMIT_S)
        share.delete()
    with pytest.raises(Exception, match="another share has served NFS"):
        LabShare(site, "docs", f"{NFS_SHARE} --path /")
    share = LabShare(site, "docs", NFS_SHARE)
    share.mount_nfs(client)
    client.run(f"echo new >{NFS}/file", LIMIT_S)
    for stale in ("/mnt/stale0", "/mnt/stale1"):
        done = client.run(f"cat {stale}/file; echo stale >{stale}/other", LIMIT_S, check=False)
        assert done.exit != 0
        assert "new" not in done.stdout
        client.run(f"umount --force --lazy {stale}", LIMIT_S)
    site.ctl(f"volume move docs {STANDBY}", LIMIT_S)
    assert client.run(f"echo moved >>{NFS}/file; cat {NFS}/*", LIMIT_S).stdout == "new\nmoved\n"
    client.run(f"umount {NFS}", LIMIT_S)
    share.delete()


def test_a_head_without_the_volume_neither_writes_to_its_path_nor_starts_its_unit(
    site: Cluster,
) -> None:
    head, standby = site[HEAD], site[STANDBY]
    for guest in (head, standby):
        guest.run(f"version=1; {PACKAGE}{ALLOW}; systemctl reload vastskyd", LIMIT_S)
    site.ctl(
        f"volume create site 32M --standby {HEAD} --standby {STANDBY} --attach {HEAD}", LIMIT_S
    )
    serve = "volume serve site --mount --mkfs --unit web.service"
    eventually("the heads allow the unit", lambda: site.ctl(f"{serve} --dry-run"), 30)
    site.ctl(serve, LIMIT_S)
    head.run(JOB, LIMIT_S)
    assert refuses_writes(standby)
    is_loaded = "systemctl show -P DropInPaths web.service | grep 50-vastsky.conf"
    eventually("the standby head has the condition", lambda: standby.run(is_loaded), 60)
    standby.run(f"version=2; {PACKAGE}", LIMIT_S)
    assert standby.run("systemctl show -P ActiveState web").stdout == "inactive\n"

    site.ctl(f"volume move site {STANDBY}", LIMIT_S)
    assert refuses_writes(head)
    standby.run(f"{JOB}; systemctl is-active web", LIMIT_S)
    standby.kill()
    wait_until_served(site, "site", HEAD)
    site.power_on(STANDBY)
    assert refuses_writes(standby)
    assert standby.run("systemctl start web; systemctl show -P MainPID web").stdout == "0\n"
    site.online()
    kinds = {each.kind for each in site.hosts.status().worst_problems}
    assert not kinds & {"mount-unguarded", "files-misplaced"}


def test_a_head_whose_daemon_stays_away_gives_up_the_address_first(site: Cluster) -> None:
    share, head = LabShare(site, "pub", NFS_SHARE), site[HEAD]
    timer = "systemctl show -P ActiveState vastsky-withdraw.timer"
    assert head.run(f"systemctl stop vastskyd; {timer}", LIMIT_S).stdout == "active\n"
    head.run("systemctl start vastskyd", LIMIT_S)
    eventually("the timer is cancelled", lambda: head.run(timer).stdout == "inactive\n", 20)
    site.online()
    with watching(site.lab, [ADDRESS]) as watch:
        eventually("the head answers", lambda: watch.holders[ADDRESS], 30)
        head.run("systemctl stop vastskyd", LIMIT_S)
        wait_until_served(site, share.name, STANDBY)
        assert head.run(f"ip -netns vastsky-{share.id} link show up dev service").stdout == ""
        head.run("systemctl start vastskyd", LIMIT_S)
        site.online()
    assert watch.holders[ADDRESS] == [HEAD, STANDBY]
