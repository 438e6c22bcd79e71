"""Two hosts with PostgreSQL and an SMB share, and a client outside the cluster.

Network B is the only cable between the two hosts. The client and the fence devices are on A.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.cluster.apart.postgresql_fixtures import RECIPE, initialize, pgbench
from tests.cluster.apart.readme_fixtures import administer
from tests.cluster.apart.recipe_fixtures import BOTH, CLIENT, FIRST, LIMIT_S, SECOND, serving_head
from tests.cluster.secret_fixtures import JOURNAL, revealing
from tools.cluster.addresses import watching
from tools.cluster.cluster import Cluster, Writer, enrol, eventually, is_settled
from tools.cluster.hosts import MIB, Hosts
from tools.cluster.shares import ADDRESS, SLOTS, SMB, LabShare
from tools.cluster.writer import BLOCK_BYTES
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab
from tools.lab.power import AGENT, AGENT_PACKAGE, PowerOn, PowerSwitch, power_switch
from vastskyd.model.api import views

CABLE = "B"
DISK = "d1"
SHARE_MIB = 128
VOLUMES_BYTES = (256 + SHARE_MIB) * MIB
ADDRESSES = {"db": "10.77.0.110", "docs": ADDRESS}
OPTIONS_FILE = "/run/fence.conf"


class Pair:
    """`manager` and `standby` are the hosts that had these parts at the last `await_health`."""

    def __init__(self, lab: Lab, switch: PowerSwitch) -> None:
        self.switch = switch
        self.cluster = Cluster(lab, Hosts(lab, heads=BOTH, stores=()))
        self.manager, self.standby, self.client = lab[FIRST], lab[SECOND], lab[CLIENT]
        self.password = switch.agent_options(FIRST)["password"]
        self._writer = Writer(self.client, f"{SMB}/blocks", "smb", slots=SLOTS)

    def set_up(self) -> None:
        first, second = self.manager, self.standby
        administer(first, f"cluster init --address {first.address(CABLE)}")
        token = first.run("vastskyctl cluster token", LIMIT_S).stdout.strip()
        administer(second, f"join {token} --address {second.address(CABLE)}")
        self.cluster.lab.each(lambda guest: enrol(guest, DISK), BOTH)
        administer(first, f"cluster set --standby-manager {SECOND}")
        RECIPE.follow(self.cluster, 1, 2, 3, 4)
        initialize(self.cluster)
        options = f"--smb --head {FIRST} --standby {SECOND}"
        LabShare(self.cluster, "docs", options, mib=SHARE_MIB).mount_smb(self.client)
        self.client.run(f"truncate -s {SLOTS * BLOCK_BYTES} {SMB}/blocks", 60)
        disks = self.cluster.hosts.disks
        eventually("the disks are zeroed", lambda: all(map(is_settled, disks())), LIMIT_S)
        self.cluster.lab.run("sync", LIMIT_S)

    # --- queries

    def ask_on(self, host: Guest) -> None:
        self.cluster.hosts = self.cluster.hosts.on(host.name)

    def await_health(self) -> None:
        """Waits until either host could fail."""
        hosts = self.cluster.hosts
        self.cluster.online()
        for volume in ADDRESSES:
            self.cluster.healthy(volume)
            serving_head(self.cluster, volume)
        eventually("the copy is current", lambda: hosts.status().standby_copy == "synchronized", 60)
        status = hosts.status()
        self.manager = self.cluster[status.manager]
        self.standby = self.cluster[status.standby_manager]
        assert {each.kind for each in status.worst_problems} <= {"fence-untested"}, status.problems
        assert not {"split-brain", "leg-replaced"} & set(self.event_kinds())

    def event_kinds(self) -> list[str]:
        return [each.kind for each in self.cluster.hosts.look(views.EventList, "ListEvents").events]

    def await_services(self, host: Guest) -> None:
        (other,) = set(BOTH) - {host.name}
        self.ask_on(host)
        for volume in ADDRESSES:
            assert serving_head(self.cluster, volume, besides=other) is host

    def check_journals(self) -> None:
        """A power cut erases a guest's journal, so this precedes each one."""
        for host in (self.manager, self.standby):
            assert not revealing(host, [JOURNAL], self.password)
            assert not revealing(host, [f"{JOURNAL} -u vastskyd"], "Traceback")

    # --- actions

    def move(self, volume: str, host: Guest) -> None:
        if self.cluster.volume(volume).head != host.name:
            self.cluster.ctl(f"volume move {volume} {host.name}", LIMIT_S)

    def set_fence(self, host: Guest, password: str, *, succeeds: bool = True) -> str:
        options = self.switch.agent_options(host.name) | {"password": password}
        text = "".join(f"{name}={value}\n" for name, value in options.items())
        self.manager.put(OPTIONS_FILE, text.encode(), 0o600)
        words = f"node set {host.name} --fence {AGENT} --fence-options-file {OPTIONS_FILE}"
        return administer(self.manager, words, succeeds=succeeds)

    def boot_fenced(self, host: Guest) -> None:
        """Returns once the other host has switched this one on, and it has booted."""
        eventually(f"{host.name} is switched on", lambda: self.switch.is_switched_on(host.name), 60)
        self.switch.boot(host.name)

    @contextmanager
    def under_load(self, name: str, db: list[Guest], docs: list[Guest]) -> Iterator[None]:
        """Writes to both services, and then expects every acknowledged write. Each service starts
        on the first host of its list, and only these hosts answer for it, one after the other."""
        expected = {"db": [each.name for each in db], "docs": [each.name for each in docs]}
        self.move("db", db[0])
        self.move("docs", docs[0])
        self.await_health()
        self.check_journals()
        self.switch.requests.clear()
        writer, before = self._writer, self._writer.count()
        with watching(self.cluster.lab, list(ADDRESSES.values())) as watch:
            writer.begin()
            try:
                with pgbench(self.cluster, name, is_interrupted=len(db) > 1):
                    writer.goes_on(5)
                    yield
                    writer.goes_on(5, 120)
            finally:
                writer.end()
        pause_s = max(ended_s - began_s for began_s, ended_s in writer.writes()[before:])
        print(f"PAUSE {name}, SMB: {pause_s:.1f} s, among {writer.count() - before} writes")
        writer.verify()
        assert {volume: watch.holders[ip] for volume, ip in ADDRESSES.items()} == expected

    def check_resync(self, host: Guest) -> None:
        """Waits for a host that has booted, and checks that it has received only changed blocks.
        Each bit of md's bitmap covers a sixteenth of these volumes, and stays set for minutes."""
        self.await_health()
        path = f"/sys/class/block/$(basename $(realpath {host.disk_link(DISK)}))/stat"
        counts = host.run(f"cat {path}").stdout.split()
        size_bytes = (int(counts[6]) + int(counts[13])) * 512  # written and discarded sectors
        print(f"RESYNC {host.name}: {size_bytes / MIB:.1f} of {VOLUMES_BYTES // MIB} MiB")
        assert 0 < size_bytes < VOLUMES_BYTES * 2 / 3


@contextmanager
def two_hosts(debs: tuple[Path, ...]) -> Iterator[Pair]:
    """Yields the hosts before `Pair.set_up`."""
    with Lab(memory_mib=768, packages=("postgresql", AGENT_PACKAGE)) as lab:
        disks = {name: [Disk(DISK, 512 * MIB)] for name in BOTH} | {CLIENT: []}
        lab.up(disks, debs, Hosts(lab).prepare_with_defaults)
        lab[CLIENT].run("systemctl stop postgresql vastskyd", LIMIT_S)
        with power_switch(lab, power_on=PowerOn.RECORD) as switch:
            yield Pair(lab, switch)
