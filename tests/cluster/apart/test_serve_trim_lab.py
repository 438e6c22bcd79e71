"""An initiator trims a thin volume, and keeps its session while other initiators change."""

import json

import pytest

from tests.cluster.volume_fixtures import ADDRESS, connect
from tools.cluster.cluster import eventually, make_cluster
from tools.lab.lab import Lab
from vastskyd.model.units import MIB

pytestmark = pytest.mark.lab

CONFIG = "/sys/kernel/config/target"
UNMAP = f"{CONFIG}/core/fileio_*/volume-*/attrib/emulate_tpu"
ACLS = f"{CONFIG}/iscsi/*volume*/tpgt_1/acls"
OTHER = "iqn.1991-05.com.example:other"
# For heads whose Block Limits page is too short; see docs/reference/known-issues.md.
SELECT_UNMAP = """\
udevadm settle; cd /sys/block/sda
[ $(cat device/vpd_pgb0 | wc -c) -ge 64 ] || {
    echo unmap | tee device/scsi_disk/*/provisioning_mode
    echo 4194304 >queue/discard_max_bytes
}
""".strip()


@pytest.fixture
def cluster(lab_template, debs):
    with Lab() as lab:
        yield make_cluster(lab, debs, stores=("store1",), disk_mib=256, generous_timeouts=True)


def test_trims_and_changed_initiators_lose_no_session_and_no_write(cluster):
    head, client = cluster["head2"], cluster["store1"]
    name = client.run("sed -n s/InitiatorName=//p /etc/iscsi/initiatorname.iscsi").stdout.strip()

    def on_head(condition):
        eventually(condition, lambda: head.run(condition, check=False).exit == 0, 90)

    def trim(options=""):
        client.run(f"{SELECT_UNMAP}; blkdiscard -f {options} {disk}", 60)

    def mapped_bytes():
        return 512 * int(head.run("dmsetup status --noflush --target thin").stdout.split()[4])

    cluster.ctl("volume create data 32M --thin --copies 1 --attach head2", 120)
    serve = f"volume serve data --initiator {name}"
    answer = cluster["head1"].run(f"vastskyctl {serve} --address {ADDRESS}/24 --json", 60)
    on_head(f"ip -o address | grep -F {ADDRESS}/")
    disk = connect(client, json.loads(answer.stdout))
    session = "ss -Htn state established sport = :3260 | awk '{print $4}' | grep ."
    first = head.run(session).stdout

    # Release 0.7.0 leaves its targets without UNMAP.
    head.run(f"systemctl stop vastskyd && echo 0 | tee {UNMAP} && systemctl start vastskyd", 120)
    on_head(f"grep 1 {UNMAP}")
    cluster.ctl(f"{serve} --initiator {OTHER}")
    on_head(f"grep . {ACLS}/{OTHER}/auth/password")
    cluster.ctl(serve)
    on_head(f"! ls {ACLS}/{OTHER}")

    client.run("dd if=/dev/urandom of=/root/data bs=1M count=8")
    client.run(f"dd if=/root/data of={disk} bs=1M oflag=direct", 60)
    before = mapped_bytes()
    trim("-o 4M -l 4M")
    assert before - mapped_bytes() == 4 * MIB
    assert head.run(session).stdout == first

    # The head still caches the trimmed pages. This write ends inside one of them.
    client.run(f"blkdiscard -f -z -o 7M -l 1M {disk}", 60)
    trim("-o 3M -l 1M")
    client.run(f"dd if=/root/data of={disk} bs=512 count=9 seek=6144 oflag=direct", 60)
    head.kill()
    cluster.ctl("volume failover data head1 --yes", 120)
    client.run(f"dd if={disk} of=/root/found bs=1M count=8 iflag=direct", 150)
    client.run("cmp -n 3M /root/found /root/data && cmp -n 4608 -i 3M:0 /root/found /root/data")
    client.run("cmp -n 1M -i 7M:0 /root/found /dev/zero")
    trim()

    cluster.ctl(f"volume serve data --initiator {OTHER}")
    listed = f"ls {ACLS}"
    eventually("it is removed", lambda: cluster["head1"].run(listed).stdout.split() == [OTHER], 60)
    state = "cat /sys/class/iscsi_session/*/state"
    eventually("its session ends", lambda: "LOGGED_IN" not in client.run(state).stdout, 60)
