"""fio checks what it reads back while the storage hosts lose their power, one after the other."""

import pytest

from tools.cluster.cluster import Cluster, eventually
from tools.cluster.copies import compare_copies
from tools.cluster.deviations import OTHER_TRANSPORTS
from vastskyd.model.cluster.records import Transport

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

DEVIATIONS = OTHER_TRANSPORTS
HEAD = "head2"
NAME = "checked"
FIO = (
    f"fio --name=job --filename=/dev/vastsky/{NAME} --direct=1 --ioengine=libaio --iodepth=16"
    " --rw=randrw --bsrange=4k-128k --time_based --runtime=15 --rate_iops=40,40 --verify=crc32c"
    " --verify_backlog=64 --verify_fatal=1"
)
LOOP = f"until [ -e /run/enough ]; do {FIO} > /run/fio.txt 2>&1 || exit 1; done"


@pytest.mark.parametrize("transport", list(Transport))
def test_nothing_is_read_back_wrong(cluster: Cluster, transport: Transport) -> None:
    head = cluster[HEAD]
    cluster.ctl(f"volume create {NAME} 32M --copies 2 --transport {transport}", 90)
    cluster.ctl(f"volume attach {NAME} {HEAD}", 120)
    head.run(f"rm -f /run/enough; systemd-run --unit check --remain-after-exit sh -c '{LOOP}'")
    for victim in cluster.stores_of(NAME):
        cluster[victim].kill()
        cluster.healthy(NAME, "degraded")
        cluster.power_on(victim)
        cluster.healthy(NAME, limit_s=240)
        assert head.run("systemctl show -P SubState check").stdout == "running\n"
    head.run("touch /run/enough")
    eventually(
        "fio has ended",
        lambda: head.run("systemctl show -P SubState check").stdout != "running\n",
        120,
    )
    said = head.run("systemctl show -P ExecMainStatus check; cat /run/fio.txt").stdout
    assert said.startswith("0\n"), said
    assert "err= 0" in said, said
    head.run("systemctl stop check")
    compare_copies(cluster.hosts, HEAD, cluster.hosts.stores, 2)
    cluster.ctl(f"volume detach {NAME} && vastskyctl volume delete {NAME} --yes", 180)
