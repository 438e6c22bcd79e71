"""Shares in a lab: creating them, mounting them on another host, and timing their failover."""

import json

from tools.cluster.checks import require
from tools.cluster.cluster import Cluster, Writer, clock_offset_s, eventually
from tools.cluster.writer import BLOCK_BYTES
from tools.lab.guest import Guest
from tools.lab.kernels import DEFAULT_KERNEL, STABLE
from vastskyd.model.api import views
from vastskyd.model.cluster.serving import ServiceState

ADDRESS = "10.77.0.210"
NETWORK = "10.77.0.0/24"
USER, PASSWORD = "alice", "first-Passw0rd"
NFS, SMB = "/mnt/nfs", "/mnt/smb"
BOTH = f"--nfs {NETWORK} --smb"
# A writer needs minutes to reuse a slot, so a later write does not hide a lost one.
SLOTS = 2048
RECOMMENDED = "hard,nostrictsync"
IMMEDIATE_CLOSE = f"{RECOMMENDED},closetimeo=0"
# Linux closes a file a second after the program does. If the head fails in between, Linux 7.3 with
# one CPU hangs (docs/reference/known-issues.md).
SMB_OPTIONS = RECOMMENDED if DEFAULT_KERNEL == STABLE else IMMEDIATE_CLOSE


class LabShare:
    """A share, with the user USER if it serves SMB."""

    def __init__(
        self, cluster: Cluster, name: str, options: str, address: str = ADDRESS, mib: int = 32
    ) -> None:
        self.cluster, self.name, self.address = cluster, name, address
        create = f"share create {name} {mib}M --address {address}/24 {options}"
        self.output = cluster.ctl(create, 240).stdout
        self.id = cluster.volume(name).id
        if "--smb" in options.split():
            self.set_password("add", USER, PASSWORD)

    def set_password(self, command: str, user: str, password: str) -> None:
        manager = self.cluster[self.cluster.hosts.manager]
        words = f"vastskyctl share user {command} {self.name} {user}"
        manager.run(words, 120, stdin=password.encode())

    def nfs_source(self) -> str:
        """Asks the cluster, because an earlier release exports its shares at /."""
        return str(
            json.loads(self.cluster.ctl(f"share show {self.name} --json").stdout)["nfs_source"]
        )

    def mount_nfs(self, client: Guest) -> None:
        mount_nfs(client, self.nfs_source(), NFS)

    def mount_smb(self, client: Guest) -> None:
        mount_smb(client, f"//{self.address}/{self.name}", SMB)

    def smbclient(self, client: Guest, commands: str, login: str = f"{USER}%{PASSWORD}") -> str:
        words = f"smbclient -t 60 -U {login} //{self.address}/{self.name} -c '{commands}' 2>&1"
        return client.run(words, 120, check=False).stdout

    def start_writers(self, client: Guest) -> dict[str, Writer]:
        """Mounts the share with both protocols, and starts a verifying writer on each mount."""
        self.mount_nfs(client)
        self.mount_smb(client)
        writers = {}
        for protocol, mount in (("nfs", NFS), ("smb", SMB)):
            path = f"{mount}/{protocol}-blocks"
            client.run(f"truncate -s {SLOTS * BLOCK_BYTES} {path}", 60)
            writers[protocol] = Writer(client, path, f"{self.name}-{protocol}", slots=SLOTS).begin()
        keep_writing(writers)
        return writers

    def start_s(self, head: Guest) -> float:
        """Returns the time from the start of the mount until the address was up."""
        show = "systemctl show -P {}TimestampMonotonic vastsky-{}@" + self.id
        command = f"{show.format('InactiveExit', 'mount')}; {show.format('ActiveEnter', 'address')}"
        begun_us, ended_us = map(int, head.run(command, 60).stdout.split())
        return (ended_us - begun_us) / 1e6

    def delete(self) -> None:
        self.cluster.ctl(f"share delete {self.name} --yes", 240)


def keep_neighbours(client: Guest) -> None:
    """Gives the client a router's ARP lifetime, so that it follows only an announced address."""
    client.run("echo 1200000 | tee /proc/sys/net/ipv?/neigh/*/base_reachable_time_ms", 60)


def mount_nfs(client: Guest, source: str, path: str) -> None:
    keep_neighbours(client)
    client.run(f"mkdir -p {path} && mount -t nfs {source} {path}", 120)


def mount_smb(client: Guest, source: str, path: str, options: str = SMB_OPTIONS) -> None:
    keep_neighbours(client)
    options += f",username={USER},password={PASSWORD}"
    client.run(f"mkdir -p {path} && mount -t cifs -o {options} {source} {path}", 120)


def wait_until_served(cluster: Cluster, volume: str, head: str) -> None:
    def is_served() -> bool:
        view = cluster.volume(volume)
        return view.head == head and view.service.state is ServiceState.SERVING

    eventually(f"{head} serves volume {volume}", is_served, 120)


def keep_writing(writers: dict[str, Writer]) -> None:
    """Waits for more acknowledged writes. Any error, such as ESTALE, would have ended a writer."""
    for writer in writers.values():
        writer.goes_on(5, 120)


def finish_writers(writers: dict[str, Writer]) -> None:
    for writer in writers.values():
        writer.end()
    for writer in writers.values():
        writer.verify()


def resumption_s(share: LabShare, writer: Writer) -> float:
    """Returns the time from the volume's latest attachment to the writer's next completed write."""
    hosts = share.cluster.hosts
    events = hosts.look(views.EventList, "ListEvents", subject=share.name).events
    attached_s = max(each.time_s for each in events if each.kind == "volume-attached")
    attached_s += clock_offset_s(share.cluster[hosts.manager], "echo $EPOCHREALTIME")
    attached_s -= clock_offset_s(writer.guest)
    later = [ended_s for _, ended_s in writer.writes() if ended_s > attached_s]
    require(bool(later), "no write has completed since the volume was attached")
    return float(later[0] - attached_s)
