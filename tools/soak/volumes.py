"""One volume of each kind, with a verifying writer."""

from pathlib import Path
from typing import NamedTuple

from tools.cluster import writer as blocks
from tools.cluster.checks import require
from tools.cluster.cluster import Cluster, Writer, clock_offset_s
from tools.cluster.copies import compare_copies
from tools.cluster.hosts import MANAGER
from tools.cluster.pauses import LIMIT_S as WRITE_LIMIT_S
from vastskyd.model.api import views
from vastskyd.model.cluster.records import AUTO_COPIES

OTHER_HEAD = "head2"
LIMIT_S = 240
# Seven writers share two emulated CPUs.
PAUSE_S = 0.75


class Kind(NamedTuple):
    """`user` writes instead of the head. `plain_copies` counts legs that hold the data as it is."""

    options: str
    head: str
    user: str = ""
    plain_copies: int = 0


# Only a volume with two replicas leaves one of the three storage hosts for a rebuild.
KINDS = {
    "two": Kind("48M --copies 2", OTHER_HEAD, plain_copies=2),
    "three": Kind("32M", MANAGER, plain_copies=3),
    "thin": Kind("32M --thin", MANAGER),
    "parity": Kind("16M --layout raid5 --legs 3", OTHER_HEAD),
    "encrypted": Kind("16M --encrypt --copies 2", OTHER_HEAD),
    "cached": Kind("16M --cache write-back --copies 2", OTHER_HEAD, plain_copies=2),
    "shared": Kind("16M --shared", MANAGER, user=OTHER_HEAD, plain_copies=3),
}


class Volumes:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.writers: dict[str, Writer] = {}
        self._interrupted: set[str] = set()
        self._cache_losses = 0
        self._examined = dict.fromkeys(KINDS, 0)
        self.long_writes: list[tuple[str, float, float]] = []
        """Each has its volume, and its start and end on this machine's monotonic clock."""

    def _ctl(self, words: str) -> str:
        return self._cluster.ctl(words, LIMIT_S).stdout

    def create(self) -> None:
        self._ctl(f"cluster set --default-copies {AUTO_COPIES}")  # the lab has lowered it
        key = self._ctl("cluster key create").encode()
        for head in self._cluster.hosts.managers[1:]:
            self._cluster[head].run("vastskyctl cluster key load", LIMIT_S, stdin=key)
        for name, kind in KINDS.items():
            self._ctl(f"volume create {name} {kind.options}")
            self._ctl(f"volume attach {name} {kind.head}")
            if kind.user:
                self._ctl(f"volume attach {name} {kind.user} --also")
            guest = self._cluster[kind.user or kind.head]
            self.writers[name] = Writer(guest, f"/dev/vastsky/{name}", name, pause_s=PAUSE_S)
        for writer in self.writers.values():
            writer.begin()

    def cut_power(self, host: str) -> None:
        """Cuts the power of a head, and with it the writers there."""
        self._notice_cache_loss()
        running = {name for name, writer in self.writers.items() if writer.guest.name == host}
        running -= self._interrupted
        for name in running:
            self.writers[name].check()
            self._find_long_writes(name)
        self._cluster[host].kill()
        for name in running:
            self.writers[name].lost_power()
        self._interrupted |= running

    def _find_long_writes(self, name: str) -> None:
        """Call it before the writer's host reboots, which restarts its clock."""
        writer = self.writers[name]
        new = writer.writes(clock_offset_s(writer.guest))[self._examined[name] :]
        self._examined[name] += len(new)
        self.long_writes += [(name, *each) for each in new if each[1] - each[0] > WRITE_LIMIT_S]

    def _notice_cache_loss(self) -> None:
        """A head kills the writer of a write-back volume if all its storage hosts have rebooted."""
        writer = self.writers["cached"]
        if "cached" not in self._interrupted and writer.has_ended:
            result = writer.result(0)
            require(not result.stderr, f"the write-back volume failed: {result.stderr}")
            self._find_long_writes("cached")
            self._interrupted.add("cached")
            self._cache_losses += 1

    def resume(self) -> None:
        """Restarts the interrupted writers whose devices have returned."""
        self._notice_cache_loss()
        for name, writer in self.writers.items():
            if name not in self._interrupted:
                writer.check()
            elif writer.guest.is_running and _has_device(writer, name):
                self._interrupted.remove(name)
                self._examined[name] = len(writer.writes())
                writer.begin()

    def verify(self) -> None:
        """Waits until all volumes are redundant and writable, and checks their data."""
        for name, writer in self.writers.items():
            self._cluster.healthy(name, limit_s=LIMIT_S)
            self._cluster.attached(name, LIMIT_S)
            writer.guest.wait_paths([f"/dev/vastsky/{name}"], LIMIT_S)
            writer.verify()
        self.resume()
        for writer in self.writers.values():
            writer.goes_on(3, LIMIT_S)
        if self._cache_losses:
            events = self._cluster.hosts.ask(
                views.EventList, "events --subject cached --lines 1000"
            ).events
            reported = any(event.kind == "cache-lost" for event in events)
            require(reported, "the writer of the write-back volume was killed without an event")
            self._cache_losses = 0

    def stop(self) -> dict[str, dict[str, float]]:
        """Stops the writers, detaches the volumes, and returns each writer's summary."""
        summaries = {name: writer.end() for name, writer in self.writers.items()}
        for name in self.writers:
            self._find_long_writes(name)
            self._ctl(f"volume detach {name}")
        return summaries

    def compare_and_delete(self, name: str, folder: Path) -> None:
        """Attaches one volume alone, and checks that all its legs agree."""
        hosts, writer = self._cluster.hosts, self.writers[name]
        self._ctl(f"volume attach {name} {OTHER_HEAD}")
        self._cluster.healthy(name, limit_s=LIMIT_S)
        writer.verify(self._cluster[OTHER_HEAD])
        if copies := KINDS[name].plain_copies:
            notes = folder / f"notes-{name}"
            notes.write_bytes(writer.guest.get(writer.notes))
            wanted = set(blocks.last_acknowledged(notes, writer.slots).values())
            compare_copies(hosts, OTHER_HEAD, hosts.stores, copies, wanted, writer.slots)
        else:
            result = self._ctl(f"volume scrub {name}")
            require("no difference" in result, f"the legs of {name} differ: {result}")
        self._ctl(f"volume detach {name}")
        self._ctl(f"volume delete {name} --yes")


def _has_device(writer: Writer, name: str) -> bool:
    return writer.guest.run(f"test -b /dev/vastsky/{name}", check=False).exit == 0
