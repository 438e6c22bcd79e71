"""Shares and other services that follow a volume, with Linux's clients on other hosts."""

import re
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.cluster.secret_fixtures import JOURNAL, revealing
from tests.lab.fixtures import PASSED
from tools.cluster.cluster import Cluster, eventually
from tools.cluster.hosts import MIB
from tools.cluster.shares import (
    ADDRESS,
    BOTH,
    NETWORK,
    NFS,
    PASSWORD,
    SMB,
    LabShare,
    finish_writers,
    keep_writing,
    resumption_s,
    wait_until_served,
)
from tools.lab.guest import Guest
from vastskyd.model.nt_hash import nt_hash

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("no_leftovers")]

HEAD, STANDBY = "head2", "head1"
CLIENT, OTHER_CLIENT = "store3", "store2"
HEADS = f"--head {HEAD} --standby {STANDBY}"
BUSY = 4  # vastskyctl's exit code
LOCKED = "75"
RESUMPTION_MAX_S = 10

LEFTOVERS = """\
shopt -s nullglob
printf %s /run/netns/vastsky-* /run/vastsky/served/* /run/systemd/system/*.d/*vastsky*
grep /srv/vastsky /proc/mounts
ip -o link | grep vsky
systemctl list-units --all --plain --no-legend vastsky-{mount,net,nfs,smb,tickle,address,trim}@'*'
"""


@pytest.fixture
def no_leftovers(cluster: Cluster, empty: None, request: pytest.FixtureRequest) -> Iterator[None]:
    yield
    if not request.node.stash.get(PASSED, False):
        # Hard mounts and test units would disturb later tests. The next one boots these hosts.
        for name in (CLIENT, OTHER_CLIENT, HEAD):
            cluster[name].kill()
        return
    cluster.clean()
    for name in (HEAD, STANDBY):
        assert cluster[name].run(LEFTOVERS, check=False).stdout == ""


def output(guest: Guest, command: str) -> str:
    return guest.run(command, 120).stdout.strip()


OWN_SERVERS = """\
set -e
systemd-run --collect --unit own-smbd -p Type=notify /usr/sbin/smbd --foreground --no-process-group
modprobe nfsd
mountpoint -q /proc/fs/nfsd || mount -t nfsd nfsd /proc/fs/nfsd
rpc.nfsd --no-nfs-version 3 2
"""
LEASES = "cat /proc/sys/fs/leases-enable"
OWN_STATE = """\
cat /etc/{exports,passwd,group,samba/smb.conf} /proc/fs/nfsd/{threads,versions,nfsv4leasetime}
ls /var/lib/nfs
systemctl show --property MainPID own-smbd
"""


def check_users(share: LabShare, client: Guest) -> None:
    """USER's mount keeps its connection while other users change."""
    connection = f"ss -Htn state established dst {ADDRESS}:445 | awk '{{print $3}}'"
    before = output(client, connection)
    share.set_password("add", "bob", "second")
    assert "NT_STATUS" not in share.smbclient(client, "put /etc/hostname by-smb", "bob%second")
    share.set_password("password", "bob", "third")
    assert "LOGON_FAILURE" in share.smbclient(client, "ls", "bob%second")
    assert "blocks available" in share.smbclient(client, "ls", "bob%third")
    share.cluster.ctl(f"share user remove {share.name} bob", 120)
    assert "LOGON_FAILURE" in share.smbclient(client, "ls", "bob%third")
    assert output(client, f"cat {SMB}/by-smb") == client.name
    assert output(client, connection) == before != ""


def check_sessions(share: LabShare, client: Guest) -> None:
    connection = f"ss -Htn state established dst {ADDRESS}:445 | awk '{{print $3}}'"
    before = output(client, connection)
    assert client.address() in share.cluster.ctl(f"share sessions {share.name}", 120).stdout
    share.cluster.ctl(f"share disconnect {share.name} --client {client.address()} --yes", 120)
    eventually("it reconnects", lambda: client.run(f"echo photo >{SMB}/11:05.jpg", 120), 60)
    assert output(client, connection) != before
    assert output(client, f"cat {NFS}/11:05.jpg") == "photo"


def check_trim(share: LabShare, head: Guest) -> None:
    unit = f"vastsky-trim@{share.id}"
    head.run(f"systemctl is-active {unit}.timer && systemctl start --wait {unit}.service", 120)
    eventually("it has trimmed", lambda: "trimmed" in output(head, "journalctl -b -t fstrim"), 30)


