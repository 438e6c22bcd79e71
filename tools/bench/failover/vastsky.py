"""Serves the file systems with Vastsky's defaults, as the guide to services does."""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from tools.bench.failover.layouts import DISK, MEMORY_MIB, SIZE_MIB, Candidate, FileSystem, Layout
from tools.cluster.cluster import Cluster, clock_offset_s, eventually, unite
from tools.cluster.hosts import Hosts
from tools.lab.guest import Guest
from tools.lab.lab import Lab
from tools.lab.power import AGENT, AGENT_PACKAGE, PowerOn, PowerSwitch, power_switch
from vastskyd.model.api import views
from vastskyd.model.cluster.serving import ServiceState
from vastskyd.model.state.pair_report import CopyCondition

_LIMIT_S = 600


class Vastsky:
    daemons = "vastsky"

    def __init__(self, lab: Lab, layout: Layout) -> None:
        self._layout = layout
        # The test of its fence device moves a pair's manager from the founder to the other host.
        heads = layout.hosts[::-1] if layout.is_pair else layout.hosts
        self._cluster = Cluster(lab, Hosts(lab, heads=heads, stores=()))

    def create_cluster(self) -> None:
        unite(self._cluster.hosts, DISK)

    def set_up_fencing(self, switch: PowerSwitch) -> None:
        cluster, (manager, standby) = self._cluster, self._cluster.hosts.heads
        cluster.ctl(f"cluster set --standby-manager {standby}", _LIMIT_S)
        for host, other in ((standby, manager), (manager, standby)):
            lines = (f"{name}={value}\n" for name, value in switch.agent_options(host).items())
            command = f"vastskyctl node set {host} --fence {AGENT} --fence-options-file -"
            cluster[other].run(command, _LIMIT_S, stdin="".join(lines).encode())
            cluster[host].run("sync", _LIMIT_S)
            cluster[other].run(f"vastskyctl node fence {host} --yes", _LIMIT_S)
            eventually(f"{host} is switched on", partial(switch.is_switched_on, host), _LIMIT_S)
            switch.boot(host)
            _load_aes_driver(cluster[host])
            eventually("the standby has a copy", self._is_synchronized, _LIMIT_S)

    def _is_synchronized(self) -> bool:
        status = self._cluster.hosts.status()
        are_online = status.nodes_online == len(self._layout.hosts)
        return are_online and status.standby_copy == CopyCondition.SYNCHRONIZED

    def serve(self, file_systems: Sequence[FileSystem]) -> None:
        hosts = self._layout.hosts

        def serve_part(guest: Guest) -> None:
            for each in file_systems[hosts.index(guest.name) :: len(hosts)]:
                self._serve(guest, each)

        self._cluster.lab.each(serve_part)

    def _serve(self, guest: Guest, file_system: FileSystem) -> None:
        heads = " ".join(f"--standby {host}" for host in self._layout.heads)
        create = f"vastskyctl volume create {file_system.name} {SIZE_MIB}M {heads}"
        guest.run(f"{create} --attach {self._layout.survivor}", _LIMIT_S)
        serve = f"vastskyctl volume serve {file_system.name} --mount --mkfs"
        guest.run(f"{serve} --address {file_system.address}/24 --host-network", _LIMIT_S)

    def directory(self, file_system: FileSystem) -> str:
        return f"/srv/vastsky/{file_system.name}"

    def coordinator(self) -> str:
        return self._cluster.hosts.status().manager

    def await_health(self, host: str) -> None:
        def are_served() -> bool:
            volumes = self._cluster.hosts.look(views.VolumeList, "ListVolumes").volumes
            states = {each.service and each.service.state for each in volumes}
            places = {(each.head, each.health) for each in volumes}
            return states == {ServiceState.SERVING} and places == {(host, "redundant")}

        eventually(f"{host} serves all volumes, which are redundant", are_served, _LIMIT_S)
        self._cluster.await_no_problems()

    def evacuate(self, host: str) -> None:
        self._cluster[host].run(f"vastskyctl node maintain {host}", _LIMIT_S)

    def resume(self, host: str) -> None:
        self._cluster[host].run(f"vastskyctl node resume {host}", _LIMIT_S)

    def remarks(self, cut_s: float) -> list[str]:
        hosts = self._cluster.hosts.on(self._layout.survivor)
        events = hosts.look(views.EventList, "ListEvents").events
        cut_s -= clock_offset_s(self._cluster[hosts.manager], "echo $EPOCHREALTIME")
        first_s: dict[str, float] = {}
        for event in sorted(events, key=lambda each: each.time_s):
            if event.time_s > cut_s:
                first_s.setdefault(event.kind, event.time_s - cut_s)
        times = ", ".join(f"{kind} {seconds:.1f} s" for kind, seconds in first_s.items())
        return [f"first events after the power cut: {times}"]


def _load_aes_driver(guest: Guest) -> None:
    """udev does that on real hosts. User Mode Linux has no such driver."""
    guest.run("modprobe aesni-intel", 60, check=False)


@contextmanager
def start(
    debs: Sequence[Path], layout: Layout, file_systems: Sequence[FileSystem]
) -> Iterator[tuple[Lab, Candidate]]:
    packages = (AGENT_PACKAGE,) if layout.is_pair else ()
    with Lab(memory_mib=MEMORY_MIB, packages=packages) as lab, ExitStack() as stack:
        lab.up(layout.disks(len(file_systems)), debs, _load_aes_driver)
        candidate = Vastsky(lab, layout)
        candidate.create_cluster()
        if layout.is_pair:  # a booting guest would compete with the recovery for the CPUs
            switch = stack.enter_context(power_switch(lab, power_on=PowerOn.RECORD))
            candidate.set_up_fencing(switch)
        candidate.serve(file_systems)
        yield lab, candidate
