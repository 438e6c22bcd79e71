"""Injects seeded random faults into five hosts with real kernels, while replicated, thin, parity,
encrypted, write-back and shared volumes are written. Some have the default of three replicas, and
some have two.

The cluster recovers, and the data is verified, after every one or two faults; with --rude, after
three minutes of overlapping faults. At the end, every leg must hold all acknowledged writes, and
deleting the volumes must leave nothing behind. No write may take more than 30 s, not counting the
time without a head, a quorum or a needed majority of the managers. Elections do count.
"""

import argparse
import contextlib
import itertools
import random
import shutil
import signal
import sys
import threading
import time
import traceback
from collections import Counter
from pathlib import Path

from tools.cluster.checks import CheckError, require
from tools.cluster.cluster import Cluster, eventually, make_cluster
from tools.cluster.deviations import for_option
from tools.cluster.hosts import MANAGER
from tools.cluster.pauses import LIMIT_S as WRITE_LIMIT_S
from tools.cluster.pauses import divide
from tools.lab.host import LabError
from tools.lab.lab import Lab
from tools.soak.faults import Fault, Faults
from tools.soak.outages import Period, Timeline
from tools.soak.volumes import KINDS, LIMIT_S, Volumes
from vastskyd.model.api import views

LOGS = Path("build/chaos")
DISK_MIB = 384
COMMAND_LIMIT_S = 120
# Each command takes 3 s of the emulated CPU that the manager and three volumes depend on.
WATCH_PAUSE_S = 20.0
WATCHED = ("status", "volume list --json", "disk list")
VIEW_PAUSE_S = 3.0
DIAGNOSTICS = (
    "systemctl status --no-pager vastskyd dbus; journalctl -q --no-pager -u vastskyd -n 60;"
    " ps -eLo pid,lwp,ppid,stat,wchan:30,etime,args; uptime;"
    " ps -eLo lwp=,stat= | awk '$2 ~ /^D/ { print $1 }' | while read t;"
    ' do echo "== $t"; cat /proc/$t/comm /proc/$t/stack; done'
)
JOURNAL = "journalctl -q --no-pager -o short-monotonic -u vastskyd; cat /proc/uptime"
FAULT_S = (2.0, 20.0)
CALM_S = (0.5, 8.0)
OVERLAP_MAX = 3
# Shorter than the time after which a writer overwrites a block, which would hide its loss.
STORM_S = 180


