"""A FUA write that another machine has acknowledged survives the loss of that machine's caches.

tests/transports/test_durability.py checks each acknowledgement of each NBD export configuration.
"""

import json
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.cluster.volume_fixtures import ADDRESS, connect
from tools.cluster import fua_writer
from tools.cluster.cluster import make_cluster
from tools.cluster.deviations import OTHER_TRANSPORTS
from tools.cluster.hosts import DISKS, MANAGER, PROGRAMS
from tools.cluster.shares import NETWORK, NFS, SMB, LabShare, wait_until_served
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

DEVIATIONS = OTHER_TRANSPORTS
HEAD, STORE = "head2", "store1"
WRITER = f"{PROGRAMS}/fua_writer.py"


@pytest.fixture(scope="module")
def cluster(lab_template, debs):
    """One copy per volume, so that no metadata write of md flushes a disk."""
    with Lab() as lab:
        made = make_cluster(
            lab,
            debs,
            stores=(STORE,),
            disk_mib=512,
            volatile=True,
            generous_timeouts=True,
            deviations=DEVIATIONS,
        )
        for name in (MANAGER, STORE):
            lab[name].put(WRITER, Path(fua_writer.__file__).read_bytes())
        yield made


@contextmanager
def verified(guest, path):
    """Writes before the block, and verifies after it."""
    guest.run(f"python3 {WRITER} write {path}", 300)
    yield
    guest.run(f"python3 {WRITER} verify {path}", 400)
    guest.run("pkill -f '[f]ua_writer.py write'")


def drop_caches(cluster):
    for disk in DISKS:
        cluster[STORE].disk_cache(disk).drop_cache()


def test_served_volumes_survive_the_power_failure_of_their_head(cluster):
    """It runs first, because the kernel's targets for legs leave the disks' caches disabled."""
    client, user = cluster[STORE], cluster[MANAGER]
    heads = f"--copies 1 --head {HEAD} --standby {MANAGER}"
    LabShare(cluster, "nfs", f"--nfs {NETWORK},no_root_squash {heads}").mount_nfs(client)
    LabShare(cluster, "smb", f"--smb {heads}", "10.77.0.211").mount_smb(client)
    for name, options in (("lun", ""), ("both", "--shared")):
        cluster.ctl(f"volume create {name} 32M --copies 1 --thin {options}", 120)
        cluster.ctl(f"volume attach {name} {HEAD}", 120)
        cluster.ctl(f"volume set {name} --standby {MANAGER}")
    cluster.ctl(f"volume attach both {MANAGER} --also", 120)
    iqn = client.run("sed -n s/InitiatorName=//p /etc/iscsi/initiatorname.iscsi").stdout.strip()
    served = cluster.ctl(f"volume serve lun --initiator {iqn} --address {ADDRESS}/24 --json", 120)
    wait_until_served(cluster, "lun", HEAD)
    lun = connect(client, json.loads(served.stdout))
    # As the upgrade guide advises.
    cluster[HEAD].run("systemctl stop 'vastsky-export@*.*.service'", 60)

    with verified(client, f"{NFS}/file {SMB}/file {lun}"), verified(user, "/dev/vastsky/both"):
        cluster[HEAD].kill()
        drop_caches(cluster)
        for name in ("nfs", "smb", "lun"):
            wait_until_served(cluster, name, MANAGER)


@pytest.mark.parametrize("transport", ["nbd", "iscsi", "nvme"])
def test_leg_survives_the_loss_of_its_disks_cache(cluster, transport):
    cluster.ctl(f"volume create {transport} 16M --copies 1 --transport {transport} --attach", 180)
    with verified(cluster[MANAGER], f"/dev/vastsky/{transport}"):
        drop_caches(cluster)
