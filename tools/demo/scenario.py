"""The steps of the demo. Each checks its result; the smoke test runs them too."""

import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from tools.cluster.checks import require
from tools.cluster.cluster import PAUSE_S, SETTINGS, Cluster, Writer, eventually
from tools.cluster.copies import compare_copies
from tools.cluster.deviations import DEFAULTS, Deviations
from tools.cluster.hosts import MIB, Hosts
from tools.cluster.leaders import make_leader
from tools.cluster.writer import last_acknowledged
from tools.demo.narrator import Narrator
from tools.lab.guest import Disk, Guest
from tools.lab.host import LabError
from tools.lab.lab import Lab
from vastskyd.model.api import views
from vastskyd.model.cluster.jobs import JobKind, JobState

HOSTS = ("host1", "host2", "host3")
MANAGER = HOSTS[0]
VOLUME = "data"
DEVICE = f"/dev/vastsky/{VOLUME}"
FOLDER = "/srv"
COPIES = 2
REBUILD_DELAY_S = 5
COMMAND_LIMIT_S = 180
POLL_PAUSE_MAX_S = 20
# For emulated hosts with a quarter of a core each.
SLOW_TIMEOUTS = """\
heartbeat_s = 10
dead_after_s = 60
leg_timeout_s = 120
"""
SLOW_WRITE_PAUSE_S = 3.0


@dataclass(frozen=True)
class Options:
    debs: Sequence[Path]
    deviations: Deviations = DEFAULTS
    transport: str = "nbd"
    disk_mib: int = 256
    volume_mib: int = 32
    generous_timeouts: bool = False
    slow_hosts: bool = False