def check_growth(share: LabShare, client: Guest) -> None:
    def sizes() -> list[int]:
        return list(map(int, output(client, f"df -B1 --output=size {NFS} {SMB}").split()[1:]))

    wanted = max(sizes()) + 12 * MIB
    share.cluster.ctl(f"volume grow {share.name} +16M", 180)
    eventually("both mounts have grown", lambda: min(sizes()) > wanted, 60)


def check_previous_versions(share: LabShare, client: Guest) -> None:
    def versions() -> list[str]:
        listing = share.smbclient(client, "allinfo report")
        return re.findall(r"^(@GMT-[\d.-]+)\ncreate_time", listing, re.MULTILINE)

    cluster = share.cluster
    client.run(f"echo former >{SMB}/report")
    cluster.ctl(f"volume set {share.name} --snapshot-every 1h")
    (version,) = eventually("the snapshot is a previous version", versions, 120)
    client.run(f"echo present >{SMB}/report")
    assert "former\n" in share.smbclient(client, f"get {version}/report -")
    cluster.ctl(f"volume set {share.name} --snapshot-every 0")
    (snapshot,) = cluster.volume(share.name).snapshots
    cluster.ctl(f"snapshot delete {share.name}@{snapshot.name} --yes", 120)
    eventually(
        "the previous version is gone",
        lambda: "@GMT" not in share.smbclient(client, "allinfo report"),
        60,
    )
    assert output(client, f"cat {SMB}/report") == "present"


def test_a_share_is_usable_at_once_beside_the_heads_own_servers(cluster: Cluster) -> None:
    head, client = cluster[HEAD], cluster[CLIENT]
    head.run(OWN_SERVERS, 120)
    own_state = output(head, OWN_STATE)
    reader = cluster[OTHER_CLIENT]
    share = LabShare(cluster, "docs", f"{HEADS} {BOTH} --nfs {reader.address()},ro")
    assert f"{ADDRESS}:/{share.name} " in share.output
    share.mount_nfs(client)
    share.mount_smb(client)
    client.run(f"echo one >{NFS}/by-nfs && echo two >{SMB}/by-smb && echo three >>{NFS}/by-smb", 60)
    assert output(client, f"cat {SMB}/by-nfs {NFS}/by-smb").split() == ["one", "two", "three"]
    assert output(client, f"stat -c %u {NFS}/by-nfs") == "65534"
    assert output(client, f"ls -A {NFS}").split() == ["by-nfs", "by-smb"]
    share.mount_nfs(reader)
    assert "Read-only" in reader.run(f"touch {NFS}/refused", check=False).stderr
    reader.run(f"umount {NFS}", 60)
    assert "by-nfs" in share.smbclient(head, "ls")

    check_users(share, client)
    check_growth(share, client)
    check_previous_versions(share, client)
    check_trim(share, head)  # the snapshot has left a pool
    check_sessions(share, client)

    sources = [JOURNAL, "vastskyctl share show docs --json"]
    for name in (HEAD, STANDBY):
        assert not revealing(cluster[name], sources, PASSWORD, nt_hash(PASSWORD))
    assert output(head, OWN_STATE) == own_state
    assert output(head, LEASES) == "0"
    head.run("rpc.nfsd 0 && umount /proc/fs/nfsd && systemctl stop own-smbd", 60)
    client.run(f"touch {NFS}/later {SMB}/last && umount {NFS} {SMB}", 120)
    share.delete()
    eventually("file leases work again", lambda: output(head, LEASES) == "1", 30)


