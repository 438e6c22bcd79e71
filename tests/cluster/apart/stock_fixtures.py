"""A cluster of one stock host and two ordinary ones, with clients that depend on the stock host."""

import json
from contextlib import contextmanager

from tests.cluster.volume_fixtures import ADDRESS, connect, fstab_entry
from tools.cluster.cluster import Cluster, Writer, enrol, eventually
from tools.cluster.shares import BOTH, NFS, SMB, LabShare, wait_until_served
from tools.cluster.writer import BLOCK_BYTES
from vastskyd.model.api import views

HOSTS = LEADER, SERVER, CLIENT = "host1", "stock", "host3"
DISK = "d1"
LIMIT_S = 240
# No slot is reused within an hour, so a later write does not hide a lost one.
SLOTS, PAUSE_S = 3600, 1.0
SERVED = ("lun", "docs")
MOUNT = "/srv/data"
LOCAL_FILE = f"{MOUNT}/blocks"


class Site(Cluster):
    """The stock host is a manager, has a leg of each volume, and is the head of all but one."""

    def __init__(self, lab, hosts):
        super().__init__(lab, hosts)
        self.writers = {}

    def run(self, command):
        """Runs a command on the stock host, and returns its output. A failed test shows both."""
        done = self[SERVER].run(f"exec 2>&1; {command}", LIMIT_S)
        print(f"{SERVER}# {command}  # {done.duration:.0f} s\n{done.stdout}")
        return done.stdout

    def unite(self):
        """Creates the cluster on one network, as the README does."""
        self.ctl(f"cluster init --address {self[LEADER].address()}", LIMIT_S)
        join = f"vastskyctl join {self.ctl('cluster token').stdout.strip()} --address"
        self.hosts.each(lambda guest: guest.run(f"{join} {guest.address()}", LIMIT_S), HOSTS[1:])
        self.await_managers()
        self.hosts.each(lambda guest: enrol(guest, DISK), (LEADER, CLIENT))
        self.ctl(f"disk enrol {SERVER}:{self.devices('sas0')[-1]}", LIMIT_S)

    def devices(self, serial):
        """Returns the stock host's devices with the serial number HOST-`serial`."""
        found = self.run(f"lsblk -dnpo NAME -Q 'SERIAL == \"{SERVER}-{serial}\"'")
        return found.split()

    def start_clients(self):
        for name, head in (("data", SERVER), ("lun", SERVER), ("remote", LEADER)):
            self.ctl(f"volume create {name} 32M --copies 3 --attach {head}", LIMIT_S)
        entry = fstab_entry("data", MOUNT, with_unit=False).strip()
        self.run(f"mkfs.ext4 -q /dev/vastsky/data && echo {entry} >>/etc/fstab")
        self.run(f"systemctl daemon-reload && systemctl start {MOUNT}")
        options = f"{BOTH} --copies 3 --head {SERVER} --standby {LEADER}"
        share = LabShare(self, "docs", options, mib=64)
        share.mount_nfs(self[CLIENT])
        share.mount_smb(self[CLIENT])
        targets = {
            "nfs": (CLIENT, f"{NFS}/nfs-blocks"),
            "smb": (CLIENT, f"{SMB}/smb-blocks"),
            "iscsi": (CLIENT, self._export_lun()),
            "local": (SERVER, LOCAL_FILE),
            "remote": (LEADER, "/dev/vastsky/remote"),
        }
        for tag, (host, path) in targets.items():
            self[host].run(f"test -b {path} || truncate -s {SLOTS * BLOCK_BYTES} {path}", LIMIT_S)
            self.writers[tag] = Writer(self[host], path, tag, slots=SLOTS, pause_s=PAUSE_S).begin()

    def _export_lun(self):
        client = self[CLIENT]
        name = client.run("sed -n s/InitiatorName=//p /etc/iscsi/initiatorname.iscsi").stdout
        # The session and its commands must outwait an emulated reboot.
        client.run(
            "sed -i 's/replacement_timeout = .*/replacement_timeout = 900/' /etc/iscsi/iscsid.conf"
        )
        serve = f"volume serve lun --initiator {name.strip()} --address {ADDRESS}/24 --json"
        served = json.loads(self.ctl(serve, LIMIT_S).stdout)
        wait_until_served(self, "lun", SERVER)
        disk = connect(client, served)
        client.run(f"echo 180 >/sys/block/$(lsblk -dno NAME {disk})/device/timeout")
        return disk

    def await_writes(self):
        for writer in self.writers.values():
            writer.goes_on(1, LIMIT_S)

    def mend(self):
        """Restarts what a failed test has stopped."""
        if not self[SERVER].is_running:
            self.power_on(SERVER)
        self[SERVER].wait_paths([LOCAL_FILE], LIMIT_S)
        for writer in self.writers.values():
            if writer.has_ended:
                writer.begin()
        self.recover()

    def recover(self):
        """Waits for a healthy cluster, in which the stock host serves all clients."""
        self.await_no_problems()
        for name in SERVED:
            if self.volume(name).head != SERVER:
                self.ctl(f"volume failover {name} {SERVER} --yes", LIMIT_S)
            wait_until_served(self, name, SERVER)
        self.await_no_problems()
        self.await_writes()

    def warnings(self):
        return self.hosts.look(views.EventList, "ListEvents", severity="warning").events

    @contextmanager
    def undisturbed(self):
        """Checks that all clients continue, with no dropped leg, failover or lasting problem."""
        last = max((event.number for event in self.warnings()), default=0)
        counts = {tag: writer.count() for tag, writer in self.writers.items()}
        yield
        self.await_writes()
        self.await_no_problems(30)
        for tag, writer in self.writers.items():
            longest_s = max(end - start for start, end in writer.writes()[counts[tag] :])
            print(f"longest write of {tag}: {longest_s:.1f} s")
        new = [event for event in self.warnings() if event.number > last]
        print(*(event.message for event in new), sep="\n")
        assert "leg-lost" not in {event.kind for event in new}
        assert {self.volume(name).head for name in SERVED} == {SERVER}

    def await_status(self, *words):
        """Waits until `status` prints all these words. It may fail, if no manager answers."""
        shown = ""

        def has_words():
            nonlocal shown
            shown = self[LEADER].run("vastskyctl status 2>&1", LIMIT_S, check=False).stdout
            return all(word in " ".join(shown.split()) for word in words)

        try:
            eventually(f"status prints {words}", has_words, 30)
        finally:
            print(shown)
