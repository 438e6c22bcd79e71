"""A row of the fault matrix: a volume under writes, a fault, what is said of it, and the repair.

Each row adds its measurements to build/matrix.jsonl, and fails if a write took too long.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from tests.cluster.volume_fixtures import FEW_SLOTS, forget_recent_writes
from tools.cluster.checks import CheckError, require
from tools.cluster.cluster import (
    LAYOUT,
    PAUSE_S,
    TRANSPORT,
    Cluster,
    Writer,
    clock_offset_s,
    eventually,
    within,
)
from tools.cluster.copies import compare_all_copies
from tools.cluster.hosts import MANAGER
from tools.cluster.pauses import LIMIT_S, Missing, Outage, Parts, divide
from vastskyd.head.planning.backlogs import STALL_S
from vastskyd.model.api import views
from vastskyd.model.cluster.events import Event
from vastskyd.model.units import parse_size

MEASURED = Path("build/matrix.jsonl")
VOLUMES = {"two": (32, 2), "three": (24, 3)}
"""Name: size in MiB, copies. They stay from row to row, attached to `HEAD`. A disk has room for a
leg of each."""
HEAD = "head2"
SAY_S = 5.0
# The hosts share two emulated cores: what takes 5 s on a server may take 15 s here.
SLACK = 3.0
STILL_S = 5.0
MENDED_LIMIT_S = 150

# The limits of a write in emulated hosts. A longer one during a restart could cost a connection.
RESTART_S = STALL_S
REBOOT_S = 2.0
CRASH_S = 8.0
LIMITS_S: dict[str, float] = {
    "storage-daemon-killed": RESTART_S,
    "head-daemon-killed": RESTART_S,
    "manager-killed": RESTART_S,
    "storage-reboot": REBOOT_S,
    "storage-hosts-rebooted-in-turn": REBOOT_S,
    "storage-power-cut": CRASH_S,
    "storage-hang-5s": CRASH_S,
    "storage-hang-60s": CRASH_S,
    "storage-hang-past-rebuild-delay": CRASH_S,
    "network-both-cut-silent": CRASH_S,
}
"""By row, for NBD and raid1. Everything else has `LIMIT_S`."""


class Row:
    """What a row's test says and asks for."""

    def __init__(self, cluster: Cluster, name: str, writers: dict[str, Writer]) -> None:
        self.cluster = cluster
        self.name = name
        self.writers = writers
        self.measured: dict[str, float] = {}
        self._outages: dict[str, list[Outage]] = {volume: [] for volume in writers}
        self._worst: dict[str, Parts] = {}
        self._struck_s = 0.0
        self._clock_s = 0.0
        self._events = 0
        self._old = next(iter(writers.values()))

    # --- the fault

    def strike(self, *faults: Callable[[], object], told: bool = True) -> None:
        """Now. What is said is counted from here; `told`: there is a manager to tell it."""
        if told:
            self._events = max((event.number for event in self._all_events()), default=0)
        self._clock_s = float(self.cluster[MANAGER].run("date +%s.%N").stdout)
        self._struck_s = time.monotonic()
        for fault in faults:
            fault()

    def until(self, seconds: float) -> None:
        """So long after the fault."""
        time.sleep(max(0.0, self._struck_s + seconds - time.monotonic()))

    def waits(self, *volumes: str) -> None:
        """Nothing that is written to these volumes is acknowledged, for a while."""
        before = [self.writers[volume].count() for volume in volumes]
        time.sleep(STILL_S)
        assert [self.writers[volume].count() for volume in volumes] == before

    def lost_power(self) -> None:
        """The head did, and all that wrote there ended."""
        for writer in self.writers.values():
            writer.lost_power()

    def verify(self) -> None:
        """Whatever was acknowledged so far is there."""
        for writer in self.writers.values():
            writer.verify()

    def begin_again(self) -> None:
        for writer in self.writers.values():
            writer.begin()

    def stop(self, volume: str) -> None:
        """The writer ends in good order; `begin_again` goes on with it."""
        writer, outages = self.writers[volume], self._outages[volume]
        stall_s = round(writer.end()["longest_stall_s"], 1)
        key = f"longest_stall_s_{volume}"
        self.measured[key] = max(stall_s, self.measured.get(key, 0.0))
        writes = writer.writes(clock_offset_s(writer.guest) if outages else 0.0)
        parts = [divide(began_s, ended_s, outages) for began_s, ended_s in writes]
        parts += [self._worst[volume]] if volume in self._worst else []
        self._worst[volume] = max(parts, key=lambda each: each.own_s)
        self.measured[f"own_stall_s_{volume}"] = round(self._worst[volume].own_s, 1)

    def manager_returns(self, *volumes: str) -> None:
        """Waits until the manager answers. These volumes have needed it since the fault."""
        eventually("the manager answers", self.cluster.hosts.online, MENDED_LIMIT_S)
        for volume in volumes:
            self._outages[volume].append(Outage(Missing.MANAGER, self._struck_s, time.monotonic()))

    def check_pauses(self) -> None:
        is_default = (TRANSPORT, LAYOUT) == ("nbd", "raid1")
        limit_s = LIMITS_S.get(self.name, LIMIT_S) if is_default else LIMIT_S
        for volume, parts in self._worst.items():
            require(parts.own_s <= limit_s, f"a write to {volume} took {parts}; limit {limit_s} s")

    # --- a volume that moves

    def move(self, volume: str, head: str) -> Writer:
        """A writer on the volume's new head. The old one may be alive."""
        self._old = self.writers[volume]
        self.writers[volume] = self._old.moved_to(self.cluster[head]).begin()
        return self.writers[volume]

    def old_count(self) -> int:
        """What was acknowledged on the old head."""
        return self._old.count()

    def fenced(self) -> None:
        """The writer on the old head was ended: it was told of no success that is not so, by what
        the new head's volume holds at the end."""
        result = self._old.result(SLACK * 20)
        if result.exit == 0:
            raise CheckError(f"the writer on the old head was not ended: {result}")

    def comes_home(self, volume: str) -> None:
        """All that was acknowledged on either head is there; the volume is `HEAD`'s again."""
        self.stop(volume)
        self.writers[volume].verify()
        self.cluster.ctl(f"volume set {volume} --no-standby")
        self.cluster.ctl(f"volume detach {volume}", 90)
        self.cluster.ctl(f"volume attach {volume} {HEAD}", 90)
        self.writers[volume] = self.writers[volume].moved_to(self.cluster[HEAD])
        self.writers[volume].verify()
        self.writers[volume].begin()

    def stack(self, host: str, volume: str) -> list[str]:
        """What a host's kernel has of a volume."""
        mark = f"-{self.cluster.volume(volume).id}-"
        return [line for line in self.cluster.hosts.leftovers(host) if mark in line]

    # --- what is said

    def says(
        self,
        *,
        status: Sequence[str] = (),
        events: Sequence[str] = (),
        noticed_after_s: float = 0.0,
    ) -> None:
        """Within five seconds of when it can be known, `vastskyctl status` has a line for each
        pattern, and the event list and the manager's journal have each kind of event."""
        limit_s = SLACK * (noticed_after_s + SAY_S) - (time.monotonic() - self._struck_s)
        missing: list[str] = []

        def all_said() -> bool:
            missing[:] = [*self._not_in_status(status), *self._not_in_events(events)]
            return not missing

        try:
            within("status and events say it", all_said, limit_s)
        except CheckError as error:
            said = "\n".join(self.problems())
            raise CheckError(f"{error}: {missing}; status says:\n{said}") from None
        self.measured["said_after_s"] = round(time.monotonic() - self._struck_s, 1)
        self.cluster_journal_has(events)

    def said(self, events: Sequence[str]) -> None:
        """Since the fault, or soon."""
        within(f"events: {events}", lambda: not self._not_in_events(events), SLACK * SAY_S)
        self.cluster_journal_has(events)

    def said_ever(self, events: Sequence[str]) -> None:
        kinds = {event.kind for event in self._all_events()}
        if not set(events) <= kinds:
            raise CheckError(f"of {events} only {kinds} were told")

    def local_status_says(self, host: str, pattern: str, noticed_after_s: float = 8.0) -> None:
        """`vastskyctl status` of a host that knows no more than itself."""
        said = ""

        def is_so() -> bool:
            nonlocal said
            result = self.cluster[host].run("vastskyctl status", 60, check=False)
            said = result.stdout + result.stderr
            return re.search(pattern, said) is not None

        try:
            within(f"{host} says {pattern}", is_so, SLACK * (noticed_after_s + SAY_S))
        except CheckError as error:
            raise CheckError(f"{error}: it says:\n{said}") from None

    def cluster_journal_has(self, events: Sequence[str]) -> None:
        """Searches all hosts, because the leader changes when guests are short of CPU time.
        journald may take a moment to write the fields."""
        for kind in events:
            told = partial(self._is_in_journal, kind)
            within(f"a manager's journal has {kind}", told, SLACK * SAY_S)

    def _is_in_journal(self, kind: str) -> bool:
        asked = f"journalctl -q -o cat --since @{self._clock_s - 1:.0f} VASTSKY_EVENT={kind}"
        guests = (self.cluster[name] for name in self.cluster.all)
        awake = (each for each in guests if each.state() == "running")
        return any(each.run(asked).stdout.strip() for each in awake)

    def journal_has(self, host: str, pattern: str) -> None:
        """The host's own journal, since the fault."""
        asked = f"journalctl -q -o cat -u vastskyd --since @{self._clock_s - 1:.0f}"
        within(
            f"the journal of {host} says {pattern!r}",
            lambda: re.search(pattern, self.cluster[host].run(asked).stdout),
            SLACK * SAY_S,
        )

    def problems(self) -> tuple[str, ...]:
        return self.cluster.hosts.look(views.ClusterStatus, "Status").problems

    def events(self) -> list[str]:
        """The kinds of those since the fault."""
        return [event.kind for event in self._all_events() if event.number > self._events]

    def told(self, kind: str) -> list[str]:
        """What the events of this kind say since the fault."""
        events = self._all_events()
        return [each.message for each in events if each.number > self._events and each.kind == kind]

    def _all_events(self) -> Sequence[Event]:
        return self.cluster.hosts.look(views.EventList, "ListEvents").events

    def _not_in_status(self, patterns: Sequence[str]) -> list[str]:
        said = self.problems() if patterns else ()
        return [each for each in patterns if not any(re.search(each, line) for line in said)]

    def _not_in_events(self, kinds: Sequence[str]) -> list[str]:
        seen = self.events() if kinds else []
        return [kind for kind in kinds if kind not in seen]

    # --- the repair

    def goes_on(self, blocks: int = 5, limit_s: float = MENDED_LIMIT_S) -> None:
        wanted = {writer: writer.count() + blocks for writer in self.writers.values()}

        def enough() -> bool:
            for writer in [each for each, count in wanted.items() if each.count() >= count]:
                del wanted[writer]
            for writer in wanted:
                writer.check()
            return not wanted

        eventually(f"{blocks} more blocks of each are acknowledged", enough, limit_s)

    def mended(self, limit_s: float = MENDED_LIMIT_S) -> None:
        """All volumes have all their copies again, and status has nothing to say of them."""
        begun_s = time.monotonic()
        for name in VOLUMES:
            self.cluster.healthy(name, limit_s=limit_s)
        self.measured["redundant_after_s"] = round(time.monotonic() - begun_s, 1)
        # This includes the warning about a leg that has dropped out in five rows.
        try:
            eventually("status is content", lambda: not self.problems(), limit_s)
        except CheckError as error:
            error.add_note("\n".join(self.problems()))
            raise
        self.measured["mended_after_s"] = round(time.monotonic() - begun_s, 1)

    def refilled_bytes(self, volume: str) -> int:
        """What the last rebuild since the fault says was written to the leg that came back."""
        wanted = self.cluster.volume(volume).id

        def said() -> list[tuple[float, str]]:
            jobs = self.cluster.hosts.look(views.JobList, "ListJobs").jobs
            return [
                (job.started_s, found[1] + found[2].removesuffix("iB").removesuffix("B"))
                for job in jobs
                if job.subject == wanted
                and job.started_s >= self._clock_s
                and (found := re.search(r"([0-9.]+) (\w+) were written to it", job.message))
            ]

        rebuilds = within(f"a rebuild of {volume} says what was written", said, SLACK * SAY_S)
        return parse_size(max(rebuilds)[1])