def test_shares_survive_killed_processes_and_move_independently(cluster: Cluster) -> None:
    head, client = cluster[HEAD], cluster[CLIENT]
    share = LabShare(cluster, "docs", f"{HEADS} {BOTH}")
    other = LabShare(cluster, "other", f"{HEADS} --smb", address="10.77.0.211")
    writers = share.start_writers(client)

    def invocation(of: LabShare, step: str) -> str:
        return output(head, f"systemctl show -P InvocationID vastsky-{step}@{of.id}")

    sandbox = f"/proc/$(systemctl show -P MainPID vastsky-smb@{other.id})/root"
    seen = output(head, f"cd {sandbox}/srv && echo share/* $(find vastsky -mindepth 2)")
    assert seen == f"share/files vastsky/.versions/{other.id}"
    others_server = invocation(other, "smb")
    for step, pid in (
        ("smb", f"systemctl show -P MainPID vastsky-smb@{share.id}"),
        ("nfs", "pidof nfsdcld"),
        ("nfs", "pidof rpc.mountd"),
    ):
        old = invocation(share, step)
        head.run(f"kill -KILL $({pid})")
        eventually("it restarts", lambda s=step, o=old: invocation(share, s) not in ("", o), 60)
        keep_writing(writers)
        wait_until_served(cluster, share.name, HEAD)
        assert output(head, LEASES) == "0"

    old = invocation(share, "net")
    head.run(f"ip -netns vastsky-{share.id} link delete service")
    eventually("the link is created again", lambda: invocation(share, "net") not in ("", old), 60)
    keep_writing(writers)
    wait_until_served(cluster, share.name, HEAD)

    servers = [invocation(share, step) for step in ("nfs", "smb", "address")]
    head.run("systemctl stop vastskyd", 60)
    away = re.compile(r"\(for \d\d s\): the host is running, but vastskyd is not")
    others = cluster.hosts.on(STANDBY)
    eventually("the failover delay has passed", lambda: away.search(str(others.status())), 60)
    head.run("systemctl start vastskyd", 120)
    keep_writing(writers)
    # This returns only when the new vastskyd has applied it.
    share.set_password("add", "bob", "second")
    assert [invocation(share, step) for step in ("nfs", "smb", "address")] == servers

    head.run("systemd-run --collect --unit shell -p WorkingDirectory=/srv/vastsky/docs sleep 900")
    refused = cluster[STANDBY].run("vastskyctl volume detach docs", 180, check=False)
    assert refused.exit == BUSY, refused
    keep_writing(writers)
    cluster.ctl(f"volume failover docs {STANDBY} --yes", 180)
    wait_until_served(cluster, share.name, STANDBY)
    keep_writing(writers)
    head.run("systemctl stop shell", check=False)
    assert invocation(other, "smb") == others_server
    assert "NT_STATUS" not in other.smbclient(client, "put /etc/hostname file")
    assert cluster.volume(other.name).head == HEAD

    finish_writers(writers)
    client.run(f"umount {NFS} {SMB}", 120)
    share.delete()
    other.delete()


# One loop opens the file for each attempt. The other keeps it open, and reclaims it in a failover.
RIVAL = f"""\
attempt() {{ flock -n -E {LOCKED} "$@"; echo $? >>/run/attempts; }}
while :; do attempt {NFS}/lock true; sleep 1; done &
exec 9<>{NFS}/lock
while :; do attempt 9; flock -u 9; sleep 1; done
"""


class ContestedLock:
    """An NFS lock of an otherwise idle client, for which a rival asks every second."""

    def __init__(self, holder: Guest, rival: Guest) -> None:
        self._holder, self._rival = holder, rival
        holder.run(f"systemd-run --collect --unit holder flock {NFS}/lock sleep 3600")
        eventually("it is locked", lambda: holder.run("pgrep -fx 'sleep 3600'"), 60)
        rival.put("/run/rival", RIVAL.encode())
        rival.run(": >/run/attempts; systemd-run --collect --unit rival sh /run/rival")
        self.check_held()

    def _attempts(self) -> list[str]:
        return output(self._rival, "cat /run/attempts").split()

    def check_held(self) -> None:
        before = len(self._attempts())
        eventually("the rival asks again", lambda: len(self._attempts()) > before + 3, 120)
        assert set(self._attempts()) == {LOCKED}

    @contextmanager
    def holder_disconnected(self) -> Iterator[None]:
        """Makes the rival reclaim its state before the holder does."""
        self._holder.run(f"ip route add unreachable {ADDRESS}")
        yield
        self._holder.run(f"ip route delete unreachable {ADDRESS}")

    def release(self) -> None:
        self._holder.run("systemctl stop holder", 60)
        eventually("the rival gets the lock", lambda: self._attempts()[-1] == "0", 60)
        self._rival.run("systemctl stop rival", 60)