def _hosts_of(volume: views.VolumeView) -> set[str]:
    return {leg.node for segment in volume.segments for leg in segment.legs}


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
        self.await_managers()
        self.create_volume()
        self.start_writer()
        self.restore_leader()
        self.cut_power()
        self.rebuild()
        self.verify()

    def type(self, host: str, command: str) -> None:
        """Runs a command, and shows it with its output."""
        self.narrator.lines(f"{host}# {command}")
        self.narrator.awaited = f"this command on {host}"
        self.narrator.lines(self.cluster[host].run(command, COMMAND_LIMIT_S).stdout)

    def wait(self, what: str, check: Callable[[], object], limit_s: float) -> None:
        """Polls less often if queries are slow, since they take the host's only core."""

        def paced() -> object:
            began_s = time.monotonic()
            if not (result := check()):
                time.sleep(min(POLL_PAUSE_MAX_S, 3 * (time.monotonic() - began_s)))
            return result

        self.narrator.awaited = what
        eventually(what, paced, limit_s)

    def await_writes(self, blocks: int = 10) -> None:
        wanted = self.writer.count() + blocks

        def are_written() -> bool:
            self.writer.check()
            return self.writer.count() >= wanted

        self.wait(f"{blocks} more writes on {self.head}", are_written, 90)

    def await_redundancy(self) -> None:
        what = "the volume to be redundant"

        def is_redundant() -> bool:
            view = self.cluster.volume(VOLUME)
            self.narrator.awaited = f"{what}: {view.message or view.health}"
            return view.health == "redundant"

        self.wait(what, is_redundant, 90)

    def explain_failure(self, logs: Path) -> None:
        """Prints the status from the first host that has one, and saves the logs."""
        lab = self.cluster.lab
        self.narrator.heading(f"FAILED while waiting for {self.narrator.awaited}")
        self.narrator.awaited = "the hosts' status and logs"
        for guest in (each for each in lab.guests.values() if each.is_running):
            self.narrator.lines(f"{guest.name}# vastskyctl status")
            try:
                result = guest.run("vastskyctl status", 60, check=False)
            except LabError as error:
                self.narrator.lines(str(error))
                continue
            self.narrator.lines(result.stdout + result.stderr)
            if result.stdout:
                break
        if lab.guests and lab.save_evidence(logs):
            self.narrator.heading(f"The hosts' logs are in {logs}")

    def start_hosts(self) -> None:
        self.narrator.step("Start three Debian 13 hosts with the packages and one empty disk each")
        self.narrator.awaited = "the hosts to start"
        settings = SETTINGS.format(rebuild_delay_s=REBUILD_DELAY_S)
        if self.options.slow_hosts:
            settings += SLOW_TIMEOUTS
            self.narrator.lines(
                "The hosts get long timeouts, as suits a busy machine, so the power cut will"
                " pause writes for a minute or two instead of seconds."
            )

        def prepare(guest: Guest) -> None:
            self.hosts.prepare(guest, settings, self.options.generous_timeouts)

        disks = {name: [Disk("d1", self.options.disk_mib * MIB)] for name in HOSTS}
        self.cluster.lab.up(disks, self.options.debs, prepare)

    def create_cluster(self) -> None:
        self.narrator.step("Create a cluster")
        init = f"vastskyctl cluster init --name demo {self.hosts.addresses(MANAGER)}"
        self.type(MANAGER, " ".join((init, *self.options.deviations.options())))
        if self.options.transport != "nbd":
            allow = "vastskyctl cluster set --allow-unencrypted-transports"
            self.type(MANAGER, f"{allow} --transport {self.options.transport}")
        self.narrator.awaited = "a join token"
        token = self.cluster.ctl("cluster token").stdout.strip()
        shown = f"{token[:12]}..."
        self.narrator.lines(f"{MANAGER}# vastskyctl cluster token\n{shown}")

        def join(guest: Guest) -> None:
            command = f"vastskyctl join {token} {self.hosts.addresses(guest.name)}"
            guest.run(command, COMMAND_LIMIT_S)

        for name in HOSTS[1:]:
            self.narrator.lines(f"{name}# vastskyctl join {shown} {self.hosts.addresses(name)}")
        self.narrator.awaited = "the hosts to join"
        self.hosts.each(join, HOSTS[1:])

    def await_managers(self) -> None:
        """Commands work meanwhile, but on slow hosts they would compete with the start of etcd."""
        what = "all three hosts to become managers"

        def have_changed() -> bool:
            for job in self.hosts.look(views.JobList, "ListJobs").jobs:
                if job.kind is JobKind.MANAGE and job.state is JobState.RUNNING:
                    self.narrator.awaited = f"{what}: {job.message}"
                    return False
            status = self.hosts.status()
            self.narrator.awaited = ": ".join((what, *status.problems[:1]))
            return len(status.managers) == len(HOSTS)

        self.wait(what, have_changed, 300)
        self.narrator.verified("all three hosts became managers automatically")

    def restore_leader(self) -> None:
        """On an overloaded machine, another manager may have taken over."""
        self.narrator.awaited = f"{self.victim} to be the leading manager"
        make_leader(self.cluster, self.victim)

    def enrol(self, names: Sequence[str]) -> None:
        first = self.cluster[MANAGER]
        device = first.run(["realpath", first.disk_link("d1")]).stdout.strip()
        disks = " ".join(f"{name}:{device}" for name in names)
        self.type(MANAGER, f"vastskyctl disk enrol {disks}")

    def create_volume(self) -> None:
        self.narrator.step("Enrol the disks, create a volume with two replicas, and mount it")
        # The last disk is enrolled after the volume exists, so that the leader stores a replica.
        self.enrol(HOSTS[:COPIES])
        # With the default of three, no host would be left for the rebuild.
        size = f"{self.options.volume_mib}M"
        self.type(MANAGER, f"vastskyctl volume create {VOLUME} {size} --copies {COPIES}")
        self.enrol([self.head])
        self.type(MANAGER, f"vastskyctl volume attach {VOLUME} {self.head}")
        self.type(self.head, f"mkfs.ext4 -q -b 4096 {DEVICE} && mount {DEVICE} {FOLDER}")
        self.await_redundancy()
        where = " and ".join(sorted(self.replica_hosts()))
        self.narrator.verified(f"the volume was mounted on {self.head}, with replicas on {where}")

    def replica_hosts(self) -> set[str]:
        return _hosts_of(eventually("a manager answers", lambda: self.cluster.volume(VOLUME), 60))

    def start_writer(self) -> None:
        self.narrator.step("Write checksummed blocks to a file, with fdatasync after each")
        size = self.options.volume_mib * MIB // 2
        pause_s = SLOW_WRITE_PAUSE_S if self.options.slow_hosts else PAUSE_S
        head = self.cluster[self.head]
        self.writer = Writer(head, f"{FOLDER}/blocks", "demo", size, pause_s=pause_s)
        self.writer.begin()
        self.await_writes()
        self.narrator.lines(f"{self.writer.count()} writes acknowledged so far")

    def cut_power(self) -> None:
        self.narrator.step(f"Cut the power of {self.victim}, the leading manager")
        self.await_redundancy()
        self.narrator.awaited = "all three managers to work"
        require(self.cluster.await_managers() == self.victim, "another manager leads")
        self.hosts.manager = self.head
        self.cluster[self.victim].kill()
        self.wait("a new leader to report the host", lambda: self.hosts.online() < len(HOSTS), 150)
        self.type(self.hosts.manager, "vastskyctl status")
        self.await_writes()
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
            return view.health == "redundant" and self.victim not in _hosts_of(view)

        self.wait("the volume to be redundant again", rebuilt, 150)
        self.type(self.hosts.manager, f"vastskyctl volume show {VOLUME}")
        self.await_writes(3)
        where = " and ".join(sorted(self.replica_hosts()))
        self.narrator.verified(f"the lost replica was rebuilt online; replicas are on {where}")

    def verify(self) -> None:
        self.narrator.step("Stop writing, and verify the file and the disks")
        self.narrator.awaited = "the writer to stop"
        written = self.writer.end()
        require(written["acknowledged"] == self.writer.count(), "the writer's log is incomplete")
        self.narrator.verified(
            f"{written['acknowledged']:.0f} writes were acknowledged and none failed;"
            f" the longest took {written['longest_stall_s']:.1f} s"
        )
        self.narrator.awaited = "the verification of the file"
        self.writer.verify()
        self.narrator.verified("every block of the file holds its last acknowledged write")
        self.type(self.head, f"umount {FOLDER}")
        self.verify_replicas(self.head)

    def verify_replicas(self, head: str) -> None:
        self.narrator.awaited = "the comparison of the replicas"
        with tempfile.NamedTemporaryFile() as log:
            Path(log.name).write_bytes(self.writer.guest.get(self.writer.notes))
            wanted = set(last_acknowledged(Path(log.name), self.writer.slots).values())
        compare_copies(self.hosts, head, self.replica_hosts(), COPIES, wanted, self.writer.slots)
        self.narrator.verified(
            f"both replicas, read from their disks, are identical and hold all {len(wanted)} blocks"
        )
