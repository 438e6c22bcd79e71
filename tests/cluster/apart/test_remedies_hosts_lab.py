"""Follows the documented remedies for hung disks, and for shares in a failover."""

import pytest

from tests.cluster.apart.remedy_fixtures import (
    FIRST,
    HANG_S,
    SECOND,
    show,
    small_cluster,
    stays,
    system_share,
)
from tools.cluster.cluster import enrol, eventually
from tools.cluster.shares import ADDRESS, RECOMMENDED, SMB, LabShare, mount_smb
from tools.lab.kernels import BACKPORTS, STABLE, UML
from tools.lab.progress import completes

pytestmark = pytest.mark.lab

# `unplug_disk` first completes the requests. With another bus number in its port, the controller
# is absent instead, as after a surprise removal.
PULL = """\
set -e
cd -P /sys/block/$(basename $(realpath {link}))/device
if [ -e device ]; then cd -P device; else cd -P nvme?/device; fi
printf '\\xf0\\xf0' | dd of=../config bs=1 seek=25 conv=notrunc
od -An -N2 -tx2 config | grep ffff
echo 1 >remove
"""


def hang_disk(cluster, heads):
    """Hangs SECOND's d0 under a volume of each head, and gives a volume of FIRST a new leg on
    d1. Returns the writes by head."""
    enrol(cluster[FIRST], "d0")
    cluster.ctl("volume create beside 8M --copies 1 --layout raid1 --attach")
    enrol(cluster[SECOND], "d0")
    for name in heads:
        cluster.ctl(f"volume create on-{name} 8M --attach {name}")
    enrol(cluster[SECOND], "d1")
    cluster.settings(rebuild_delay_s=600)
    # The driver would otherwise reset the controller, which completes the requests.
    cluster[SECOND].run("echo 900000 | tee /sys/block/nvme*/queue/io_timeout", check=False)
    cluster[SECOND].slow_disk("d0", 1)
    write = "dd if=/dev/zero of=/dev/vastsky/on-{} bs=4096 count=8 oflag=direct"
    writes = {name: cluster[name].begin(write.format(name), HANG_S) for name in heads}
    eventually("it hangs", lambda: "completed no" in str(cluster.hosts.status().problems), 30)
    cluster.ctl("volume set beside --copies 2 --no-wait")
    stays("the new leg waits", lambda: not has_second_leg(cluster), 15)
    show(cluster[FIRST], "vastskyctl status; vastskyctl volume show beside")
    return writes


def has_second_leg(cluster):
    return [leg.condition for leg in cluster.volume("beside").segments[0].legs] == ["active"] * 2


@pytest.mark.qemu
def test_pulling_a_hung_disk_releases_writes_and_new_legs(debs):
    with small_cluster(debs, {FIRST: 1, SECOND: 2}, head2=STABLE) as cluster:
        write = hang_disk(cluster, (FIRST, SECOND))[SECOND]
        assert not write.done()
        assert "ffff" in show(cluster[SECOND], PULL.format(link=cluster[SECOND].disk_link("d0")))
        assert completes(write, 20)
        assert write.result().exit == 0
        eventually("the new leg is in sync", lambda: has_second_leg(cluster), 30)
        show(cluster[FIRST], "vastskyctl status")


def test_resetting_a_hung_disks_host_releases_new_legs(debs):
    with small_cluster(debs, {FIRST: 1, SECOND: 2}) as cluster:
        hang_disk(cluster, (FIRST,))
        cluster[SECOND].kill()
        cluster.power_on(SECOND)
        eventually("the new leg is in sync", lambda: has_second_leg(cluster), 30)


# The connection is reset while the close is in flight, as it is by the new head in a failover.
CLOSE = f"""\
exec 3<{SMB}/file; mkfifo /run/go; read </run/go; rm /run/go
is_sent() {{ ss -Htn dst {ADDRESS} | grep -qE '^ESTAB +[0-9]+ +[1-9]'; }}
(exec 3<&-; until is_sent; do sleep 0.2; done; ss -K dst {ADDRESS}) &
exec 3<&-; wait; until cat {SMB}/file; do sleep 1; done
"""


def open_file(client):
    closed = client.begin(CLOSE, HANG_S)
    client.wait_paths(["/run/go"])
    return closed


@pytest.mark.qemu
def test_preemption_keeps_an_smb_client_alive(debs):
    hosts = {FIRST: 2, "plain": 0, "preempt": 0}
    with small_cluster(debs, hosts, plain=UML, preempt=BACKPORTS) as cluster:
        enrol(cluster[FIRST], "d0", "d1")
        LabShare(cluster, "docs", "--smb")
        cluster[FIRST].run("echo data >/srv/vastsky/docs/files/file")
        plain, client = cluster["plain"], cluster["preempt"]
        for each in (plain, client):
            mount_smb(each, f"//{ADDRESS}/docs", SMB, RECOMMENDED)
        mode_file = "/sys/kernel/debug/sched/preempt"
        show(client, f"mount -t debugfs none /sys/kernel/debug; uname -r; nproc; cat {mode_file}")
        for mode, clients in (("lazy", (plain, client)), ("full", (client,))):
            client.run(f"echo {mode} >{mode_file}")
            closes = [open_file(each) for each in clients]
            cluster[FIRST].cut_silently("A")
            for each in clients:
                each.begin("echo >/run/go")
            eventually("the CPU is busy", lambda: system_share(client) > 0.7, 6)
            cluster[FIRST].restore("A")
            assert closes[-1].result(60).stdout.endswith("data\n")
            eventually("the CPU is idle", lambda: system_share(client) < 0.3, 15)
            if plain in clients:
                probe = plain.begin("true")
                stays("the client without preemption hangs", lambda p=probe: not p.done(), 5)
                plain.kill()
