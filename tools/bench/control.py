"""How long it takes to create, attach, detach and delete a volume, by what a careful shell script
takes that does the same by hand on the same hosts, in turn. `./run bench --control` runs it.

The script runs on the head, and by ssh on both storage hosts at once. Both make a volume that has a
copy on each of two other hosts, which the head reaches by NBD, unencrypted. The head has another
volume, as most heads do: for its first one, storage hosts start a server.
"""

import os
import statistics
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import msgspec

from tools.cluster.cluster import Cluster, make_cluster
from tools.cluster.deviations import for_benchmark
from tools.lab.download import download
from tools.lab.guest import Disk
from tools.lab.lab import Lab
from vastskyd.model.units import MIB

HEAD = "head1"
STORES = ("store1", "store2")
SIZE_MIB = 64
NAME = "small"
SPARE = "spare"
PACKAGES = (
    "libnl-genl-3-200", "libnsl2", "libwrap0", "nbd-client", "openssh-client", "openssh-server",
)  # fmt: skip
"""What the script needs and the hosts have not got."""
_PORT = 10700
_FIRST = 12
"""The script's first NBD device: vastskyd takes the lowest that are free."""

# LVM's own udev rules are off in the lab, so it makes the device files itself.
PREPARE_STORE = """\
set -e
echo 'activation {{ udev_sync = 0 udev_rules = 0 }}' > /etc/lvm/lvmlocal.conf
pvcreate -qq {disk}
vgcreate -qq bench {disk}
mkdir -p /var/lib/bench
"""

# udev would begin to assemble the array as soon as it finds the first leg.
PREPARE_HEAD = """\
set -e
mkdir -p /etc/mdadm
echo 'AUTO -all' >> /etc/mdadm/mdadm.conf
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
cat /root/.ssh/id_ed25519.pub
"""

START_SSHD = """\
set -e
useradd --system --home-dir /run/sshd --shell /usr/sbin/nologin sshd
mkdir -p /run/sshd /root/.ssh
echo '{key}' > /root/.ssh/authorized_keys
ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
/usr/sbin/sshd -f /dev/null -o StrictModes=no -o ListenAddress={address}
"""

ON_STORE = """\
ssh -o BatchMode=yes -o StrictHostKeyChecking=accept-new {store} 'sh -s' <<'END' &
{script}END
"""

CREATE_ON_STORE = """\
set -eu
lvcreate -qq --yes --wipesignatures y --zero y --size {size}M --name {name} bench
blkdiscard --zeroout /dev/bench/{name}
echo "{name} {size} nobody" > /var/lib/bench/{name}
sync /var/lib/bench/{name}
"""

ATTACH_ON_STORE = """\
set -eu
test -b /dev/bench/{name}
grep -q nobody /var/lib/bench/{name}
echo "{name} {size} {head}" > /var/lib/bench/{name}
sync /var/lib/bench/{name}
qemu-nbd --fork --persistent --format raw --cache none --aio native --discard ignore \\
    --export-name {name} --bind {address} --port {port} --pid-file /run/bench-{name}.pid \\
    /dev/bench/{name} > /run/bench-{name}.log 2>&1
"""

ATTACH_ON_HEAD = """\
set -eu
number={first}
legs=
for address in {addresses}; do
    nbd-client $address {port} /dev/nbd$number -name {name} -timeout 3 > /dev/null
    sectors=$(blockdev --getsz /dev/nbd$number)
    table="0 $sectors multipath 1 queue_if_no_path 0 1 1 round-robin 0 1 1 /dev/nbd$number 1000"
    dmsetup create {name}-leg$number --table "$table"
    legs="$legs /dev/mapper/{name}-leg$number"
    number=$((number + 1))
done
if mdadm --examine --brief ${{legs##* }} | grep -q ARRAY; then
    mdadm --assemble /dev/md/{name} --run --quiet $legs
else
    mdadm --create /dev/md/{name} --metadata=1.2 --level=1 --raid-devices={copies} \\
        --bitmap=internal --assume-clean --run --quiet $legs
fi
sectors=$(blockdev --getsz /dev/md/{name})
dmsetup create {name} --table "0 $sectors linear /dev/md/{name} 0"
udevadm settle
dd if=/dev/mapper/{name} of=/dev/null bs=4k count=1 iflag=direct status=none
"""

DETACH_ON_HEAD = """\
set -eu
dmsetup remove --retry {name}
mdadm --stop --quiet /dev/md/{name}
for number in {numbers}; do
    dmsetup remove --retry {name}-leg$number
    nbd-client -d /dev/nbd$number > /dev/null
done
"""

DETACH_ON_STORE = """\
set -eu
pid=$(cat /run/bench-{name}.pid)
kill $pid
while test -d /proc/$pid; do sleep 0.02; done
echo "{name} {size} nobody" > /var/lib/bench/{name}
sync /var/lib/bench/{name}
"""

DELETE_ON_STORE = """\
set -eu
grep -q nobody /var/lib/bench/{name}
blkdiscard --zeroout /dev/bench/{name}
lvremove -qq --yes bench/{name}
rm /var/lib/bench/{name}
sync /var/lib/bench
"""


