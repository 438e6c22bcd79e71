"""The README's cluster with a share, an iSCSI export and an object store, and a client for each
protocol. The clients are outside the cluster, and are set up only as the commands' output says."""

import json
import re
import time
from collections import Counter
from contextlib import contextmanager

from tests.cluster.apart.readme_fixtures import FIRST, HOSTS, LIMIT_S
from tests.cluster.volume_fixtures import ADDRESS, connect
from tools.cluster import objects
from tools.cluster.cluster import Cluster, Writer, eventually
from tools.cluster.s3_client import SDK_DEFAULTS, verifying_client
from tools.cluster.shares import (
    BOTH,
    NFS,
    RECOMMENDED,
    SMB,
    LabShare,
    keep_neighbours,
    mount_smb,
    wait_until_served,
)
from tools.cluster.writer import BLOCK_BYTES
from tools.lab.host import artifacts_dir, run_host
from vastskyd.model.api import views

CLIENT = "client"
SHARE_HEAD, STORE_HEAD = HOSTS[1:]
# How the names of each client's volumes begin.
VOLUMES = {"NFS": "docs", "SMB": "docs", "iSCSI": "lun", "S3": "media-"}
# No slot is reused within an hour, so a later write does not hide a lost one.
SLOTS, PAUSE_S = 7200, 0.5
FLOOD_LINES = 50
TIMED_OUT = r"leg \w+ is given up: .*|leg \w+: no progress .*"

_ARP_LIFETIME = "ip ntable change name arp_cache dev brA base_reachable 1200000"
_KEEP_JOURNAL = """\
printf '[Journal]\\nStorage=persistent\\n' >/etc/systemd/journald.conf.d/persistent.conf
systemctl restart systemd-journald && journalctl --flush
"""
_NEW_ENTRIES = "journalctl -q -o short-precise --no-hostname --cursor-file=/var/lib/lab-cursor"


class Outcome:
    """What the clients, the events and the journals show of one step."""

    def __init__(self):
        self.began_s = time.time()
        self.pauses_s, self.failed_requests, self.events, self.journals = {}, 0, [], {}
        self.moved = set()

    def has_moved(self, protocol):
        return any(name.startswith(VOLUMES[protocol]) for name in self.moved)

    def logged(self, pattern):
        return [found for text in self.journals.values() for found in re.findall(pattern, text)]

    def floods(self):
        """Returns the messages that one host has repeated often, whatever their numbers and IDs."""
        counts = Counter(
            (host, re.sub(r"\w*\d\w*", "N", line))
            for host, text in self.journals.items()
            for line in text.splitlines()
        )
        return {message: count for message, count in counts.items() if count > FLOOD_LINES}


