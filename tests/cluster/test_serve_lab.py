"""Machines outside of the cluster use volumes by iSCSI, and find them after a failover.

Linux's own initiator does, and libiscsi, which QEMU has.
"""

import json
from pathlib import Path

import pytest

from tests.cluster.volume_fixtures import ADDRESS, PORTAL, connect
from tools.cluster.cluster import Cluster, Writer, eventually
from tools.lab.download import download

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

BUSY = 4  # vastskyctl's exit code


def test_a_machine_uses_a_volume_and_finds_it_after_a_failover(cluster: Cluster) -> None:
    # One of the cluster's hosts plays the machine: the volume knows it by its initiator only.
    machine = cluster["store3"]
    name = machine.run("sed -n s/InitiatorName=//p /etc/iscsi/initiatorname.iscsi").stdout.strip()
    with cluster.new_volume("offered", 32, "head2"):
        served = json.loads(
            cluster["head1"]
            .run(
                f"vastskyctl volume serve offered --initiator {name} --address {ADDRESS}/24 --json",
                60,
            )
            .stdout
        )
        head = cluster["head2"]
        eventually(
            "head2 has the address",
            lambda: ADDRESS in head.run("ip -4 -o address").stdout,
            60,
        )
        disk = connect(machine, served)
        machine.run("dd if=/dev/urandom of=/root/data bs=1M count=4")
        machine.run(f"dd if=/root/data of={disk} bs=1M oflag=direct", 60)
        refused = cluster["head1"].run("vastskyctl volume detach offered", 90, check=False)
        assert refused.exit == BUSY, refused
        assert name in refused.stderr
        cluster.ctl("volume failover offered head1 --yes", 90)
        read = f"timeout 20 dd if={disk} bs=1M count=4 iflag=direct status=none"
        eventually(
            "the machine reads the same from the other head",
            lambda: machine.run(f"{read} | cmp - /root/data", 40, check=False).exit == 0,
            120,
        )
        machine.run(f"iscsiadm -m node -T {served['target']} -u", 60)
        cluster.ctl("volume serve offered --stop")
        eventually(
            "the address is given up",
            lambda: ADDRESS not in cluster["head1"].run("ip -4 -o address").stdout,
            60,
        )


# LIO answers some of the others differently, such as READ10 with a wrong length.
SUITES = (
    "TestUnitReady",
    "Inquiry",
    "ModeSense6",
    "ReadCapacity16",
    "ReportSupportedOpcodes",
    "Read10",
    "Read16",
    "Write10",
    "Write16",
    "WriteSame16",
)


def test_another_initiator_finds_a_disk_by_the_standard(cluster: Cluster) -> None:
    machine, name = cluster["store3"], "iqn.2020-01.com.example:machine"
    build = Path("build").resolve()
    debs = [download(each, build) for each in ("libcunit1", "libiscsi7", "libiscsi-bin")]
    cluster.lab.install(debs, [machine.name])
    with cluster.new_volume("standard", 32, "head2"):
        said = cluster["head1"].run(
            f"vastskyctl volume serve standard --initiator {name} --json", 60
        )
        served = json.loads(said.stdout)
        url = f"iscsi://{served['user']}%{served['secret']}@{served['portals'][0]}"
        url += f"/{served['target']}/0"
        look = f"iscsi-inq -i {name} '{url}'"
        eventually("it connects", lambda: machine.run(look, 30, check=False).exit == 0, 30)
        for suite in SUITES:
            tests = f"--normal --dataloss --test=SCSI.{suite}"
            result = machine.run(f"iscsi-test-cu -i {name} {tests} '{url}'", 120).stdout
            (row,) = [line for line in result.splitlines() if line.split()[:1] == ["tests"]]
            _, total, ran, passed, failed, _inactive = row.split()
            assert int(passed) == int(ran) == int(total) > 0 == int(failed), result
        cluster.ctl("volume serve standard --stop")


def test_no_acknowledged_write_is_lost_with_snapshots_and_a_power_cut(cluster: Cluster) -> None:
    """The client outlives the head and sends no flush. Each of its writes breaks the sharing of a
    block, which changes thin metadata that the kernel keeps in memory for a second."""
    client = cluster["store3"]
    name = client.run("sed -n s/InitiatorName=//p /etc/iscsi/initiatorname.iscsi").stdout.strip()
    with cluster.new_volume("durable", 64, "head2"):
        how = f"--initiator {name} --address {ADDRESS}/24 --json"
        served = json.loads(cluster["head1"].run(f"vastskyctl volume serve durable {how}").stdout)
        head = cluster["head2"]
        eventually("it listens", lambda: PORTAL in head.run("ss -ltn").stdout, 60)
        disk = connect(client, served)
        client.run(
            f"echo temporary write through | tee /sys/block/$(basename $(realpath {disk}))"
            "/device/scsi_disk/*/cache_type"
        )
        writer = Writer(client, disk, "durable", slots=256).begin()
        writer.goes_on(10)
        for snapshot in ("first", "second"):
            cluster.ctl(f"volume snapshot durable {snapshot}", 120)
            writer.goes_on(10)
        head.kill()
        cluster.ctl("volume failover durable head1 --yes", 120)
        writer.goes_on(10, 150)
        writer.end()
        writer.verify()
        client.run(f"iscsiadm -m node -T {served['target']} -u", 60)
        cluster.power_on("head2")
        cluster.online()
        cluster.ctl("volume serve durable --stop")
        for snapshot in ("first", "second"):
            cluster.ctl(f"volume delete durable@{snapshot} --yes", 120)


def test_a_fenced_head_hands_its_client_over_without_errors(cluster: Cluster) -> None:
    client = cluster["store3"]
    name = client.run("sed -n s/InitiatorName=//p /etc/iscsi/initiatorname.iscsi").stdout.strip()
    with cluster.new_volume("handed", 32, "head2"):
        how = f"--initiator {name} --address {ADDRESS}/24 --json"
        served = json.loads(cluster["head1"].run(f"vastskyctl volume serve handed {how}").stdout)
        eventually("it listens", lambda: PORTAL in cluster["head2"].run("ss -ltn").stdout, 60)
        writer = Writer(client, connect(client, served), "handed").begin()
        writer.goes_on(10)
        cluster.ctl("volume failover handed head1 --yes", 120)
        writer.goes_on(10, 150)
        writer.end()
        writer.verify()
        client.run(f"iscsiadm -m node -T {served['target']} -u", 60)
        cluster.ctl("volume serve handed --stop")
