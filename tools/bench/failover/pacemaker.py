"""Serves the file systems with Debian's DRBD, Corosync and Pacemaker."""

import secrets
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple
from xml.etree import ElementTree

from tools.bench.failover import pacemaker_config
from tools.bench.failover.layouts import DISK, MEMORY_MIB, SIZE_MIB, Candidate, FileSystem, Layout
from tools.cluster.checks import require
from tools.cluster.cluster import eventually
from tools.lab.guest import Guest
from tools.lab.lab import Lab
from tools.lab.power import AGENT_PACKAGE, PowerSwitch, power_switch

PACKAGES = ("drbd-utils", "pacemaker", "pacemaker-cli-utils", "resource-agents", AGENT_PACKAGE)
_LIMIT_S = 600
# The packages start a cluster of one host, whose orderly stop would wait for its first election.
_REMOVE_CLUSTER = """\
systemctl stop --no-block pacemaker corosync
systemctl kill --signal=KILL pacemaker corosync
set -e
systemctl stop pacemaker corosync
rm -rf /var/lib/pacemaker/cib/* /var/lib/corosync/* /dev/shm/qb-*
"""
_CREATE_REPLICAS = """\
set -e
sfdisk --quiet --label gpt {disk}
udevadm settle
modprobe drbd
drbdadm create-md --force all
drbdadm up all
"""
# The disks are blank, so that the replicas need no first copy.
_FORMAT = """\
set -e
drbdadm new-current-uuid --clear-bitmap all
drbdadm primary all
for device in $(drbdadm sh-dev all); do mkfs.ext4 -q $device; done
udevadm settle
drbdadm secondary all
"""


class Status(NamedTuple):
    coordinator: str
    online: set[str]
    serving: set[str]
    """The hosts of the primaries, mounts and addresses; an empty name if any is stopped."""
    failures: list[str]
    fenced: set[str]


def parse_status(text: str) -> Status:
    """Parses the XML of `crm_mon`."""
    root = ElementTree.fromstring(text)
    active = root.findall("resources/group/resource")
    active += root.findall("resources/clone/resource[@role='Promoted']")
    joined = root.iterfind("nodes/node[@online='true'][@pending='false']")
    return Status(
        coordinator="".join(each.get("name", "") for each in root.iterfind("summary/current_dc")),
        online={each.attrib["name"] for each in joined},
        serving={"".join(node.attrib["name"] for node in each.iter("node")) for each in active},
        failures=[
            "{op_key} on {node}: {exitstatus}, {status}".format_map(each.attrib)
            for each in root.iterfind("failures/failure")
        ],
        fenced={
            each.attrib["target"]
            for each in root.iterfind("fence_history/fence_event[@status='success']")
        },
    )


class Pacemaker:
    daemons = "(pacemaker|corosync)"

    def __init__(
        self, lab: Lab, layout: Layout, file_systems: Sequence[FileSystem], switch: PowerSwitch
    ) -> None:
        self._lab, self._layout, self._file_systems = lab, layout, file_systems
        self._switch = switch
        self._survivor = lab[layout.survivor]

    def set_up(self) -> None:
        self._lab.run(_REMOVE_CLUSTER, 120)
        self._create_replicas()
        self._start_cluster()
        fences = {host: self._switch.agent_options(host) for host in self._layout.hosts}
        cib = pacemaker_config.cib(self._layout, self._file_systems, fences)
        self._survivor.run("cibadmin --replace --scope configuration -p", 120, stdin=cib.encode())
        self.await_health(self._layout.survivor)
        ban = f"//rsc_location[@id='{pacemaker_config.INITIAL_BAN}']"
        self._survivor.run(["cibadmin", "--delete", "--xpath", ban], 120)

    def _create_replicas(self) -> None:
        partitions = f"size={SIZE_MIB}MiB\n" * len(self._file_systems)
        disks = {host: self._lab[host].disk_link(DISK) for host in self._layout.heads}

        def create(head: Guest) -> None:
            for each in self._file_systems:
                text = pacemaker_config.drbd(self._layout, each, disks)
                head.put(f"/etc/drbd.d/{each.name}.res", text.encode())
            script = _CREATE_REPLICAS.format(disk=disks[head.name])
            head.run(script, _LIMIT_S, stdin=partitions.encode())

        self._lab.each(create, self._layout.heads)
        self._await_replicas("Inconsistent")
        self._survivor.run(_FORMAT, _LIMIT_S)
        self._lab.each(lambda head: head.run("drbdadm down all", _LIMIT_S), self._layout.heads)

    def _await_replicas(self, state: str) -> None:
        count = f"grep -c 'cs:Connected .* ds:{state}/{state} ' /proc/drbd"
        eventually(
            f"all replicas are connected and {state}",
            lambda: int(self._survivor.run(count).stdout) == len(self._file_systems),
            _LIMIT_S,
        )

    def _start_cluster(self) -> None:
        key = secrets.token_bytes(256)
        for guest in self._lab.guests.values():
            guest.put("/etc/corosync/authkey", key, mode=0o400)
            configuration = pacemaker_config.corosync(self._layout)
            guest.put("/etc/corosync/corosync.conf", configuration.encode())
        self._lab.run("systemctl start corosync", 120)
        first = self._lab[self._layout.hosts[0]]
        first.run("systemctl start pacemaker", 120)
        eventually("the first host is the coordinator", lambda: _status(first).coordinator, 120)
        self._lab.run("systemctl start pacemaker", 120)
        hosts = set(self._layout.hosts)
        eventually("all hosts are online", lambda: _status(self._survivor).online == hosts, 120)

    def directory(self, file_system: FileSystem) -> str:
        return pacemaker_config.directory(file_system)

    def coordinator(self) -> str:
        return _status(self._survivor).coordinator

    def await_health(self, host: str) -> None:
        def are_served() -> bool:
            # The cluster is also idle before DRBD's agent has allowed a promotion.
            self._survivor.run(f"crm_resource --wait --timeout={_LIMIT_S}s", _LIMIT_S)
            status = _status(self._survivor)
            return status.serving == {host} and status.online == set(self._layout.hosts)

        self._await_replicas("UpToDate")
        eventually(f"{host} serves all file systems, and all are online", are_served, _LIMIT_S)

    def evacuate(self, host: str) -> None:
        self._lab[host].run(f"crm_attribute --node {host} --name standby --update on", 120)

    def resume(self, host: str) -> None:
        self._lab[host].run(f"crm_attribute --node {host} --name standby --delete", 120)

    def remarks(self, cut_s: float) -> list[str]:
        status, failing = _status(self._survivor), self._layout.failing
        require(status.fenced == {failing}, f"{failing} alone should have been fenced: {status}")
        return [f"warning: failed action {each}" for each in status.failures]


def _status(guest: Guest) -> Status:
    command = "crm_mon --output-as=xml --inactive --fence-history=3"
    return parse_status(guest.run(command, 120).stdout)


@contextmanager
def start(layout: Layout, file_systems: Sequence[FileSystem]) -> Iterator[tuple[Lab, Candidate]]:
    with Lab(memory_mib=MEMORY_MIB, packages=PACKAGES) as lab:
        lab.up(layout.disks(len(file_systems)))
        with power_switch(lab) as switch:
            candidate = Pacemaker(lab, layout, file_systems, switch)
            candidate.set_up()
            yield lab, candidate
