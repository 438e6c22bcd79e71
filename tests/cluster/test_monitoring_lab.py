"""Notifications, a share's usage, the I/O load, and a report from a host that holds secrets."""

import json

import msgspec
import pytest

from tests.cluster.secret_fixtures import revealing
from tools.cluster.cluster import Cluster, eventually
from tools.cluster.shares import ADDRESS, PASSWORD
from vastskyd.model.api import views
from vastskyd.model.nt_hash import nt_hash

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

HEAD, MOUNT = "head2", "/srv/vastsky/docs"
PROGRAM = b'#!/bin/sh\necho own-credential; echo "$VASTSKY_KIND" >>/run/notified\n'
IOPS, BLOCK_BYTES = 10, 65536
FIO = (
    "fio --name=load --filename=/dev/vastsky/loaded --direct=1 --rw=randwrite --time_based"
    f" --runtime=300 --bs={BLOCK_BYTES} --rate_iops={IOPS}"
)


def test_notification_share_usage_and_report(cluster: Cluster) -> None:
    head = cluster[HEAD]

    def output(command: str) -> str:
        return head.run(command, 120, check=False).stdout

    head.put("/etc/vastsky/notify", PROGRAM, 0o700)
    head.run("rm -f /run/notified; systemctl start vastsky-notify", 120)
    key = cluster.ctl("cluster key create --replace").stdout.strip()
    head.run("vastskyctl cluster key load", 120, stdin=key.encode())
    options = f"--address {ADDRESS}/24 --smb --encrypt --head {HEAD} --no-standby"
    cluster.ctl(f"share create docs 32M {options}", 240)
    head.run("vastskyctl share user add docs alice", 120, stdin=PASSWORD.encode())
    free_bytes = int(output(f"df -B1 --output=avail {MOUNT}").split()[1])
    head.run(f"fallocate --length {free_bytes - 2**20} {MOUNT}/files/large", 60)

    eventually("the unit has started", lambda: output("cat /var/lib/vastsky-notify/cursor"), 60)
    cluster.ctl("volume create other 16M", 120)
    cluster.ctl(f"volume attach other {HEAD} --force", 120)

    def matches_df() -> bool:
        share = json.loads(output("vastskyctl share show docs --json"))
        found = output(f"df -B1 --output=used,avail {MOUNT}").split()[2:]
        return [share["used_bytes"], share["free_bytes"]] == list(map(int, found))

    eventually("the share's usage is that of df", matches_df, 90)
    check = head.run("runuser -u nobody -- vastskyctl status --check", 60, check=False)
    assert (check.exit, "over 90% full" in check.stdout) == (1, True), check.stdout
    eventually("the program ran", lambda: "attach-forced" in output("cat /run/notified"), 60)

    done = head.run("vastskyctl report /run/report.tar.gz --json", 240)
    assert json.loads(done.stdout)["missing"] == []
    text = output("tar -xzOf /run/report.tar.gz")
    for expected in ("crypt aes-xts-plain64", "active raid1", "vastskyd[", "vastsky-smb@"):
        assert expected in text
    volume_key = output("dmsetup table --showkeys --target crypt").split()[5]
    host_key = output("sed -n 3p /var/lib/vastsky/tls/server-key.pem").strip()
    secrets = (volume_key, host_key, key[-64:], PASSWORD, nt_hash(PASSWORD), "own-credential")
    controls = ["dmsetup table --showkeys", "cat /etc/vastsky/notify"]
    assert revealing(head, ["tar -xzOf /run/report.tar.gz", *controls], *secrets) == controls
    head.run("systemctl stop vastsky-notify && rm -r /etc/vastsky/notify /var/lib/vastsky-notify")
    cluster.ctl("share delete docs --yes", 240)


def test_load_matches_that_of_fio(cluster: Cluster) -> None:
    head = cluster[HEAD]
    for name in ("calm", "loaded"):
        cluster.ctl(f"volume create {name} 16M --attach {HEAD}", 240)
    head.run(f"systemd-run --collect --unit=known-load {FIO}", 60)

    def matches() -> bool:
        load = msgspec.json.decode(cluster.ctl("top --json").stdout, type=views.ClusterLoad)
        print(load)
        if load.unknown or [each.name for each in load.volumes] != ["loaded", "calm"]:
            return False
        loaded, calm = load.volumes
        return (
            loaded.iops == pytest.approx(IOPS, abs=2)
            and loaded.rate_bytes == pytest.approx(loaded.iops * BLOCK_BYTES, abs=BLOCK_BYTES)
            and loaded.write_rate_bytes == loaded.rate_bytes
            and 0 < (loaded.latency_s or 0) < 1
            and (calm.iops, calm.latency_s) == (0, None)
            and [(each.id, each.iops) for each in load.heads] == [(HEAD, loaded.iops)]
            # Both copies are written, and md adds its bitmap.
            and 1.5 < sum(each.write_rate_bytes for each in load.disks) / loaded.rate_bytes < 4
        )

    try:
        eventually("the load is that of fio", matches, 60)
    finally:
        head.run("systemctl stop known-load", 60, check=False)
