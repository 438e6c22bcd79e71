"""An initiator with dm-multipath keeps the LUNs of an export. The timeouts are the defaults."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.apart.readme_fixtures import ROOT, administer
from tools.cluster.cluster import Cluster, Writer, eventually, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.cluster.shares import keep_neighbours, wait_until_served
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

HEAD, THIRD, CLIENT, DISK, LIMIT_S = "head2", "head3", "client", "d1", 240
NAMES = (MANAGER, HEAD, THIRD)
IPS = ("10.77.0.200", "10.78.0.200")
TARGET, USER, SECRET = "iqn.2019-08.org.example:esx", "initiator", "correct-horse-1"
TARGETS = "/sys/kernel/config/target/iscsi"
# User Mode Linux has neither the ALUA handler nor the default path selector.
MULTIPATH = b"""\
defaults {
    find_multipaths no
    polling_interval 2
}
devices {
    device {
        vendor LIO-ORG
        product .*
        hardware_handler 0
        path_selector "round-robin 0"
        path_grouping_policy multibus
        no_path_retry queue
    }
}
"""
START_MULTIPATHD = """\
rm /etc/udev/rules.d/{55-scsi-sg3_id,60-multipath}.rules /etc/systemd/system/multipathd.*
udevadm control --reload && systemctl daemon-reload && systemctl start multipathd.service
"""
SESSIONS = "ss -Htn state established dport = :3260 | awk '{print $3, $4}' | sort"


@pytest.fixture
def site(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with Lab() as lab:
        hosts = Hosts(lab, heads=NAMES, stores=())
        disks = {name: [Disk(DISK, 384 * MIB)] for name in NAMES} | {CLIENT: []}
        lab.up(disks, debs, lambda guest: hosts.prepare(guest, "", generous=False))
        unite(hosts, DISK)
        client = lab[CLIENT]
        client.run("systemctl stop vastskyd", LIMIT_S)
        client.put("/etc/multipath.conf", MULTIPATH)
        client.run(["bash", "-ec", START_MULTIPATHD], LIMIT_S)
        keep_neighbours(client)
        yield Cluster(lab, hosts)
        print(client.run("multipath -ll; journalctl -n 80 --no-pager", check=False).stdout)


def log_in_as_documented(client: Guest) -> None:
    guide = (ROOT / "docs/guide/shares.md").read_text().replace("\\\n", "")
    for line in re.findall(r"^ +(iscsiadm -m (?:discovery|node) .*)$", guide, re.M):
        command = line.replace("192.0.2.200", IPS[0]).replace("TARGET", TARGET)
        client.run(command.replace("-v data", f"-v {USER}").replace("SECRET", SECRET), 60)


def await_paths(client: Guest, wwids: list[str], count: int) -> None:
    def working() -> list[str]:
        shown = client.run("multipathd show paths raw format '%w %t'", 60).stdout
        return sorted(re.findall(r"^(\w+) active", shown, re.M))

    eventually(f"each LUN has {count} paths", lambda: working() == sorted(wwids * count), 120)
    devices = " && ".join(f"test -b /dev/mapper/{each}" for each in wwids)
    eventually("each LUN has its device", lambda: client.run(devices), 60)


def test_three_luns_survive_faults_and_a_restore(site: Cluster) -> None:
    admin, client = site[MANAGER], site[CLIENT]
    name = client.run("sed -n s/InitiatorName=//p /etc/iscsi/initiatorname.iscsi").stdout.strip()
    writers: list[Writer] = []

    def wwids() -> list[str]:
        served = json.loads(admin.run("vastskyctl volume serve esx --json", LIMIT_S).stdout)
        return [each["wwid"] for each in served["luns"]]

    def start_writers() -> None:
        await_paths(client, wwids(), 2)
        for wwid in wwids()[len(writers) :]:
            writers.append(Writer(client, f"/dev/mapper/{wwid}", f"lun{len(writers)}").begin())

    def keep_writing(head: str) -> None:
        """An I/O error ends a writer."""
        wait_until_served(site, "esx", head)
        for each in writers:
            each.goes_on(5, 150)

    def verify() -> None:
        for each in writers:
            each.end()
            each.verify()

    def await_recovery(fenced: str) -> None:
        for each in ("esx", "esx2", "esx3"):
            site.healthy(each, limit_s=LIMIT_S)
        left = f"ls {TARGETS} {TARGETS}/../core/*_8885"
        eventually("it has no LUN", lambda: "-" not in site[fenced].run(left).stdout, 60)

    heads = f"--standby {HEAD} --standby {THIRD} --attach {HEAD}"
    administer(admin, f"volume create esx 16M --copies 3 {heads}")
    administer(admin, "volume create esx2 16M --copies 3 --follow esx")
    admin.put("/root/secret", SECRET.encode())
    options = f"--target {TARGET} --chap-user {USER} --chap-secret-file /root/secret"
    addresses = " ".join(f"--address {each}/24" for each in IPS)
    administer(admin, f"volume serve esx --initiator {name} {addresses} {options}")
    wait_until_served(site, "esx", HEAD)
    log_in_as_documented(client)
    start_writers()
    keep_writing(HEAD)

    sessions = client.run(SESSIONS).stdout
    administer(admin, "volume create esx3 16M --copies 3 --follow esx --lun 7 --serial 9f2c41d7")
    rescan = "iscsiadm -m session --rescan; ls /dev/disk/by-path/*-lun-7"
    eventually("LUN 7 appears", lambda: client.run(rescan, 60, check=False).exit == 0, 90)
    start_writers()
    site[HEAD].run("systemctl restart vastskyd", LIMIT_S)
    wait_until_served(site, "esx", HEAD)
    administer(admin, "volume create spare 16M --follow esx")
    eventually("LUN 2 exists", lambda: site[HEAD].run(f"ls {TARGETS}/*/tpgt_1/lun/lun_2"), 90)
    administer(admin, "volume set spare --no-follow --force")
    administer(admin, "volume detach spare")
    keep_writing(HEAD)
    assert client.run(SESSIONS).stdout == sessions
    known = wwids()
    assert known[2] == "360014059f2c41d7".ljust(33, "0")

    client.cut_silently("A")
    await_paths(client, known, 1)
    keep_writing(HEAD)
    client.restore("A")
    await_paths(client, known, 2)

    administer(admin, f"volume move esx {THIRD}")
    keep_writing(THIRD)
    administer(admin, f"volume failover esx {HEAD} --yes")
    keep_writing(HEAD)
    await_recovery(THIRD)

    # The initiator still reaches the head, whose own replicas keep accepting writes.
    site.cut_off(HEAD, MANAGER)
    site.cut_off(HEAD, THIRD)
    keep_writing(THIRD)
    verify()
    site.join_again(HEAD)
    await_recovery(HEAD)
    for each in writers:
        each.begin()
    administer(admin, f"volume move esx {HEAD}")
    keep_writing(HEAD)

    site[HEAD].kill()
    keep_writing(THIRD)
    await_paths(client, known, 2)
    verify()

    target = f"/var/backups/vastsky --head {THIRD} --password-file /root/secret"
    administer(admin, f"backup target add local {target}")
    administer(admin, "backup create esx")
    client.run(f"multipath -F && iscsiadm -m node -T {TARGET} --logout", 60)
    administer(admin, "volume detach esx")
    administer(admin, "backup restore esx restored --copies 2")
    administer(admin, "volume replace esx restored")
    administer(admin, f"volume attach esx {THIRD}")
    wait_until_served(site, "esx", THIRD)
    client.run(f"iscsiadm -m node -T {TARGET} --login", 60)
    await_paths(client, known, 2)
    for each in writers:
        each.verify()
