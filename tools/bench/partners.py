"""The data path beside others on the same hosts, in turn: DRBD (protocol C), and a disk that the
kernel itself serves by NVMe over TCP. `./run bench --partners` runs it.

Volumes of two copies have one on their head and one on the other host, as DRBD has: by NBD,
write-through and write-back, and by NVMe. Volumes of a single copy, one for each transport, are on
the other host, as the disk that is served to the head. A cluster with TLS has only NBD. DRBD 8.4
cannot encrypt, but it can replicate through WireGuard.

On fast disks the emulated CPUs are the bottleneck. Throttled disks take that role, as on servers.
Disks with slow flushes show what durability costs.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import permutations, product
from pathlib import Path
from typing import NamedTuple

from tools.bench import pgbench
from tools.bench.comparison import (
    DISK_BYTES_S,
    DISK_REQUESTS_S,
    FLUSH_MS,
    FLUSHING,
    Disks,
    compare,
    use_flushing_disks,
)
from tools.bench.jobs import SMALL_FILES, Job, run_fio, stop_daemons, writing
from tools.cluster.cluster import enrol, eventually, unite
from tools.cluster.deviations import for_benchmark
from tools.cluster.hosts import Hosts
from tools.lab.download import download, download_for_guests
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab
from vastskyd.model.cluster.records import Encryption, Transport
from vastskyd.model.units import GIB, MIB

HEAD, STORE = "head1", "store1"
SIZE_MIB = 256
OWN_DISK_MIB = SIZE_MIB + 64
OURS, SPARE, SERVED = "nvme0", "nvme1", "nvme2"
TWICE = {
    "two-nbd": "--transport nbd",
    "two-nvme": "--transport nvme",
    "two-cached": "--transport nbd --cache write-back",
}
"""The options of the volumes with two copies, by name."""

# udev loads the AES driver on real hosts. virtio disks claim to rotate, but stand for SSDs here.
_PREPARE = "modprobe aesni-intel && echo 0 | tee /sys/block/vd*/queue/rotational"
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

_TUNNEL = {HEAD: "10.79.0.1", STORE: "10.79.0.2"}
_WIREGUARD = """\
set -e
ip link add wg0 type wireguard
wg set wg0 listen-port 51820 private-key /run/wg.key \\
    peer {peer_key} endpoint {peer_address}:51820 allowed-ips 10.79.0.0/24
ip address add {address}/24 dev wg0
ip link set wg0 up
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


def _unpack(guest: Guest, deb: Path) -> None:
    guest.put("/run/package.deb", deb.read_bytes())
    guest.run("dpkg --force-depends --unpack /run/package.deb", 60)


def _start_wireguard(lab: Lab) -> None:
    keys, new_key = {}, "umask 077; wg genkey | tee /run/wg.key | wg pubkey"
    for name in _TUNNEL:
        _unpack(lab[name], download_for_guests("wireguard-tools"))
        keys[name] = lab[name].run(new_key).stdout.strip()
    for name, peer in permutations(_TUNNEL):
        fields = {"peer_key": keys[peer], "peer_address": lab[peer].address("A")}
        lab[name].run(_WIREGUARD.format(address=_TUNNEL[name], **fields), 60)


def drbd(lab: Lab, deb: Path, *, has_wireguard: bool = False) -> str:
    """Starts a replicated device without a first copy of everything."""
    head, store = lab[HEAD], lab[STORE]
    addresses = {name: lab[name].address("A") for name in (HEAD, STORE)}
    if has_wireguard:
        _start_wireguard(lab)
        addresses = _TUNNEL
    resource = DRBD_RESOURCE.format(
        head=HEAD, head_disk=_real(head, SPARE), head_address=addresses[HEAD],
        store=STORE, store_disk=_real(store, SPARE), store_address=addresses[STORE],
    )  # fmt: skip
    for guest in (head, store):
        _unpack(guest, deb)
        guest.run("modprobe drbd", 60)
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


class Plan(NamedTuple):
    """`twice` is like TWICE. `warm`: on throttled disks, md's bitmap is set before each run.
    `pgbench_s`: the duration of pgbench's runs; 0 for none."""

    twice: Mapping[str, str]
    jobs: Mapping[str, Job]
    rounds: int
    disks: Collection[Disks]
    warm: bool
    encryption: Encryption
    pgbench_s: int
    has_wireguard: bool


def _only_nbd(plan: Plan) -> Plan:
    return plan._replace(twice={name: how for name, how in plan.twice.items() if "nvme" not in how})


def _compare_pgbench(kind: Disks, hosts: list[Guest], copies: dict[str, str], plan: Plan) -> None:
    if plan.pgbench_s:
        with pgbench.servers(hosts[0], list(copies.values()), plan.pgbench_s) as job:
            compare(kind.heading, hosts, copies, plan.rounds, job)


