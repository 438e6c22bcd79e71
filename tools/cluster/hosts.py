"""Runs vastskyctl, busctl and the verification programs on the hosts of a lab."""

import copy
import json
import shlex
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Self

import msgspec

from tools.cluster.deviations import DEFAULTS, Deviations
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab
from tools.releases.history import RELEASES
from vastskyd.dbus.interfaces import MANAGER as MANAGER_INTERFACE
from vastskyd.dbus.object_paths import BUS_NAME, ROOT
from vastskyd.model.api import requests, views
from vastskyd.model.api.paging import joined
from vastskyd.model.record import Record

MIB = 1 << 20
HERE = Path(__file__).parent
STORES = ("store1", "store2", "store3")
HEADS = ("head1", "head2")
MANAGER = "head1"
DEFAULT_MANAGERS = 3
DISKS = ("nvme0", "nvme1")

PROGRAMS = "/run/vastsky-lab"
SETTINGS_FILE = "/etc/vastsky/vastskyd.toml.d/lab.toml"
TIMEOUTS_FILE = "/etc/vastsky/vastskyd.toml.d/lab-timeouts.toml"
GENEROUS_TIMEOUTS = b"""\
[timeouts]
dead_after_s = 30
leg_timeout_s = 30
"""
"""For tests that are not about timing: a guest that is short of CPU must not count as dead."""

# A shell script, because it is polled, and Python takes a second to start in an emulated guest.
LEFTOVERS = """\
cat /sys/block/*/dm/uuid 2>/dev/null | grep ^VASTSKY-
grep -lv '^clear$' /sys/block/md*/md/array_state 2>/dev/null
cat /sys/block/nbd*/backend 2>/dev/null | sort
ls -d /dev/vastsky/* 2>/dev/null
systemctl list-units --all --plain --no-legend 'vastsky-export@*'
"""

# Servers have tracefs, but the image masks its unit, and User Mode Linux may lack it.
_MOUNT_TRACEFS = (
    "rm -f /etc/systemd/system/sys-kernel-tracing.mount;"
    " mountpoint -q /sys/kernel/tracing || mount -t tracefs tracefs /sys/kernel/tracing"
)


