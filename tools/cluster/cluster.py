"""Drives a lab cluster for tests: volumes, verifying writers and bounded waits."""

from __future__ import annotations

import json
import os
import re
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from tools.cluster.checks import CheckError, require
from tools.cluster.deviations import DEFAULTS, Deviations
from tools.cluster.hosts import (
    DISKS,
    GENEROUS_TIMEOUTS,
    MIB,
    PROGRAMS,
    SETTINGS_FILE,
    TIMEOUTS_FILE,
    Hosts,
)
from tools.cluster.writer import NOTE
from tools.lab.guest import CommandError, Disk, Guest, Result
from tools.lab.host import LabError
from tools.lab.lab import Lab
from tools.lab.progress import CLOCK, completes
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.records import AttachmentState

# A query takes a third of a second of the host's single emulated core.
POLL_S = 1.5
PATIENCE = 2.0
WRITER_LIMIT_S = 3600
# Written synchronously to the root disk, to survive a power cut of the head.
NOTES = "/var/lib/lab-notes"
SLOTS = 256
# Writers without a pause take both cores of the machine that emulates all hosts.
PAUSE_S = 0.25
NUMBERS_A_HEAD = 1_000_000
# The transport and layout of the shared cluster's volumes. All tests can run with any of them.
TRANSPORT = os.environ.get("VASTSKY_TRANSPORT", "nbd")
LAYOUT = os.environ.get("VASTSKY_LAYOUT", "raid1")

SETTINGS = """\
[timeouts]
rebuild_delay_s = {rebuild_delay_s}
"""


def eventually(what: str, check: Callable[[], Any], limit_s: float) -> Any:
    """Polls until the result is true. The limit only detects a hang: it runs on the lab's clock."""
    return within(what, check, limit_s * PATIENCE, CLOCK.now_s)


def within(
    what: str, check: Callable[[], Any], limit_s: float, now_s: Callable[[], float] = time.monotonic
) -> Any:
    """Polls for something that is promised within an elapsed time. A failed command counts as a
    false result; the CheckError includes the last such failure."""
    end = now_s() + limit_s
    last = ""
    while True:
        try:
            answer = check()
        except LabError as error:
            answer, last = None, str(error)
        if answer:
            return answer
        if now_s() > end:
            raise CheckError(f"not within {limit_s:.0f} s: {what}\n{last}")
        time.sleep(POLL_S)


def exposure(guest: Guest, unit: str) -> float:
    said = guest.run(f"systemd-analyze security --no-pager {unit}", 60).stdout
    found = re.search(r"Overall exposure level for \S+: ([0-9.]+)", said)
    assert found is not None, said
    return float(found[1])


def clock_offset_s(guest: Guest, command: str = "echo $(</proc/uptime)") -> float:
    """Returns this machine's monotonic time minus the guest's clock, from the fastest answer."""
    samples = []
    for _ in range(3):
        before_s = time.monotonic()
        guest_s = float(guest.run(command).stdout.split()[0])
        after_s = time.monotonic()
        samples.append((after_s - before_s, (before_s + after_s) / 2 - guest_s))
    return min(samples)[1]