class Soak:
    def __init__(self, cluster: Cluster, seed: int) -> None:
        self._cluster = cluster
        self._rng = random.Random(seed)
        self._volumes = Volumes(cluster)
        self._faults = Faults(cluster, self._rng, self._volumes.cut_power)
        self._started_s = time.monotonic()
        self._stop_watching = threading.Event()
        self._unanswered: list[str] = []
        self._timeline = Timeline(cluster.hosts.managers)
        self._periods: dict[str, Period] = {}
        self.counts: Counter[str] = Counter()

    def _log(self, text: str) -> None:
        print(f"[{time.monotonic() - self._started_s:6.1f} s] {text}", flush=True)

    def run(self, seconds: float, *, rude: bool) -> None:
        free = self._cluster.hosts.free()
        self._volumes.create()
        watchers = [threading.Thread(target=f, daemon=True) for f in (self._watch, self._view)]
        for watcher in watchers:
            watcher.start()
        end_s = time.monotonic() + seconds
        while time.monotonic() < end_s:
            if rude:
                self._storm(min(end_s, time.monotonic() + STORM_S))
            else:
                self._round()
            self._recover()
        self._stop_watching.set()
        for watcher in watchers:
            watcher.join(COMMAND_LIMIT_S)
        for host in self._cluster.all:
            self._save_journal(host)
        self._finish(free)
        require(not self._unanswered, f"commands timed out: {self._unanswered}")
        self._check_long_writes()

    def _check_long_writes(self) -> None:
        own_s = [0.0]
        for name, began_s, ended_s in self._volumes.long_writes:
            parts = divide(began_s, ended_s, self._timeline.outages(name, began_s, ended_s))
            self._log(f"{name}: the write at {began_s - self._started_s:.1f} s took {parts}")
            own_s.append(parts.own_s)
        require(max(own_s) <= WRITE_LIMIT_S, f"a write spent {max(own_s):.1f} s in vastskyd")

    def _view(self) -> None:
        """Records the in-sync sets, and when hosts serve again."""
        heads = itertools.cycle(self._cluster.hosts.heads)
        while not self._stop_watching.wait(VIEW_PAUSE_S):
            asked_s, hosts = time.monotonic(), self._cluster.hosts.on(next(heads))
            with contextlib.suppress(LabError):  # it is down, or reaches no leader
                volumes = hosts.look(views.VolumeList, "ListVolumes").volumes
                self._timeline.add_views(asked_s, time.monotonic(), volumes)

    def _watch(self) -> None:
        """Checks that commands end within a limit, whatever has failed."""
        guest = self._cluster[MANAGER]
        commands = itertools.cycle(WATCHED)
        while not self._stop_watching.wait(WATCH_PAUSE_S):
            words = next(commands)
            with contextlib.suppress(LabError):  # the host has no power
                if guest.run(f"vastskyctl {words}", COMMAND_LIMIT_S, check=False).timed_out:
                    self._unanswered.append(words)
                    state = guest.run(DIAGNOSTICS, 60, check=False).stdout
                    self._log(f"'vastskyctl {words}' timed out:\n{state}")

    def _round(self) -> None:
        """Injects and heals one or two faults, of which at most one takes legs away."""
        faults = [self._faults.losing_a_leg()]
        if self._rng.random() < 0.4:
            second = self._faults.keeping_all_legs()
            if second.host != faults[0].host:
                faults.append(second)
        if self._rng.random() < 0.3:
            faults = faults[1:] or [self._faults.keeping_all_legs()]
        for fault in faults:
            self._begin(fault)
            time.sleep(self._rng.uniform(*CALM_S))
        time.sleep(self._rng.uniform(*FAULT_S))
        for fault in reversed(faults):
            self._heal(fault)

    def _storm(self, end_s: float) -> None:
        """Injects overlapping faults, at most one per host."""
        active: dict[str, tuple[float, Fault]] = {}
        while time.monotonic() < end_s:
            for until_s, fault in list(active.values()):
                if until_s <= time.monotonic():
                    del active[fault.host]
                    self._heal(fault)
            self._volumes.resume()
            fault = self._rng.choice([self._faults.losing_a_leg, self._faults.keeping_all_legs])()
            if len(active) < OVERLAP_MAX and fault.host not in active:
                self._begin(fault)
                active[fault.host] = (time.monotonic() + self._rng.uniform(*FAULT_S), fault)
            time.sleep(self._rng.uniform(*CALM_S))
        for _, fault in active.values():
            self._heal(fault)

    def _save_journal(self, host: str) -> None:
        """Appends to the host's file, because its journal does not survive a boot."""
        text = self._cluster[host].run(JOURNAL, 60).stdout
        with (LOGS / f"{host}.log").open("a") as file:
            file.write(f"{text}== saved at {time.monotonic() - self._started_s:.1f} s\n")

    def _begin(self, fault: Fault) -> None:
        if fault.reboots:
            self._save_journal(fault.host)
        self._log(str(fault))
        self.counts[fault.kind] += 1
        period = Period(fault.host, fault.is_one_network, time.monotonic(), reboots=fault.reboots)
        self._periods[fault.host] = period
        self._timeline.periods.append(period)
        fault.begin()

    def _heal(self, fault: Fault) -> None:
        self._log(f"  healed {fault}")
        fault.heal()
        self._periods.pop(fault.host).healed_s = time.monotonic()

    def _recover(self) -> None:
        def disks_are_online() -> bool:
            return {disk.state for disk in self._cluster.hosts.disks()} == {"online"}

        self._cluster.await_managers(LIMIT_S)
        eventually("all disks are online", disks_are_online, LIMIT_S)
        self._volumes.verify()
        self._log("  recovered and verified")

    def _finish(self, free: dict[str, int]) -> None:
        hosts = self._cluster.hosts
        for name, summary in self._volumes.stop().items():
            count, stall_s = summary["acknowledged"], summary["longest_stall_s"]
            self._log(f"{name}: {count:.0f} writes, the longest {stall_s:.1f} s")
        for name in KINDS:
            self._volumes.compare_and_delete(name, LOGS)
            self._log(f"{name}: all legs agree")
        self._cluster.clean(LIMIT_S)
        eventually("all space is free", lambda: hosts.free() == free, LIMIT_S)
        status = hosts.ask(views.ClusterStatus, "status")
        require(status.health == "ok", f"at the end: {status.problems}")


def terminate(*_: object) -> None:
    raise CheckError("terminated")


def main() -> int:
    parser = argparse.ArgumentParser(prog="./run soak", description=__doc__)
    parser.add_argument("--seconds", type=float, default=600)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30))
    parser.add_argument("--rude", action="store_true", help="let faults overlap")
    parser.add_argument("--deb", type=Path, nargs="+", required=True)
    parser.add_argument("--encryption", choices=["tls", "none"], default="tls")
    options = parser.parse_args()
    print(f"seed {options.seed}", flush=True)
    signal.signal(signal.SIGTERM, terminate)
    shutil.rmtree(LOGS, ignore_errors=True)
    LOGS.mkdir(parents=True)
    with Lab(f"chaos-{options.seed}") as lab:
        try:
            deviations = for_option(options.encryption)
            cluster = make_cluster(lab, options.deb, deviations=deviations, disk_mib=DISK_MIB)
            cluster.cache_on_fast_disks()
            soak = Soak(cluster, options.seed)
            soak.run(options.seconds, rude=options.rude)
        except Exception:  # noqa: BLE001 - any failure needs the journals
            traceback.print_exc()
            print(f"FAILED with seed {options.seed}; the journals are in {LOGS}", flush=True)
            return 1
        finally:
            lab.collect(LOGS)
    print(f"passed with seed {options.seed}; faults: {dict(soak.counts)}", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