class Hosts:
    """A lab's hosts: heads, of which the first creates the cluster, and storage servers."""

    def __init__(
        self,
        lab: Lab,
        heads: tuple[str, ...] = HEADS,
        stores: tuple[str, ...] = STORES,
    ) -> None:
        self.lab = lab
        self.heads = heads
        self.stores = stores
        self.manager = heads[0]
        """The host that runs commands and queries."""
        self._has_auto_managers = True

    @property
    def managers(self) -> tuple[str, ...]:
        """The hosts that a new cluster is expected to choose."""
        names = (*self.heads, *reversed(self.stores))
        has_several = self._has_auto_managers and len(names) >= DEFAULT_MANAGERS
        return names[: DEFAULT_MANAGERS if has_several else 1]

    def on(self, name: str) -> Self:
        """Returns these hosts with another one for commands and queries."""
        other = copy.copy(self)
        other.manager = name
        return other

    def up(
        self, disks: Sequence[Disk], debs: Sequence[Path], settings: str, generous: bool
    ) -> None:
        """Starts all hosts, with the packages installed and vastskyd running. Each storage server
        gets these disks."""
        plan: dict[str, list[Disk]] = {name: [] for name in self.heads}
        plan |= {name: list(disks) for name in self.stores}
        self.lab.up(plan, debs, lambda guest: self.prepare(guest, settings, generous))

    def prepare(self, guest: Guest, settings: str = "", generous: bool = True) -> None:
        """Configures a host before vastskyd starts."""
        self.put_programs(guest)
        guest.put(TIMEOUTS_FILE, GENEROUS_TIMEOUTS if generous else b"")
        guest.put(SETTINGS_FILE, settings.encode())
        guest.run(_MOUNT_TRACEFS, 60, check=False)

    def prepare_with_defaults(self, guest: Guest) -> None:
        """Prepares a host that keeps the product's timeouts."""
        self.prepare(guest, generous=False)

    def put_programs(self, guest: Guest) -> None:
        """Copies the test programs to the guest. They are on a tmpfs, so a reboot removes them."""
        for name in ("writer.py", "evidence.py"):
            guest.put(f"{PROGRAMS}/{name}", (HERE / name).read_bytes())

    def each(self, work: Any, names: Iterable[str] = ()) -> dict[str, Any]:
        return self.lab.each(work, names)

    def addresses(self, name: str) -> str:
        guest = self.lab[name]
        return " ".join(f"--address {guest.address(network)}" for network in ("A", "B"))

    # --- vastskyctl

    def ask[A: Record](
        self, answer: type[A], words: str, host: str = "", timeout_s: float = 60
    ) -> A:
        """Runs vastskyctl with --json, and decodes its output."""
        said = self.lab[host or self.manager].run(f"vastskyctl {words} --json", timeout_s).stdout
        return msgspec.json.decode(said, type=answer)

    def look[A: Record](self, answer: type[A], method: str, **options: str) -> A:
        """Queries through busctl, which starts ten times as fast and so suits polling. Returns all
        pages of a list."""
        found = self._call(answer, method, options)
        while more := getattr(found, "next", ""):
            found = joined(found, self._call(answer, method, options | {"after": more}))
        return found

    def _call[A: Record](self, answer: type[A], method: str, options: Mapping[str, str]) -> A:
        command = busctl_call(method, options)
        found = busctl_answer(method, self.lab[self.manager].run(command, 70).stdout)
        if not isinstance(found, answer):
            raise TypeError(f"{method} gives {type(found).__name__}")
        return found

    # --- the cluster

    def init(self, options: str = "", deviations: Deviations = DEFAULTS) -> None:
        """Creates the cluster. Its default is two replicas, so that tests have a host for rebuilds,
        and benchmarks the replicas of the other systems. The README's tests and the demo do not use
        this, and have the product's default."""
        guest = self.lab[self.manager]
        version = guest.run("dpkg-query -W -f '${Version}' vastskyd").stdout
        is_old = version in RELEASES and RELEASES[version].level < RELEASES["0.6.0"].level
        self._has_auto_managers = not (is_old or deviations.one_manager)
        words = (options, *deviations.options(), self.addresses(self.manager))
        guest.run(f"vastskyctl cluster init {' '.join(words)}", 120)
        if not is_old:
            guest.run("vastskyctl cluster set --default-copies 2", 120)

    def join_all(self, racks: Mapping[str, str] | None = None) -> None:
        """Joins all hosts but the first. Only heads become managers, so the last storage servers
        are also heads if there would be too few."""
        labels = {name: f" --rack {rack}" for name, rack in (racks or {}).items()}
        roles = dict.fromkeys(self.heads[1:], "--role head")
        for name in self.stores:
            roles[name] = "--role storage" + " --role head" * (name in self.managers)
        tokens = {
            each: self.ask(requests.Token, f"cluster token {each}").token
            for each in set(roles.values())
        }

        def join(guest: Guest) -> None:
            token, label = tokens[roles[guest.name]], labels.get(guest.name, "")
            guest.run(f"vastskyctl join {token} {self.addresses(guest.name)}{label}", 60)

        self.each(join, roles)

    def status(self) -> views.ClusterStatus:
        return self.look(views.ClusterStatus, "Status")

    def online(self) -> int:
        return self.status().nodes_online

    def disks(self) -> list[views.DiskView]:
        """Returns the enrolled disks."""
        return [disk for disk in self.look(views.DiskList, "ListDisks").disks if disk.id]

    def offered(self) -> list[views.DiskView]:
        return [
            disk
            for disk in self.look(views.DiskList, "ListDisks").disks
            if not disk.id
            and disk.node in self.stores
            and ("nvme" in disk.path or disk.serial.endswith(DISKS))
        ]

    def enrol(self, offered: list[views.DiskView]) -> None:
        """Starts the enrolment on each disk's own host, in parallel, without waiting for it."""

        def enrol_on(guest: Guest) -> None:
            for disk in offered:
                if disk.node == guest.name:
                    guest.run(f"vastskyctl disk enrol {disk.path} --no-wait", 60)

        self.each(enrol_on, self.stores)

    def free(self) -> dict[str, int]:
        return {disk.id: disk.free_bytes for disk in self.disks()}

    def volume(self, name: str) -> views.VolumeView:
        return self.look(views.VolumeList, "ListVolumes", volume=name).volumes[0]

    # --- the evidence

    def leftovers(self, host: str) -> list[str]:
        """Lists the host's resources that belong to current or former volumes."""
        return self.lab[host].run(LEFTOVERS).stdout.splitlines()

    def evidence(self, host: str, *words: str, timeout_s: float = 180) -> Any:
        command = f"python3 {PROGRAMS}/evidence.py {shlex.join(words)}"
        return json.loads(self.lab[host].run(command, timeout_s).stdout)


def busctl_call(method: str, options: Mapping[str, str]) -> str:
    """Returns the busctl command for a Manager method that takes only string options."""
    words = [str(len(options))]
    for name, value in options.items():
        words += [name, "s", value]
    where = f"{BUS_NAME} {ROOT} {MANAGER_INTERFACE.name}"
    return f"busctl --json=short --timeout=60 call {where} {method} 'a{{sv}}' {shlex.join(words)}"


def busctl_answer(method: str, said: str) -> Record:
    """Decodes busctl's output for a Manager method."""
    known = MANAGER_INTERFACE.method(method)
    if known is None:
        raise TypeError(f"the Manager has no method {method}")
    return known.read_answer(_bare(json.loads(said)["data"]))


def _bare(value: Any) -> Any:
    """Removes the type signatures from busctl's JSON."""
    if isinstance(value, dict):
        if value.keys() == {"type", "data"}:
            return _bare(value["data"])
        return {key: _bare(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_bare(item) for item in value]
    return value
