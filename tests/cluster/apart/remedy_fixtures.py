"""Small clusters and faults for trying the remedies of docs/reference/known-issues.md."""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from tools.cluster.cluster import POLL_S, Cluster, eventually
from tools.cluster.hosts import MANAGER, Hosts
from tools.lab.disks import Disk
from tools.lab.guest import Guest
from tools.lab.lab import Lab

FIRST, SECOND = MANAGER, "head2"
HANG_S = 900
SCSI = "/sys/bus/pseudo/drivers/scsi_debug"
SETTINGS = "[timeouts]\nrebuild_delay_s = 5\n[zeroing]\nrate_max_kib_s = 0\n"
FIND = """\
import mmap, os, sys
text, start, data = sys.argv[1].encode(), int(sys.argv[2]), mmap.mmap(-1, 20 << 20)
os.preadv(os.open(sys.argv[3], os.O_DIRECT), [data], start)
print((start + data[:].index(text)) // 4096)
"""


@contextmanager
def small_cluster(
    debs: Sequence[Path], disks: Mapping[str, int], **kernels: str
) -> Iterator[Cluster]:
    """Starts hosts with so many unenrolled disks, from d0 on. Only FIRST and SECOND are members."""
    with Lab(kernels=kernels) as lab:
        hosts = Hosts(lab, heads=tuple(n for n in (FIRST, SECOND) if n in disks), stores=())
        plan = {name: [Disk(f"d{n}", 512 << 20) for n in range(disks[name])] for name in disks}
        lab.up(plan, debs, lambda guest: hosts.prepare(guest, SETTINGS, generous=False))
        cluster = Cluster(lab, hosts)
        hosts.init("" if SECOND in disks else "--single")
        if SECOND in disks:
            token = cluster.ctl("cluster token").stdout.strip()
            lab[SECOND].run(f"vastskyctl join {token} {hosts.addresses(SECOND)}", 60)
        yield cluster


def stays(what: str, check: Callable[[], object], for_s: float = 10) -> None:
    end_s = time.monotonic() + for_s
    while time.monotonic() < end_s:
        assert check(), f"no longer true: {what}"
        time.sleep(POLL_S)


def show(guest: Guest, command: str, timeout_s: float = 30) -> str:
    """Prints and returns what an administrator would see, even if the command fails."""
    result = guest.run(command, timeout_s, check=False)
    print(f"{time.strftime('%T')} {guest.name}# {command}\n{result.stdout}{result.stderr}")
    return result.stdout + result.stderr


def system_share(guest: Guest) -> float:
    """Returns the share of two seconds that the guest's CPU spends in the kernel."""
    lines = guest.run("head -1 /proc/stat; sleep 2; head -1 /proc/stat").stdout.splitlines()
    before, after = (map(int, line.split()[1:]) for line in lines)
    ticks = [new - old for old, new in zip(before, after, strict=True)]
    return ticks[2] / sum(ticks)


class ScsiDisks:
    """Enrolled disks of scsi_debug, which can all have the same bad block."""

    def __init__(self, guest: Guest, count: int = 1) -> None:
        self._guest, self.block = guest, 0
        options = f"dev_size_mb=72 delay=0 per_host_store=1 add_host={count} medium_error_count=8"
        guest.run(f"modprobe scsi_debug {options}; udevadm settle")
        names = f"ls -d {SCSI}/adapter*/host*/target*/*/block/* | sed 's|.*/|/dev/|'"
        eventually("they exist", lambda: len(guest.run(names).stdout.split()) == count, 10)
        self._paths = guest.run(names).stdout.split()
        command = f"vastskyctl disk enrol {' '.join(self._paths)}"
        eventually("they are enrolled", partial(guest.run, command), 15)

    def damage(self, text: str, from_bytes: int) -> None:
        """Destroys the first block that contains the text, and lets its reads fail."""
        find = ["python3", "-c", FIND, text, str(from_bytes)]
        (self.block,) = {int(self._guest.run([*find, path]).stdout) for path in self._paths}
        for path in self._paths:
            write = f"dd of={path} bs=4096 seek={self.block} conv=sync oflag=direct"
            self._guest.run(f"echo destroyed | {write}")
        start = "/sys/module/scsi_debug/parameters/medium_error_start"
        self._guest.run(f"echo {8 * self.block} >{start} && echo 2 >{SCSI}/opts")

    def remap(self) -> bool:
        """Makes the block readable if it has been overwritten, as a real disk would."""
        self._guest.run(f"echo 0 >{SCSI}/opts")
        reads = (f"dd if={p} bs=4096 skip={self.block} count=1 iflag=direct" for p in self._paths)
        is_bad = "destroyed" in self._guest.run(" && ".join(reads)).stdout
        self._guest.run(f"echo {2 * is_bad} >{SCSI}/opts")
        return not is_bad