def test_writes_and_locks_survive_a_power_cut_and_the_way_back(cluster: Cluster) -> None:
    client, idle = cluster[CLIENT], cluster[OTHER_CLIENT]
    share = LabShare(cluster, "docs", f"{HEADS} {BOTH}")
    writers = share.start_writers(client)
    share.mount_nfs(idle)
    lock = ContestedLock(idle, client)
    delays_s = {}

    def check_resumed(head: str) -> None:
        wait_until_served(cluster, share.name, head)
        keep_writing(writers)
        start_s = share.start_s(cluster[head])
        # Without KVM, a guest can need the whole limit to start the servers.
        excused_s = start_s if cluster[head].machine.accel != "kvm" else 0.0
        for protocol, writer in writers.items():
            delay_s = resumption_s(share, writer)
            delays_s[head, protocol] = delay_s - excused_s
            print(
                f"{protocol} resumed {delay_s:.1f} s after the volume was attached on {head},"
                f" whose units took {start_s:.1f} s to start"
            )

    cluster[HEAD].kill()
    with lock.holder_disconnected():
        check_resumed(STANDBY)
    lock.check_held()
    cluster.power_on(HEAD)
    cluster.online()
    cluster.ctl(f"volume failover docs {HEAD} --yes", 180)
    check_resumed(HEAD)
    lock.check_held()

    lock.release()
    finish_writers(writers)
    idle.run(f"umount {NFS}", 120)
    client.run(f"umount {NFS} {SMB}", 120)
    device = "$(basename $(realpath /dev/vastsky/docs))"
    cluster[HEAD].run(f"echo test >/sys/fs/ext4/{device}/trigger_fs_error")
    eventually("the error is shown", lambda: cluster.volume("docs").service.state == "failed", 30)
    share.delete()
    assert max(delays_s.values()) <= RESUMPTION_MAX_S, delays_s


# The last changes are only to directories, so no file's fsync commits them.
UNFLUSHED = f"""\
set -e
cd {SMB}
for n in 1 2 3 4 5; do echo content-$n >new-$n; done
cp new-1 copied
mkdir directory
for n in 1 2 3 4; do mv new-$n directory/$n; done
rm new-5
"""


class IdleFile:
    """A file that stays open and unused until its fsync."""

    def __init__(self, client: Guest, path: str) -> None:
        self._client = client
        self._state = state = f"/run/idle{path.replace('/', '-')}"
        fsync = "python3 -c 'import os; os.fsync(3)'"
        script = f"exec 3>{path}; read <{state}/go; {fsync} 2>{state}/error; touch {state}/done"
        client.run(f"rm -rf {state} && mkdir {state} && mkfifo {state}/go")
        client.put(f"{state}/script", script.encode())
        client.run(f"systemd-run --collect bash {state}/script", 60)
        client.wait_paths([path])

    def fsync_error(self) -> str:
        self._client.run(f"echo >{self._state}/go", 60)
        self._client.wait_paths([f"{self._state}/done"])
        return output(self._client, f"cat {self._state}/error")


def test_smb_changes_without_a_flush_survive_a_power_cut(cluster: Cluster) -> None:
    """Another writer's fsync would commit the journal, and hide a loss."""
    client = cluster[CLIENT]
    share = LabShare(cluster, "docs", f"{HEADS} --smb")
    share.mount_smb(client)
    idle = IdleFile(client, f"{SMB}/idle")
    client.run(UNFLUSHED, 120)
    cluster[HEAD].kill()
    cluster.ctl(f"volume failover docs {STANDBY} --yes", 180)
    wait_until_served(cluster, share.name, STANDBY)
    # Read on the head, because the client has a cache.
    found = output(cluster[STANDBY], "cd /srv/vastsky/docs/files && grep -r . | sort").split()
    assert found == ["copied:content-1", *(f"directory/{n}:content-{n}" for n in range(1, 5))]
    client.run(f"touch {SMB}/later", 180)
    assert not idle.fsync_error()
    eventually("the file is closed", lambda: client.run(f"umount {SMB}", 180), 60)
    cluster.power_on(HEAD)
    cluster.online()
    share.delete()


def test_a_share_returns_after_its_only_head_has_rebooted(cluster: Cluster) -> None:
    client = cluster[CLIENT]
    share = LabShare(cluster, "docs", f"--head {HEAD} {BOTH}")
    cluster.ctl("volume set docs --no-standby")
    writers = share.start_writers(client)
    cluster.reboot(HEAD)
    wait_until_served(cluster, share.name, HEAD)
    keep_writing(writers)
    finish_writers(writers)
    client.run(f"umount {NFS} {SMB}", 120)
    share.delete()


