"""A share in an Active Directory domain, whose controller runs in a namespace on this machine."""

from pathlib import Path

import pytest

from tests.cluster.apart.own_disk_fixtures import OTHERS, start
from tests.services.domain_fixtures import (
    KRB5_CONF,
    MODIFY,
    PASSWORD,
    Controller,
    controller,
)
from tools.cluster.cluster import Writer, eventually
from tools.cluster.hosts import MANAGER
from tools.cluster.shares import (
    ADDRESS,
    SLOTS,
    SMB,
    SMB_OPTIONS,
    LabShare,
    keep_neighbours,
    resumption_s,
    wait_until_served,
)
from tools.cluster.writer import BLOCK_BYTES
from tools.lab.guest import Guest
from tools.lab.host import run_host
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

HEAD, CLIENT = OTHERS
PACKAGES = (
    "samba-ad-dc",
    "samba-ad-provision",
    "winbind",
    "libnss-winbind",
    "krb5-user",
    "keyutils",
)


def connect(dc: Controller, lab: Lab) -> None:
    dc.host.sh("ip link add lab master lan type veth peer name controller; ip link set lab up")
    dc.host.give_link("controller", lab.segments.name)
    run_host([*lab.segments.prefix, "ip", "link", "set", "controller", "master", "brA", "up"])
    dc.add_record(f"docs A {ADDRESS}")


def mount(dc: Controller, client: Guest) -> None:
    """Uses NTLM if the kernel lacks Kerberos, as User Mode Linux does."""
    client.put("/etc/krb5.conf", KRB5_CONF.encode())
    client.put("/etc/resolv.conf", f"nameserver {dc.address}\n".encode())
    client.run(f"modprobe cifs && mkdir -p {SMB} && echo {PASSWORD} | kinit alice", 120)
    has_kerberos = "SPNEGO" in client.run("cat /proc/fs/cifs/DebugData").stdout
    login = "sec=krb5" if has_kerberos else f"username=alice,domain=AD,password={PASSWORD}"
    keep_neighbours(client)
    client.run(f"mount -t cifs -o {SMB_OPTIONS},{login} //docs.ad.test/docs {SMB}", 120)
    print(f"mounted with {login}")


def check_access(dc: Controller) -> None:
    for ask in (dc.kerberos, dc.ntlm):
        assert "confidential" in ask("alice", "get pay -")
        for command in ("get pay -", "put /etc/hosts other"):
            assert "NT_STATUS_ACCESS_DENIED" in ask("bob", command)


def test_a_domain_users_mount_survives_a_power_cut(
    lab_template: None, debs: tuple[Path, ...], tmp_path: Path
) -> None:
    with (
        controller("10.77.0.2", tmp_path / "domain.tar") as dc,
        Lab(memory_mib=512, packages=PACKAGES) as lab,
    ):
        cluster, client = start(lab, debs), lab[CLIENT]
        connect(dc, lab)
        lab[MANAGER].put("/root/docs.join", dc.provision())
        options = f"--head {HEAD} --standby {MANAGER} --domain-join /root/docs.join"
        share = LabShare(cluster, "docs", options)
        dc.set_acl("", f"(A;OICI;{MODIFY};;;{dc.sid('group', 'hr')})")
        for user in ("alice", "bob"):
            dc.log_in(user)
        mount(dc, client)
        client.run(f"echo confidential >{SMB}/pay", 60)
        client.run(f"truncate -s {SLOTS * BLOCK_BYTES} {SMB}/blocks", 60)
        writer = Writer(client, f"{SMB}/blocks", "domain", slots=SLOTS).begin()
        writer.goes_on(5, 120)
        check_access(dc)
        assert lab[HEAD].run(r"id 'AD\alice'", check=False).exit == 1
        cluster.healthy(share.name)

        lab[HEAD].kill()
        wait_until_served(cluster, share.name, MANAGER)
        writer.goes_on(5, 120)
        print(f"writes resumed {resumption_s(share, writer):.1f} s after the volume was attached")
        check_access(dc)
        assert "blocks" in cluster.ctl("share sessions docs --user alice", 60).stdout

        dc.host.sh("ip link set lab down")
        eventually(
            "the status names the domain",
            lambda: "ad.test" in client.run("vastskyctl status", 60, check=False).stdout,
            120,
        )
        writer.goes_on(5, 120)
        writer.end()
        writer.verify()
