"""Reads the state of parity arrays and layout changes from a head's kernel."""

import re

import msgspec

from tools.lab.guest import Guest


class Array(msgspec.Struct, frozen=True):
    """The sysfs attributes of a raid5 or raid6 array (Documentation/admin-guide/md.rst in
    Linux)."""

    level: str
    raid_disks: int
    chunk_size: int
    consistency_policy: str
    degraded: int
    sync_action: str
    sync_completed: str
    suspend_lo: int
    suspend_hi: int

    @property
    def rebuilt(self) -> float:
        """The finished share of a running rebuild, else 0."""
        done, _, total = self.sync_completed.partition(" / ")
        return int(done) / int(total) if total and self.sync_action == "recover" else 0.0

    @property
    def holds_writes(self) -> bool:
        return self.suspend_hi > self.suspend_lo


# Only builtins, because this is polled. An array that is not running has no `degraded`.
_ARRAYS = f"""\
for md in /sys/block/md*/md; do
    [[ -e $md/degraded && $(<$md/level) == raid[56] ]] || continue
    for name in {" ".join(Array.__struct_fields__)}; do printf '%s\\t' "$(<$md/$name)"; done
    echo
done
"""


def arrays(head: Guest) -> list[Array]:
    return parse_arrays(head.run(_ARRAYS).stdout)


def parse_arrays(text: str) -> list[Array]:
    """Leaves out an array that was stopped while it was read."""
    rows = (line.split("\t")[:-1] for line in text.splitlines())
    named = (dict(zip(Array.__struct_fields__, row, strict=True)) for row in rows if all(row))
    return [msgspec.convert(each, Array, strict=False) for each in named]


def copied(head: Guest) -> float:
    """Returns the share of a segment that its layout change has copied, else 0."""
    return parse_copied(head.run("dmsetup status --target mirror").stdout)


def parse_copied(status: str) -> float:
    """Reads the regions in sync and in total (drivers/md/dm-raid1.c, mirror_status)."""
    found = re.search(r"^vastsky-change-.* (\d+)/(\d+) ", status, re.MULTILINE)
    return int(found[1]) / int(found[2]) if found else 0.0