# It writes when it is stopped, long after an unordered share would have gone.
LAST_WRITER = (
    f"systemd-run --collect -p RequiresMountsFor={NFS} -p RemainAfterExit=yes"
    f""" -p 'ExecStop=/bin/sh -c "sleep 10; echo last >{NFS}/at-shutdown"' true"""
)
NEW_OPEN_MAX_S = 45


def test_a_head_that_mounts_its_own_share_reboots_and_fails_over(cluster: Cluster) -> None:
    share = LabShare(cluster, "docs", f"--head {HEAD} --no-standby --nfs {NETWORK}")
    share.mount_nfs(cluster[HEAD])
    cluster[HEAD].run(LAST_WRITER, 60)
    cluster.reboot(HEAD)
    cluster.online()
    wait_until_served(cluster, share.name, HEAD)
    cluster.ctl(f"share set docs --standby {STANDBY}", 120)
    for name in (HEAD, STANDBY):
        share.mount_nfs(cluster[name])
        assert output(cluster[name], f"cat {NFS}/at-shutdown") == "last"
    recorded = f"grep ' 2049 {cluster[HEAD].address()} ' /srv/vastsky/docs/state/connections"
    eventually("the head is a client", lambda: cluster[HEAD].run(f"{recorded} && sync"), 30)

    cluster[HEAD].kill()
    wait_until_served(cluster, share.name, STANDBY)
    served_s = time.monotonic()
    cluster[STANDBY].run(f"echo new >{NFS}/after-failover", 180)
    waited_s = time.monotonic() - served_s
    print(f"a new open waited for {waited_s:.1f} s")
    cluster[STANDBY].run(f"umount {NFS}", 120)
    cluster.power_on(HEAD)
    cluster.online()
    share.delete()
    assert waited_s <= NEW_OPEN_MAX_S


UNIT_FILE = "/run/systemd/system/web.service"
UNIT = b"""\
[Service]
User=web
ExecStartPre=sh -c 'echo %H >>${VASTSKY_MOUNT}/heads && sync ${VASTSKY_MOUNT}/heads'
ExecStart=busybox httpd -f -p 8080 -h ${VASTSKY_MOUNT}
"""
ALLOWED_FILE = "/etc/vastsky/vastskyd.toml.d/serve.toml"


def test_a_users_unit_follows_its_volume(cluster: Cluster) -> None:
    heads = (cluster[HEAD], cluster[STANDBY])
    serve = (
        f"volume serve site --mount --mkfs --unit web.service --owner web --address {ADDRESS}/24"
    )

    def is_served_after(*names: str) -> bool:
        page = cluster[CLIENT].run(f"busybox wget -qO- http://{ADDRESS}:8080/heads")
        return tuple(page.stdout.split()) == names

    for uid, head in enumerate(heads, 3001):
        head.put(UNIT_FILE, UNIT)
        head.run(f"(id web || useradd --uid {uid} web) && systemctl daemon-reload", 60)
    with cluster.new_volume("site", 32, HEAD):
        cluster.ctl(f"volume set site --standby {STANDBY}")
        refused = cluster[STANDBY].run(f"vastskyctl {serve}", 60, check=False)
        assert refused.exit != 0
        assert "vastskyd.toml" in refused.stderr
        for head in heads:
            head.put(ALLOWED_FILE, b'[serve]\nunits = ["web.service"]\n')
            head.run("systemctl reload vastskyd", 60)
        eventually("the heads allow the unit", lambda: cluster.ctl(f"{serve} --dry-run"), 30)
        cluster.ctl(serve, 180)
        eventually("the first head serves it", lambda: is_served_after(HEAD), 120)
        assert ":8080" not in output(cluster[HEAD], "ss -Hltn")
        recorded = "until grep -s ' 8080 ' /srv/vastsky/site/.vastsky/connections; do sleep 1; done"
        cluster[HEAD].run(f"exec 3<>/dev/tcp/{ADDRESS}/8080 && {recorded}", 60)
        cluster.ctl(f"volume failover site {STANDBY} --yes", 180)
        eventually("the standby serves it", lambda: is_served_after(HEAD, STANDBY), 120)
        assert output(cluster[STANDBY], "stat -c %U /srv/vastsky/site/heads") == "web"
        cluster.ctl("volume serve site --stop", 120)
    for head in heads:
        assert output(head, "systemctl show -P MainPID web") == "0"
        head.run(f"rm {UNIT_FILE} {ALLOWED_FILE} && userdel web && systemctl reload vastskyd", 60)
