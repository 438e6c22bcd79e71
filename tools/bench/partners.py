"""The data path beside others on the same hosts, in turn: DRBD (protocol C), and a disk that the
kernel itself serves by NVMe over TCP. `./run bench --partners` runs it.

Volumes of two copies have one on their head and one on the other host, as DRBD has: by NBD, by
NVMe, and by NVMe with device-mapper's mirror target in place of md. Volumes of a single copy, one
for each transport, are on the other host, as the disk that is served to the head.

On fast disks the emulated CPUs are the bottleneck. Throttled disks take that role, as on servers.
Disks with slow flushes show what durability costs.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import product
from pathlib import Path

from tools.bench.comparison import (
    DISK_BYTES_S,
    DISK_REQUESTS_S,
    FLUSH_MS,
    WRITE_JOBS,
    Disks,
    compare,
)
from tools.bench.jobs import JOBS, SMALL_FILES, stop_daemons
from tools.cluster.cluster import enrol, eventually, unite
from tools.cluster.hosts import Hosts
from tools.lab.download import download
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab
from vastskyd.model.cluster.records import Transport
from vastskyd.model.units import GIB, MIB

HEAD, STORE = "head1", "store1"
SIZE_MIB = 256
OWN_DISK_MIB = SIZE_MIB + 64
OURS, SPARE, SERVED = "nvme0", "nvme1", "nvme2"
SHORT_JOBS = {what: job for what, job in JOBS.items() if what != SMALL_FILES}
"""Those that end soon on slow disks."""
TWICE = {
    "two-nbd": "--transport nbd",
    "two-nvme": "--transport nvme",
    "two-mirror": "--transport nvme --layout mirror",
}
"""The options of the volumes with two copies, by name."""

_RESOURCE_FILE = "/run/bench.res"
_DRBDADM = f"drbdadm -c {_RESOURCE_FILE}"
DRBD_RESOURCE = """\
resource bench {{
  net {{ protocol C; }}
  device /dev/drbd0;
  meta-disk internal;
  on {head} {{ disk {head_disk}; address {head_address}:7789; }}
  on {store} {{ disk {store_disk}; address {store_address}:7789; }}
}}
"""

NVMET = """\
set -e
modprobe nvmet-tcp
cd /sys/kernel/config/nvmet
mkdir -p subsystems/bench/namespaces/1 ports/1
echo 1 > subsystems/bench/attr_allow_any_host
echo -n {disk} > subsystems/bench/namespaces/1/device_path
echo 1 > subsystems/bench/namespaces/1/enable
echo tcp > ports/1/addr_trtype; echo ipv4 > ports/1/addr_adrfam
echo {address} > ports/1/addr_traddr; echo 4420 > ports/1/addr_trsvcid
ln -s $PWD/subsystems/bench ports/1/subsystems/bench
"""


def _real(guest: Guest, disk: str) -> str:
    return guest.run(f"readlink -f {guest.disk_link(disk)}").stdout.strip()


def create(head: Guest, name: str, options: str) -> None:
    head.run(f"vastskyctl volume create {name} {SIZE_MIB}M {options}", 120)


def attach(head: Guest, name: str) -> str:
    head.run(f"vastskyctl volume attach {name} {HEAD}", 120)
    return f"/dev/vastsky/{name}"


def drbd(lab: Lab, deb: Path) -> str:
    """Starts a replicated device without a first copy of everything."""
    head, store = lab[HEAD], lab[STORE]
    resource = DRBD_RESOURCE.format(
        head=HEAD, head_disk=_real(head, SPARE), head_address=head.address("A"),
        store=STORE, store_disk=_real(store, SPARE), store_address=store.address("A"),
    )  # fmt: skip
    for guest in (head, store):
        guest.put("/run/drbd-utils.deb", deb.read_bytes())
        guest.run("dpkg --force-depends --unpack /run/drbd-utils.deb && modprobe drbd", 60)
        guest.put(_RESOURCE_FILE, resource.encode())
        guest.run(f"{_DRBDADM} create-md --force bench && {_DRBDADM} up bench", 60)
    connected = f"{_DRBDADM} cstate bench | grep -q Connected"
    eventually("DRBD is connected", lambda: head.run(connected), 30)
    head.run(f"{_DRBDADM} new-current-uuid --clear-bitmap bench && {_DRBDADM} primary bench", 30)
    return "/dev/drbd0"


def nvme_tcp(lab: Lab) -> str:
    head, store = lab[HEAD], lab[STORE]
    before = set(head.run("ls /sys/block").stdout.split())
    store.run(NVMET.format(disk=_real(store, SERVED), address=store.address("A")), 60)
    connect = f"nvme connect -t tcp -a {store.address('A')} -s 4420 -n bench"
    head.run(f"modprobe nvme-tcp && {connect}", 60)
    return _new_disk(head, before)


def _new_disk(head: Guest, before: set[str]) -> str:
    """Returns the disk that has appeared. The single paths of an NVMe disk have no device file."""

    def found() -> list[str]:
        names = sorted(set(head.run("ls /sys/block").stdout.split()) - before)
        return [
            f"/dev/{each}" for each in names if head.run(f"test -b /dev/{each}", 9, False).exit == 0
        ]

    device: str = eventually("the disk appears", found, 30)[0]
    return device


def run_without_cache(
    lab: Lab, drbd_utils: Path, twice: Mapping[str, str], rounds: int, disks: Collection[Disks]
) -> None:
    hosts = [lab[HEAD], lab[STORE]]
    for name, how in twice.items():
        create(lab[HEAD], name, f"--copies 2 {how}")
    for each in Transport:
        create(lab[HEAD], each, f"--copies 1 --transport {each}")
    copies = {how: attach(lab[HEAD], name) for name, how in twice.items()}
    one = {f"one copy over {each.label}": attach(lab[HEAD], each) for each in Transport}
    stop_daemons(lab)
    copies = {"DRBD": drbd(lab, drbd_utils)} | copies
    if Disks.FAST in disks:
        compare(Disks.FAST.heading, hosts, copies, rounds)
        one["a raw disk over NVMe"] = nvme_tcp(lab)
        compare(f"{Disks.FAST.heading}, one remote copy", hosts, one, rounds)
    if Disks.THROTTLED in disks:
        for host, disk in product(hosts, (OURS, SPARE)):
            host.slow_disk(disk, DISK_BYTES_S, DISK_REQUESTS_S)
        compare(Disks.THROTTLED.heading, hosts, copies, rounds, SHORT_JOBS)


def run_with_slow_flushes(
    lab: Lab, drbd_utils: Path, twice: Mapping[str, str], rounds: int
) -> None:
    """Each volume has its own disks, because vastskyd disables a disk's cache for some volumes.
    They are enrolled one pair at a time, and only the newest has space."""
    hosts = [lab[HEAD], lab[STORE]]
    for number, (name, how) in enumerate(twice.items()):
        if number:
            for host in hosts:
                enrol(host, name)
        create(lab[HEAD], name, f"--copies 2 {how}")
    copies = {how: attach(lab[HEAD], name) for name, how in twice.items()}
    stop_daemons(lab)
    copies = {"DRBD": drbd(lab, drbd_utils)} | copies
    compare(Disks.SLOW_FLUSH.heading, hosts, copies, rounds, WRITE_JOBS)


def start(lab: Lab, debs: Sequence[Path], plan: Mapping[str, Sequence[Disk]]) -> None:
    """Starts a cluster in which the first disk of each host is enrolled."""
    hosts = Hosts(lab, heads=(HEAD,), stores=(STORE,))
    lab.up(plan, debs=debs, prepare=hosts.put_programs)
    unite(hosts, plan[HEAD][0].name)


def run(
    debs: Sequence[Path], rounds: int, build: Path, disks: Collection[Disks], extra: Sequence[str]
) -> None:
    """`extra` has the options of further volumes with two copies."""
    drbd_utils = download("drbd-utils", build)
    twice = TWICE | {f"extra{number}": how for number, how in enumerate(extra, 1)}
    if Disks.FAST in disks or Disks.THROTTLED in disks:
        spare, served = Disk(SPARE, SIZE_MIB * MIB), Disk(SERVED, SIZE_MIB * MIB)
        ours = (len(twice) + 1) * SIZE_MIB * MIB
        # The volumes with a single copy are placed on the host with more space.
        plan = {HEAD: [Disk(OURS, ours), spare], STORE: [Disk(OURS, ours + GIB), spare, served]}
        with Lab() as lab:
            start(lab, debs, plan)
            run_without_cache(lab, drbd_utils, twice, rounds, disks)
    if Disks.SLOW_FLUSH in disks:
        slow = [Disk(name, OWN_DISK_MIB * MIB, flush_ms=FLUSH_MS) for name in twice]
        slow.append(Disk(SPARE, SIZE_MIB * MIB, flush_ms=FLUSH_MS))
        with Lab() as lab:
            start(lab, debs, {HEAD: slow, STORE: slow})
            run_with_slow_flushes(lab, drbd_utils, twice, rounds)