def run_without_cache(lab: Lab, drbd_utils: Path, plan: Plan) -> None:
    twice, jobs, rounds, disks = plan.twice, plan.jobs, plan.rounds, plan.disks
    hosts = [lab[HEAD], lab[STORE]]
    for name, how in twice.items():
        create(lab[HEAD], name, f"--copies 2 {how}")
    has_singles = Disks.FAST in disks and plan.encryption is Encryption.NONE
    singles = list(Transport) if has_singles and jobs != writing(jobs) else []
    for each in singles:
        create(lab[HEAD], each, f"--copies 1 --transport {each}")
    copies = {how: attach(lab[HEAD], name) for name, how in twice.items()}
    one = {f"one copy over {each.label}": attach(lab[HEAD], each) for each in singles}
    stop_daemons(lab)
    copies = {"DRBD": drbd(lab, drbd_utils, has_wireguard=plan.has_wireguard)} | copies
    if Disks.FAST in disks:
        compare(Disks.FAST.heading, hosts, copies, rounds, jobs)
        _compare_pgbench(Disks.FAST, hosts, copies, plan)
    if singles:
        one["a raw disk over NVMe"] = nvme_tcp(lab)
        compare(f"{Disks.FAST.heading}, one remote copy", hosts, one, rounds, jobs)
    if Disks.THROTTLED in disks:
        for host, disk in product(hosts, (OURS, SPARE)):
            host.slow_disk(disk, DISK_BYTES_S, DISK_REQUESTS_S)
        timed = {what: job for what, job in jobs.items() if what != SMALL_FILES}
        compare(Disks.THROTTLED.heading, hosts, copies, rounds, timed, warm=plan.warm)


def run_with_slow_flushes(lab: Lab, drbd_utils: Path, plan: Plan) -> None:
    """Each volume has its own disks, because vastskyd disables a disk's cache for some volumes.
    They are enrolled one pair at a time, and only the newest has space."""
    twice, jobs, rounds = plan.twice, plan.jobs, plan.rounds
    hosts = [lab[HEAD], lab[STORE]]
    for number, (name, how) in enumerate(twice.items()):
        if number:
            for host in hosts:
                enrol(host, name)
        create(lab[HEAD], name, f"--copies 2 {how}")
    copies = {how: attach(lab[HEAD], name) for name, how in twice.items()}
    stop_daemons(lab)
    copies = {"DRBD": drbd(lab, drbd_utils, has_wireguard=plan.has_wireguard)} | copies
    for device in copies.values():  # else DRBD's first run would pay for its activity log
        run_fio("--rw=write:4092k --bs=4k --iodepth=32 --runtime=5", lab[HEAD], device)
    for kind in (each for each in FLUSHING if each in plan.disks):
        use_flushing_disks(hosts, kind)
        compare(kind.heading, hosts, copies, rounds, jobs)
        if kind is Disks.SATA:
            _compare_pgbench(kind, hosts, copies, plan)


def start(
    lab: Lab, debs: Sequence[Path], disks: Mapping[str, Sequence[Disk]], encryption: str = "none"
) -> None:
    """Starts a cluster in which the first disk of each host is enrolled."""
    hosts = Hosts(lab, heads=(HEAD,), stores=tuple(each for each in disks if each != HEAD))
    lab.up(disks, debs=debs, prepare=lambda guest: guest.run(_PREPARE, 60))
    unite(hosts, disks[HEAD][0].name, for_benchmark(encryption))
    if {disk.slow_flush for disk in hosts.disks()} != {disks[HEAD][0].has_cache}:
        raise SystemExit("the flush latencies were measured wrongly; use an idle machine")


def run(debs: Sequence[Path], build: Path, plan: Plan) -> None:
    drbd_utils = download("drbd-utils", build)
    plan = _only_nbd(plan) if plan.encryption is Encryption.TLS else plan
    twice, disks = plan.twice, plan.disks
    new_lab = pgbench.new_lab if plan.pgbench_s else Lab
    if Disks.FAST in disks or Disks.THROTTLED in disks:
        spare, served = Disk(SPARE, SIZE_MIB * MIB), Disk(SERVED, SIZE_MIB * MIB)
        ours = (len(twice) + 1) * SIZE_MIB * MIB
        # The volumes with a single copy are placed on the host with more space.
        fast = {HEAD: [Disk(OURS, ours), spare], STORE: [Disk(OURS, ours + GIB), spare, served]}
        with new_lab() as lab:
            start(lab, debs, fast, plan.encryption)
            run_without_cache(lab, drbd_utils, plan)
    if any(kind in disks for kind in FLUSHING):
        # NVMe/TCP disables the cache, and such a disk is then too slow for its request timeout.
        plan = _only_nbd(plan)
        slow = [Disk(name, OWN_DISK_MIB * MIB, flush_ms=FLUSH_MS) for name in plan.twice]
        slow.append(Disk(SPARE, SIZE_MIB * MIB, flush_ms=FLUSH_MS))
        with new_lab() as lab:
            start(lab, debs, {HEAD: slow, STORE: slow}, plan.encryption)
            run_with_slow_flushes(lab, drbd_utils, plan)
