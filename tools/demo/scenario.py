"""The steps of the demo. Each checks its result; the smoke test runs them too."""

import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from tools.cluster.checks import require
from tools.cluster.cluster import SETTINGS, Cluster, Writer, eventually
from tools.cluster.copies import compare_copies
from tools.cluster.deviations import DEFAULTS, Deviations
from tools.cluster.hosts import MIB, Hosts
from tools.cluster.writer import last_acknowledged
from tools.demo.narrator import Narrator
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab

HOSTS = ("host1", "host2", "host3")
MANAGER = HOSTS[0]
VOLUME = "data"
DEVICE = f"/dev/vastsky/{VOLUME}"
FOLDER = "/srv"
COPIES = 2
REBUILD_DELAY_S = 5
COMMAND_LIMIT_S = 180


@dataclass(frozen=True)
class Options:
    debs: Sequence[Path]
    deviations: Deviations = DEFAULTS
    transport: str = "nbd"
    disk_mib: int = 256
    volume_mib: int = 32
    generous_timeouts: bool = False


class Scenario:
    """`victim` is the leading manager, which loses power. The volume is used on `head`."""

    victim = MANAGER
    head = HOSTS[-1]
    writer: Writer

    def __init__(self, lab: Lab, options: Options) -> None:
        self.options = options
        self.hosts = Hosts(lab, heads=HOSTS, stores=())
        self.cluster = Cluster(lab, self.hosts)
        self.narrator = Narrator()

    def run(self) -> None:
        self.start_hosts()
        self.create_cluster()
        self.create_volume()
        self.start_writer()
        self.cut_power()
        self.rebuild()
        self.verify()

    def type(self, host: str, command: str) -> None:
        """Runs a command, and shows it with its output."""
        self.narrator.lines(f"{host}# {command}")
        self.narrator.lines(self.cluster[host].run(command, COMMAND_LIMIT_S).stdout)

    def start_hosts(self) -> None:
        self.narrator.step("Start three Debian 13 hosts with the packages and one empty disk each")
        settings = SETTINGS.format(rebuild_delay_s=REBUILD_DELAY_S)

        def prepare(guest: Guest) -> None:
            self.hosts.prepare(guest, settings, self.options.generous_timeouts)

        disks = {name: [Disk("d1", self.options.disk_mib * MIB)] for name in HOSTS}
        self.cluster.lab.up(disks, self.options.debs, prepare)

    def create_cluster(self) -> None:
        self.narrator.step("Create a cluster and enrol the disks")
        init = f"vastskyctl cluster init --name demo {self.hosts.addresses(MANAGER)}"
        self.type(MANAGER, " ".join((init, *self.options.deviations.options())))
        if self.options.transport != "nbd":
            allow = "vastskyctl cluster set --allow-unencrypted-transports"
            self.type(MANAGER, f"{allow} --transport {self.options.transport}")
        token = self.cluster.ctl("cluster token").stdout.strip()
        shown = f"{token[:12]}..."
        self.narrator.lines(f"{MANAGER}# vastskyctl cluster token\n{shown}")

        def join(guest: Guest) -> None:
            command = f"vastskyctl join {token} {self.hosts.addresses(guest.name)}"
            guest.run(command, COMMAND_LIMIT_S)

        for name in HOSTS[1:]:
            self.narrator.lines(f"{name}# vastskyctl join {shown} {self.hosts.addresses(name)}")
        self.hosts.each(join, HOSTS[1:])
        # The last disk is enrolled after the volume exists, so that the leader stores a replica.
        self.enrol(HOSTS[:COPIES])

    def enrol(self, names: Sequence[str]) -> None:
        first = self.cluster[MANAGER]
        device = first.run(["realpath", first.disk_link("d1")]).stdout.strip()
        disks = " ".join(f"{name}:{device}" for name in names)
        self.type(MANAGER, f"vastskyctl disk enrol {disks}")

    def create_volume(self) -> None:
        self.narrator.step("Create a volume with two replicas, and mount it")
        self.type(MANAGER, f"vastskyctl volume create {VOLUME} {self.options.volume_mib}M")
        self.enrol([self.head])
        self.type(MANAGER, f"vastskyctl volume attach {VOLUME} {self.head}")
        self.type(self.head, f"mkfs.ext4 -q -b 4096 {DEVICE} && mount {DEVICE} {FOLDER}")
        self.cluster.healthy(VOLUME)
        where = " and ".join(sorted(self.replica_hosts()))
        self.narrator.verified(f"the volume was mounted on {self.head}, with replicas on {where}")

    def replica_hosts(self) -> set[str]:
        return {leg.node for part in self.cluster.volume(VOLUME).segments for leg in part.legs}

    def start_writer(self) -> None:
        self.narrator.step("Write checksummed blocks to a file, with fdatasync after each")
        size = self.options.volume_mib * MIB // 2
        self.writer = Writer(self.cluster[self.head], f"{FOLDER}/blocks", "demo", size)
        self.writer.begin().goes_on()
        self.narrator.lines(f"{self.writer.count()} writes acknowledged so far")

    def cut_power(self) -> None:
        self.narrator.step(f"Cut the power of {self.victim}, the leading manager")
        require(self.cluster.await_managers() == self.victim, "another manager leads")
        self.hosts.manager = self.head
        self.cluster[self.victim].kill()
        eventually("the host is reported unreachable", lambda: self.hosts.online() < len(HOSTS), 60)
        self.type(self.hosts.manager, "vastskyctl status")
        self.writer.goes_on()
        self.narrator.verified(f"{self.victim} lost power and was reported; writes continued")

    def rebuild(self) -> None:
        self.narrator.step(
            f"Wait for the automatic rebuild (delay: {REBUILD_DELAY_S} s; by default 10 min)"
        )
        shown = ""

        def rebuilt() -> bool:
            nonlocal shown
            view = self.cluster.volume(VOLUME)
            if (state := f"{view.health}: {view.message}".removesuffix(": ")) != shown:
                self.narrator.lines(shown := state)
            return view.health == "redundant" and self.victim not in self.replica_hosts()

        eventually("the volume is redundant again", rebuilt, 150)
        self.type(self.hosts.manager, f"vastskyctl volume show {VOLUME}")
        self.writer.goes_on(3)
        where = " and ".join(sorted(self.replica_hosts()))
        self.narrator.verified(f"the lost replica was rebuilt online; replicas are on {where}")

    def verify(self) -> None:
        self.narrator.step("Stop writing, and verify the file and the disks")
        written = self.writer.end()
        require(written["acknowledged"] == self.writer.count(), "the writer's log is incomplete")
        self.narrator.verified(
            f"{written['acknowledged']:.0f} writes were acknowledged and none failed;"
            f" the longest took {written['longest_stall_s']:.1f} s"
        )
        self.writer.verify()
        self.narrator.verified("every block of the file holds its last acknowledged write")
        self.type(self.head, f"umount {FOLDER}")
        self.verify_replicas(self.head)

    def verify_replicas(self, head: str) -> None:
        with tempfile.NamedTemporaryFile() as log:
            Path(log.name).write_bytes(self.writer.guest.get(self.writer.notes))
            wanted = set(last_acknowledged(Path(log.name), self.writer.slots).values())
        compare_copies(self.hosts, head, self.replica_hosts(), COPIES, wanted, self.writer.slots)
        self.narrator.verified(
            f"both replicas, read from their disks, are identical and hold all {len(wanted)} blocks"
        )