def ensure_volumes(cluster: Cluster) -> None:
    """Those of `VOLUMES`, attached."""
    there = {view.name for view in cluster.hosts.look(views.VolumeList, "ListVolumes").volumes}
    for name, (mib, copies) in VOLUMES.items():
        if name not in there:
            cluster.ctl(f"volume create {name} {mib}M --copies {copies} --layout {LAYOUT}", 90)
        if cluster.volume(name).attachment is None:
            cluster.ctl(f"volume attach {name} {HEAD}", 90)


@contextmanager
def row(
    cluster: Cluster, name: str, *volumes: str, slots: int = 256, pause_s: float = PAUSE_S
) -> Iterator[Row]:
    """Writers on these volumes from before the fault until all is well again; then every
    acknowledged block must be there, on every copy."""
    head = cluster[HEAD]
    if slots == FEW_SLOTS:
        forget_recent_writes(head)
    made = Row(
        cluster,
        name,
        {
            volume: Writer(
                head, f"/dev/vastsky/{volume}", f"{name}-{volume}", slots=slots, pause_s=pause_s
            ).begin()
            for volume in volumes
        },
    )
    made.goes_on()
    yield made
    made.goes_on()
    made.mended()
    for volume, writer in made.writers.items():
        made.stop(volume)
        writer.verify()
    compare_all_copies(cluster.hosts, HEAD, cluster.hosts.stores)
    record(name, made.measured)
    made.check_pauses()


def record(name: str, measured: Mapping[str, float]) -> None:
    MEASURED.parent.mkdir(exist_ok=True)
    with MEASURED.open("a") as out:
        out.write(json.dumps({"row": name, **measured}) + "\n")
    print(name, measured)