class ByHand:
    """Does it by the scripts above."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab

    def prepare(self, packages: Sequence[Path]) -> None:
        for package in packages:
            for name in (HEAD, *STORES):
                self._lab[name].put(f"/run/{package.name}", package.read_bytes())
        self._lab.run("dpkg --force-depends --unpack /run/*.deb", 120)
        key = self._lab[HEAD].run(PREPARE_HEAD).stdout.strip()
        for name in STORES:
            store = self._lab[name]
            disk = store.run(f"readlink -f {store.disk_link(SPARE)}").stdout.strip()
            store.run(PREPARE_STORE.format(disk=disk), 60)
            store.run(START_SSHD.format(key=key, address=store.address("A")), 60)
        self.reach()  # ssh stores the hosts' keys

    def reach(self) -> None:
        """Does nothing on the storage hosts."""
        self._run(self._on_stores("true\n"))

    def create(self) -> None:
        self._run(self._on_stores(CREATE_ON_STORE))

    def attach(self) -> None:
        addresses = " ".join(self._lab[name].address("A") for name in STORES)
        on_head = ATTACH_ON_HEAD.format(
            name=NAME, port=_PORT, addresses=addresses, first=_FIRST, copies=len(STORES)
        )
        self._run(self._on_stores(ATTACH_ON_STORE) + on_head)

    def detach(self) -> None:
        numbers = " ".join(str(_FIRST + number) for number in range(len(STORES)))
        on_head = DETACH_ON_HEAD.format(name=NAME, numbers=numbers)
        self._run(on_head + self._on_stores(DETACH_ON_STORE))

    def delete(self) -> None:
        self._run(self._on_stores(DELETE_ON_STORE))

    def _run(self, script: str) -> None:
        self._lab[HEAD].run(script, 120)

    def _on_stores(self, script: str) -> str:
        """Returns what runs the script on all storage hosts at once, and fails if one of them
        does."""
        parts = ["set -e\njobs=\n"]
        for name in STORES:
            text = script.format(
                name=NAME, size=SIZE_MIB, head=HEAD, address=self._lab[name].address("A"),
                port=_PORT,
            )  # fmt: skip
            parts.append(ON_STORE.format(store=name, script=text) + 'jobs="$jobs $!"\n')
        return "".join(parts) + "for job in $jobs; do wait $job; done\n"


class ByVastskyctl:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def create(self) -> None:
        self._run(f"create {NAME} {SIZE_MIB}M")

    def attach(self) -> None:
        self._run(f"attach {NAME} {HEAD}")

    def detach(self) -> None:
        self._run(f"detach {NAME}")

    def delete(self) -> None:
        self._run(f"delete {NAME} --yes")

    def _run(self, words: str) -> None:
        self._cluster.ctl(f"volume {words}", 300)


class Cost(msgspec.Struct, frozen=True):
    """What one command took: seconds, and processor time of all hosts. The latter is taken from
    QEMU's processes. The guests' own would include the time in which they had to wait."""

    took_s: float
    busy_s: float


def busy_s(lab: Lab) -> float:
    """Returns the processor time that all hosts have used (proc_pid_stat(5): utime and stime)."""
    ticks = 0
    for guest in lab.guests.values():
        if guest.process is not None:
            text = Path(f"/proc/{guest.process.pid}/stat").read_text()
            ticks += sum(map(int, text.rpartition(")")[2].split()[11:13]))
    return ticks / os.sysconf("SC_CLK_TCK")


def cost(lab: Lab, command: Callable[[], object]) -> Cost:
    before_s, begun_s = busy_s(lab), time.monotonic()
    command()
    return Cost(time.monotonic() - begun_s, busy_s(lab) - before_s)


def compare(lab: Lab, ours: ByVastskyctl, by_hand: ByHand, rounds: int) -> None:
    pairs = {
        "create": (ours.create, by_hand.create),
        "attach": (ours.attach, by_hand.attach),
        "attach again": (ours.attach, by_hand.attach),
        "detach": (ours.detach, by_hand.detach),
        "delete": (ours.delete, by_hand.delete),
    }
    order = ("create", "attach", "detach", "attach again", "detach", "delete")
    found: dict[str, list[tuple[Cost, Cost]]] = {what: [] for what in pairs}
    for _ in range(rounds):
        for what in order:
            our_command, their_command = pairs[what]
            found[what].append((cost(lab, our_command), cost(lab, their_command)))
    for what, costs in found.items():
        took = _ratio([(one.took_s, other.took_s) for one, other in costs])
        busy = _ratio([(one.busy_s, other.busy_s) for one, other in costs])
        print(f"{what}: {took}; CPU {busy}", flush=True)


def _ratio(pairs: list[tuple[float, float]]) -> str:
    ratios = [one / other for one, other in pairs]
    each = ", ".join(f"{ratio:.1f}" for ratio in ratios)
    one, other = (statistics.median(pair[who] for pair in pairs) for who in (0, 1))
    return (
        f"{statistics.median(ratios):.1f} times the script ({each}), {one:.1f} s vs. {other:.1f} s"
    )


def run(debs: Sequence[Path], rounds: int, build: Path) -> None:
    packages = [download(name, build) for name in PACKAGES]
    with Lab() as lab:
        cluster = make_cluster(lab, debs, heads=(HEAD,), stores=STORES, deviations=for_benchmark())
        for name in STORES:
            lab[name].plug_disk(Disk(SPARE, 2 * SIZE_MIB * MIB))
        by_hand = ByHand(lab)
        by_hand.prepare(packages)
        cluster.ctl(f"volume create other {SIZE_MIB}M", 120)
        first = cost(lab, lambda: cluster.ctl(f"volume attach other {HEAD}", 300))
        print(f"first attach on the head: {first.took_s:.1f} s, {first.busy_s:.1f} s CPU")
        reaching = cost(lab, by_hand.reach)
        print(f"ssh alone: {reaching.took_s:.1f} s, {reaching.busy_s:.1f} s CPU")
        compare(lab, ByVastskyctl(cluster), by_hand, rounds)