class Writer:
    """Runs writer.py on a host. It can be started again after a reboot."""

    def __init__(
        self,
        guest: Guest,
        target: str,
        tag: str,
        size: int = 0,
        slots: int = SLOTS,
        pause_s: float = PAUSE_S,
        filled_bytes: int = 0,
        shift_bytes: int = 0,
    ) -> None:
        self.guest = guest
        self._tag = tag
        self._earlier: tuple[Writer, ...] = ()
        self._target = target
        self.slots = slots
        self._size = size
        self._pause_s = pause_s
        self._filled_bytes = filled_bytes
        self._shift_bytes = shift_bytes
        self.notes = f"{NOTES}/{tag}"
        self._stop = f"{PROGRAMS}/stop-{tag}"
        self._running: Future[Result] | None = None
        self._again = False

    def fill(self) -> Writer:
        """Writes the first `filled_bytes`, all of which `verify` then checks."""
        command = f"python3 {PROGRAMS}/writer.py fill --filled {self._filled_bytes} {self._target}"
        self.guest.run(command, 180)
        return self

    def begin(self) -> Writer:
        again = self._again
        self._again = True
        if not again:
            self.guest.run(f"mkdir -p {NOTES} && rm -f {self.notes}")
        size = f"--size {self._size}" if self._size and not again else ""
        self._running = self.guest.begin(
            f"rm -f {self._stop}; exec python3 {PROGRAMS}/writer.py write --notes {self.notes}"
            f" --stop {self._stop} --slots {self.slots} --first {self._first}"
            f" --pause {self._pause_s} --filled {self._filled_bytes} {size}"
            f" --shift {self._shift_bytes} {self._target}",
            timeout_s=WRITER_LIMIT_S,
        )
        return self

    @property
    def _first(self) -> int:
        return len(self._earlier) * NUMBERS_A_HEAD

    def moved_to(self, guest: Guest) -> Writer:
        """Returns a writer that continues on another host, with a disjoint range of numbers."""
        moved = Writer(
            guest,
            self._target,
            f"{self._tag}+",
            slots=self.slots,
            pause_s=self._pause_s,
            filled_bytes=self._filled_bytes,
            shift_bytes=self._shift_bytes,
        )
        moved._earlier = (*self._earlier, self)
        return moved

    def result(self, limit_s: float) -> Result:
        """Waits for the writer to exit without being stopped, and returns its result."""
        assert self._running is not None
        try:
            return self._running.result(limit_s)
        except CommandError as error:
            return error.result

    @property
    def has_ended(self) -> bool:
        return self._running is not None and self._running.done()

    def check(self) -> None:
        """Raises if the writer has exited, as it does after an I/O error."""
        if self._running is not None and self._running.done():
            result = self._running.result()
            raise CheckError(f"the writer ended: {result.stdout}{result.stderr}")

    def count(self) -> int:
        """Returns the number of acknowledged blocks."""
        said = self.guest.run(f"stat -c %s {self.notes} || echo 0", check=False).stdout
        return int(said or 0) // 24

    def writes(self, offset_s: float = 0.0) -> list[tuple[float, float]]:
        """Returns when each acknowledged write began and ended: the guest's uptime, plus the
        offset."""
        notes = self.guest.get(self.notes)
        complete = NOTE.iter_unpack(notes[: len(notes) // NOTE.size * NOTE.size])
        return [(began_s + offset_s, ended_s + offset_s) for _, began_s, ended_s in complete]

    def stall(self) -> float:
        """Returns the longest write latency so far, in seconds."""
        said = self.guest.run(f"python3 {PROGRAMS}/writer.py show --notes {self.notes}").stdout
        return float(json.loads(said)["longest_stall_s"])

    def goes_on(self, blocks: int = 10, limit_s: float = 60) -> None:
        """Waits until `blocks` more blocks are acknowledged."""
        before = self.count()

        def enough() -> bool:
            self.check()
            return self.count() >= before + blocks

        eventually(f"{blocks} more blocks are acknowledged after {before}", enough, limit_s)

    def end(self) -> dict[str, float]:
        """Stops the writer, and returns its summary."""
        require(self._running is not None, "there is no writer to stop")
        assert self._running is not None
        self.guest.run(f"touch {self._stop}")
        require(completes(self._running, 120), "the writer does not stop")
        summary: dict[str, float] = json.loads(self._running.result().stdout)
        return summary

    def lost_power(self) -> None:
        """Checks that the writer ran until its host lost power."""
        if self._running is not None:
            try:
                self._running.result(30)
            except LabError:
                return
            raise CheckError("the writer exited before its host lost power")

    def verify(self, guest: Guest | None = None) -> None:
        """Verifies all acknowledged blocks, on `guest` or on the writer's host."""
        reader = guest or self.guest
        told = [writer for writer in (*self._earlier, self) if writer._again]
        notes = f"{NOTES}/verify-{self._tag}"
        reader.run(f"mkdir -p {NOTES}")
        reader.put(notes, b"".join(writer.guest.get(writer.notes) for writer in told))
        command = (
            f"python3 {PROGRAMS}/writer.py verify --notes {notes} --shift {self._shift_bytes}"
            f" --slots {self.slots} --filled {self._filled_bytes} {self._target}"
        )
        result = reader.run(command, timeout_s=180, check=False)
        require(result.exit == 0, f"data was lost: {result.stdout}{result.stderr}")


class Cluster:
    """The hosts of one cluster, with their disks enrolled."""

    def __init__(self, lab: Lab, hosts: Hosts) -> None:
        self.lab = lab
        self.hosts = hosts
        self.whole = True
        """Whether the last test left all hosts and disks healthy; see `mend`."""

    def __getitem__(self, name: str) -> Guest:
        return self.lab[name]

    @property
    def all(self) -> tuple[str, ...]:
        return (*self.hosts.heads, *self.hosts.stores)

    # --- queries

    def ctl(self, words: str, timeout_s: float = 60) -> Result:
        return self.lab[self.hosts.manager].run(f"vastskyctl {words}", timeout_s)

    def volume(self, name: str) -> views.VolumeView:
        return self.hosts.volume(name)

    def disk_of(self, node: str, name: str) -> views.DiskView:
        serial = f"{node}-{name}"
        return next(disk for disk in self.hosts.disks() if disk.serial == serial)

    def leg_disks(self, volume: str) -> list[tuple[str, str]]:
        return self.disks_of(*self.volume(volume).segments)

    def disks_of(self, *segments: views.SegmentView) -> list[tuple[str, str]]:
        """Returns the host and the lab's disk name of each leg."""
        by_place = {(disk.node, disk.path): disk.serial for disk in self.hosts.disks()}
        return [
            (leg.node, by_place[(leg.node, leg.disk_path)].removeprefix(f"{leg.node}-"))
            for segment in segments
            for leg in segment.legs
        ]

    def stores_of(self, volume: str) -> list[str]:
        return sorted({node for node, _ in self.leg_disks(volume)})

    def offered(self, guest: Guest, disk: str) -> str | None:
        """Returns the message of an unenrolled disk, or None if it is not listed."""
        for view in self.hosts.offered():
            if view.node == guest.name and view.serial == guest.serial(disk):
                return view.message
        return None

    # --- waiting

    def online(self, limit_s: float = 90) -> None:
        eventually("all hosts are online", lambda: self.hosts.online() == len(self.all), limit_s)

    def await_managers(self, limit_s: float = 180) -> str:
        """Waits until all hosts are online and the expected ones are managers. Returns the
        leader."""

        def leader() -> str:
            status = self.hosts.status()
            are_chosen = set(status.managers or [status.manager]) == set(self.hosts.managers)
            are_up = status.nodes_online == len(self.all) and not status.managers_down
            return status.manager if are_chosen and are_up else ""

        return str(eventually(f"the managers are {self.hosts.managers}", leader, limit_s))

    def await_no_problems(self, limit_s: float = 120) -> None:
        try:
            eventually("status is ok", lambda: not self.hosts.status().problems, limit_s)
        except CheckError as error:
            raise CheckError(f"{error}{self.hosts.status().problems}") from None

    def healthy(self, volume: str, health: str = "redundant", limit_s: float = 90) -> None:
        seen = ""

        def is_so() -> bool:
            nonlocal seen
            view = self.volume(volume)
            seen = f"{view.health}: {view.message}"
            return view.health == health

        try:
            eventually(f"volume {volume} is {health}", is_so, limit_s)
        except CheckError as error:
            raise CheckError(f"{error}; it was {seen}") from None

    def attached(self, volume: str, limit_s: float = 90) -> None:
        """Waits until the volume is recorded as attached and its device exists."""

        def is_so() -> bool:
            view = self.volume(volume)
            return (
                view.attachment is AttachmentState.ATTACHED
                and self.lab[view.head].run(f"test -b {view.device}", check=False).exit == 0
            )

        eventually(f"volume {volume} is attached", is_so, limit_s)

    def detached(self, volume: str, limit_s: float = 90) -> None:
        eventually(
            f"volume {volume} is detached",
            lambda: self.volume(volume).attachment is None,
            limit_s,
        )

    def leftovers(self) -> dict[str, list[str]]:
        """Returns the remaining resources of volumes, by host."""
        found = self.hosts.each(lambda guest: self.hosts.leftovers(guest.name), self.all)
        return {name: what for name, what in found.items() if what}

    def clean(self, limit_s: float = 60, besides: dict[str, list[str]] | None = None) -> None:
        """Waits until the hosts have no leftovers other than `besides`."""
        left: dict[str, list[str]] = {}

        def is_so() -> bool:
            left.clear()
            left.update(self.leftovers())
            return left == (besides or {})

        try:
            eventually("every host is clean", is_so, limit_s)
        except CheckError as error:
            raise CheckError(f"{error}: {left}") from None

    def mend(self) -> None:
        """Restores the hosts, links and disks after a failed test."""
        for name in self.all:
            guest = self[name]
            if not guest.is_running:
                self.power_on(name)
            elif guest.state() == "paused":
                guest.resume()
            for network in ("A", "B"):
                guest.restore(network)
            for disk in guest.slow_disks:
                guest.slow_disk(disk, 0)
            for disk in guest.bad_disks:
                guest.heal_sectors(disk)
            self._bring_disks_home(guest)
            guest.run("ip route flush type blackhole; rm -f /var/tmp/filler*")
        self.online()
        try:
            self.delete_all()
        except LabError:  # a hung head must not fail the next test
            for name in self.hosts.heads:
                self[name].kill()
                self.power_on(name)
            self.online()
            self.delete_all()
        self.remove_strange_disks()
        eventually(
            "all disks are online",
            lambda: {disk.state for disk in self.hosts.disks()} == {"online"},
            90,
        )

    def _bring_disks_home(self, guest: Guest) -> None:
        """Returns moved disks to their original hosts, and plugs in the guest's own disks."""
        for disk in set(guest.known_disks) - set(DISKS):
            home, _, name = guest.serial(disk).rpartition("-")
            if home in self.hosts.stores and name in DISKS:
                self.lab[home].take_disk(guest, disk, name)
        for disk in set(DISKS if guest.name in self.hosts.stores else ()) - set(guest.disks):
            guest.plug_disk(disk)

    def remove_strange_disks(self) -> None:
        """Removes the disks that a test added. Each is retired first, so that the cluster does not
        report it as missing."""
        for guest in (self[name] for name in self.all):
            for disk in set(guest.known_disks) - set(DISKS):
                for view in self.hosts.disks():
                    if view.serial == guest.serial(disk):
                        retire = partial(self.ctl, f"disk retire {view.id}", 60)
                        eventually(f"disk {view.serial} is retired", retire, 90)
                guest.remove_disk(disk)

    def delete_all(self) -> None:
        """Deletes the volumes that a failed test has left."""
        for view in self.hosts.look(views.VolumeList, "ListVolumes").volumes:
            for head in self.hosts.heads:
                self.lab[head].run(
                    "pkill -KILL -f '[w]riter.py write'; systemctl stop opener;"
                    " dmsetup remove --retry upon; umount /mnt/*",
                    check=False,
                )
            if view.attachment is not None:
                self.ctl(f"volume detach {view.name}", 90)
            self.ctl(f"volume delete {view.name} --yes", 90)
        # Until the extents are wiped, their space is allocated and their disks are busy.
        eventually(
            "the deleted extents are wiped",
            lambda: not any("wiping" in disk.message for disk in self.hosts.disks()),
            90,
        )

    # --- actions

    @contextmanager
    def new_volume(self, name: str, mib: int, head: str, copies: int = 2) -> Iterator[str]:
        """Creates a volume, attaches it to `head`, and deletes it on exit."""
        self.ctl(f"volume create {name} {mib}M --copies {copies} --layout {LAYOUT}", 90)
        self.ctl(f"volume attach {name} {head}", 90)
        yield f"/dev/vastsky/{name}"
        if self.volume(name).attachment is not None:
            self.ctl(f"volume detach {name}", 90)
        self.ctl(f"volume delete {name} --yes", 90)
        self.clean()

    def kill_daemon(self, name: str) -> None:
        """Kills vastskyd, which systemd restarts after a second."""
        self.lab[name].run("systemctl kill --kill-whom=main -s KILL vastskyd")

    def power_on(self, name: str) -> None:
        self.lab[name].power_on()
        self.hosts.put_programs(self.lab[name])

    def settings(self, **timeouts_s: float) -> None:
        """Changes the managers' timeouts while they run."""
        lines = "".join(f"{key} = {value}\n" for key, value in timeouts_s.items())
        self.put_settings(f"[timeouts]\n{lines}")

    def put_settings(self, text: str, path: str = SETTINGS_FILE) -> None:
        """Replaces the non-default settings of the running managers, and reloads them."""

        def put(guest: Guest) -> None:
            if guest.state() == "running":
                guest.put(path, text.encode())
                guest.run(f"sync -f {path} && systemctl try-reload-or-restart vastskyd", 60)

        self.hosts.each(put, self.hosts.managers)

    def cache_on_fast_disks(self) -> None:
        """Makes write-back volumes use the caches of the lab's disks, whose flushes are fast."""
        path = SETTINGS_FILE.replace("lab.toml", "lab-cache.toml")
        self.put_settings('[placement]\nwrite_back_disks = "all"\n', path)

    def use_timeouts(self, *, generous: bool) -> None:
        """Switches between the default and the generous timeouts, which takes a restart."""
        wanted = GENEROUS_TIMEOUTS if generous else b""

        def switch(guest: Guest) -> None:
            guest.put(TIMEOUTS_FILE, wanted)
            guest.run("systemctl restart vastskyd", 180)

        if outdated := [name for name in self.all if self[name].get(TIMEOUTS_FILE) != wanted]:
            self.hosts.each(switch, outdated)
            self.online()

    def cut_off(self, name: str, other: str) -> None:
        """Partitions two hosts from each other. All other hosts still reach both."""
        for network in ("A", "B"):
            address = self.lab[other].address(network)
            self.lab[name].run(f"ip route add blackhole {address}/32")

    def join_again(self, name: str) -> None:
        """Reverses `cut_off` on `name`."""
        self.lab[name].run("ip route flush type blackhole")

    def reboot(self, name: str) -> None:
        self.lab[name].reboot()
        self.hosts.put_programs(self.lab[name])

    def paths(self, head: str) -> int:
        """Counts the head's active multipath paths. NBD reports even a dead link as connected."""
        command = "dmsetup status --target multipath | sed -e /-adapter-/d -e /-gate-/d"
        said = self.lab[head].run(command).stdout
        return len(re.findall(r" \d+:\d+ A ", said))

    def networks(self, head: str, store: str) -> set[str]:
        """Returns the networks over which the head is connected to the storage host's extents."""
        said = self.lab[head].run("ss -Htn state established").stdout
        return {
            network
            for network in ("A", "B")
            if re.search(rf"[ \]]{self.lab[store].address(network)}\]?:(108\d\d|888[56])\s", said)
        }


def unite(hosts: Hosts, disk: str, deviations: Deviations = DEFAULTS) -> None:
    """Creates a cluster in which each host has all roles, and enrols this disk where it is."""
    lab, names = hosts.lab, (*hosts.heads, *hosts.stores)
    hosts.init(deviations=deviations)
    token = hosts.ask(requests.Token, "cluster token").token
    for name in names[1:]:
        lab[name].run(f"vastskyctl join {token} {hosts.addresses(name)}", 90)
    Cluster(lab, hosts).await_managers()
    for name in (each for each in names if disk in lab[each].disks):
        enrol(lab[name], disk)
    eventually("all disks are zeroed", lambda: all(map(is_settled, hosts.disks())), 90)


def is_settled(disk: views.DiskView) -> bool:
    """Background zeroing must have ended before tests and benchmarks count writes."""
    return disk.state == "online" and disk.zeroing not in ("running", "waiting")


def enrol(guest: Guest, *disks: str) -> None:
    """Enrols the disks as soon as their host has reported them."""
    command = f"vastskyctl disk enrol {' '.join(map(guest.disk_link, disks))}"
    eventually(f"the disks of {guest.name} are enrolled", partial(guest.run, command, 90), 60)


def make_cluster(
    lab: Lab,
    debs: Sequence[Path],
    *,
    heads: tuple[str, ...] = ("head1", "head2"),
    stores: tuple[str, ...] = ("store1", "store2", "store3"),
    deviations: Deviations = DEFAULTS,
    disk_mib: int = 96,
    rebuild_delay_s: int = 30,
    racks: Mapping[str, str] | None = None,
    generous_timeouts: bool = False,
    flush_ms: float = 0,
    volatile: bool = False,
) -> Cluster:
    """Starts the lab and creates a cluster. `Disk` describes `flush_ms` and `volatile`."""
    hosts = Hosts(lab, heads, stores)
    disks = [Disk(name, disk_mib * MIB, flush_ms=flush_ms, volatile=volatile) for name in DISKS]
    hosts.up(disks, debs, SETTINGS.format(rebuild_delay_s=rebuild_delay_s), generous_timeouts)
    cluster = Cluster(lab, hosts)
    hosts.init("--name lab --role manager --role head", deviations)
    if TRANSPORT != "nbd":
        cluster.ctl(f"cluster set --allow-unencrypted-transports --transport {TRANSPORT}")
    hosts.join_all(racks)
    cluster.await_managers()
    count = len(stores) * len(DISKS)
    eventually("all disks are offered", lambda: len(hosts.offered()) == count, 60)
    hosts.enrol(hosts.offered())
    eventually(
        "all disks are enrolled and zeroed",
        lambda: sum(map(is_settled, hosts.disks())) == count,
        90,
    )
    return cluster