class Office(Cluster):
    def __init__(self, cluster):
        super().__init__(cluster.lab, cluster.hosts)
        self.writers, self.s3, self.outcomes = {}, None, {}

    def start_clients(self, stack, folder):
        self.hosts.each(lambda guest: guest.run(_KEEP_JOURNAL, LIMIT_S), HOSTS)
        self.lab.run("systemctl disable --now postgresql", LIMIT_S)  # as the guide suggests
        client = self[CLIENT]
        client.run("systemctl stop vastskyd", LIMIT_S)
        keep_neighbours(client)
        share = LabShare(self, "docs", f"{BOTH} {_heads(SHARE_HEAD, STORE_HEAD)}", mib=128)
        share.mount_nfs(client)
        self.nfs_source = share.nfs_source()
        mount_smb(client, f"//{share.address}/docs", SMB, RECOMMENDED)
        paths = {"NFS": f"{NFS}/nfs", "SMB": f"{SMB}/smb", "iSCSI": self._export_disk()}
        self.s3 = stack.enter_context(self._store_client(folder / "ca.pem"))
        for protocol, path in paths.items():
            client.run(f"test -b {path} || truncate -s {SLOTS * BLOCK_BYTES} {path}", LIMIT_S)
            writer = Writer(client, path, protocol, slots=SLOTS, pause_s=PAUSE_S)
            self.writers[protocol] = writer.begin()
        self.await_no_problems()

    def _export_disk(self):
        name = self[CLIENT].run("sed -n s/InitiatorName=//p /etc/iscsi/initiatorname.iscsi").stdout
        self.ctl("volume create lun 32M --attach", LIMIT_S)
        self.ctl("volume set lun --standby any", LIMIT_S)
        serve = f"volume serve lun --initiator {name.strip()} --address {ADDRESS}/24 --json"
        served = json.loads(self.ctl(serve, LIMIT_S).stdout)
        wait_until_served(self, "lun", FIRST)
        return connect(self[CLIENT], served)

    def _store_client(self, ca_file):
        options = f"--index-size 256M --address {objects.ADDRESS}/24"
        create = f"objects create media 256M {options} {_heads(STORE_HEAD, SHARE_HEAD)}"
        access = self.hosts.ask(views.StoreAccess, create, timeout_s=objects.JOB_S)
        ca_file.write_text(access.store.ca_certificate)
        prefix = self.lab.segments.reach("A")
        run_host([*prefix, *_ARP_LIFETIME.split()])
        login = (access.key_id, access.secret)
        return verifying_client(prefix, access.store.endpoint, str(ca_file), *login, SDK_DEFAULTS)

    def heads(self):
        """Returns the head of each volume that a client uses."""
        volumes = self.hosts.look(views.VolumeList, "ListVolumes").volumes
        return {volume.name: volume.head for volume in volumes if volume.service}

    def hosts_by_load(self):
        """Yields each host once, always the remaining one that serves the most volumes by then."""
        remaining = list(HOSTS)
        while remaining:
            remaining.remove(name := max(remaining, key=list(self.heads().values()).count))
            yield name

    def await_return(self, name):
        """Waits for a host that has booted. Returns all that `status` has reported meanwhile."""
        self[name].run("journalctl --flush", LIMIT_S)
        other, reported = self.hosts.on(other_than(name)), set()

        def is_healthy():
            status = other.status()
            reported.update(map(str, status.worst_problems))
            return status.nodes_online == len(HOSTS) and not status.problems

        try:
            eventually("status is ok", is_healthy, 120)
        finally:
            print(*sorted(reported), sep="\n")
        return reported

    def await_writes(self):
        for writer in self.writers.values():
            writer.goes_on(2, 120)

    def _events(self):
        return self.hosts.look(views.EventList, "ListEvents").events

    def _new_journals(self):
        return self.hosts.each(lambda guest: guest.run(_NEW_ENTRIES, LIMIT_S).stdout, HOSTS)

    @contextmanager
    def observed(self, step):
        """Yields an outcome, which is complete once every client has continued after the step. An
        I/O error ends a writer, and so fails the step."""
        self._new_journals()
        self.s3.check()
        last = max(event.number for event in self._events())
        counts = {protocol: writer.count() for protocol, writer in self.writers.items()}
        outcome = self.outcomes[step] = Outcome()
        heads = self.heads()
        print(f"--- {step}; leader {self.hosts.status().manager}, heads {heads}")
        try:
            yield outcome
            self.await_writes()
            requests = self.s3.check()
        finally:
            outcome.journals = self._new_journals()
            _save(step, outcome.journals)
        for protocol, writer in self.writers.items():
            writes = writer.writes()[counts[protocol] :]
            outcome.pauses_s[protocol] = round(max(end - start for start, end in writes), 1)
        outcome.pauses_s["S3"] = requests["stall_s"]
        outcome.moved = {name for name, _ in self.heads().items() - heads.items()}
        outcome.failed_requests = requests["failures"]
        outcome.events = [event for event in self._events() if event.number > last]
        print(f"longest pauses: {outcome.pauses_s}")


def _heads(first, second):
    return f"--head {first} --standby {second} --standby {FIRST}"


def other_than(name):
    return next(host for host in HOSTS if host != name)


def _save(step, journals):
    folder = artifacts_dir() / "readme-clients" / step.replace(" ", "-")
    folder.mkdir(parents=True, exist_ok=True)
    for host, text in journals.items():
        (folder / f"{host}.txt").write_text(text)
