"""Workloads, limits and checks for volumes in the shared guest cluster."""

import re
from pathlib import Path

from tools.cluster.cluster import Cluster
from tools.cluster.hosts import MIB
from tools.cluster.shares import keep_neighbours
from tools.lab.guest import Guest
from vastskyd.head.legs.bitmap_delays import USUAL_S

ROOT = Path(__file__).resolve().parents[2]
FEW_SLOTS = 8
"""Places that the writer writes to over and over: what comes back should be as little."""
# Layout mirror fills a copy that returns from the beginning.
RETURN_MOST_BYTES = 28 * MIB  # of 32; it counts what the program writes meanwhile, too
ADDRESS = "10.77.0.200"
PORTAL = f"{ADDRESS}:3260"
# Adds rows one by one, and notes how many are committed. Only with EXTRA a commit outlasts a power
# cut that follows at once: then the directory is synced after the journal was deleted.
DATABASE = """
import sqlite3, sys
db = sqlite3.connect("/mnt/db", isolation_level=None)
db.execute("PRAGMA synchronous = EXTRA")
db.execute("CREATE TABLE IF NOT EXISTS t (n INTEGER PRIMARY KEY, text TEXT)")
while True:
    db.execute("INSERT INTO t (text) VALUES (hex(randomblob(500)))")
    print(db.execute("SELECT max(n) FROM t").fetchone()[0], file=open("/run/rows", "w"))
"""
# On a copy: a database that was written to has a journal to play back.
CHECK = """
import shutil, sqlite3
for name in ("db", "db-journal"):
    try: shutil.copy(f"{old}/{{name}}", f"/run/{{name}}")
    except FileNotFoundError: pass
db = sqlite3.connect("/run/db")
assert db.execute("PRAGMA integrity_check").fetchone() == ("ok",)
print(db.execute("SELECT max(n) FROM t").fetchone()[0])
"""


def stands_alone(cluster: Cluster, *names: str) -> bool:
    """Returns whether the clones have their own copies, and need no other volume."""
    views = [cluster.volume(name) for name in names]
    return all(
        view.health == "redundant" and all(len(segment.legs) == 2 for segment in view.segments)
        for view in views
    )


def fstab_entry(volume: str, place: str, *, with_unit: bool) -> str:
    """Returns the documented fstab line for another volume, with the mount timeout reduced from
    90 s to 30 s."""
    page = ROOT / "docs" / ("man/vastsky-attach.7.md" if with_unit else "guide/volumes.md")
    (line,) = re.findall(r"^ *(/dev/vastsky/data /srv/data .+)$", page.read_text(), re.M)
    return (
        line.replace("/srv/data", place)
        .replace("/dev/vastsky/data", f"/dev/vastsky/{volume}")
        .replace("@data.", f"@{volume}.")
        .replace("dev-vastsky-data.", "dev-vastsky-{}.".format(volume.replace("-", "\\x2d")))
        .replace("_netdev", "_netdev,x-systemd.mount-timeout=30s")
        + "\n"
    )


def connect(machine: Guest, served: dict[str, str]) -> str:
    """Returns the machine's disk."""
    keep_neighbours(machine)
    record = f"iscsiadm -m node -T {served['target']} -p {PORTAL}"
    settings = {"authmethod": "CHAP", "username": served["user"], "password": served["secret"]}
    machine.run(f"iscsiadm -m discovery -t sendtargets -p {PORTAL}", 60)
    for name, value in settings.items():
        machine.run(f"{record} -o update -n node.session.auth.{name} -v {value}")
    machine.run(f"{record} --login", 60)
    link = f"/dev/disk/by-path/ip-{PORTAL}-iscsi-{served['target']}-lun-0"
    return machine.run(f"udevadm wait --timeout=30 {link} && echo {link}", 60).stdout.strip()


def needs_recovery(guest, device: str) -> bool:
    """Returns whether an ext4 file system is neither frozen nor cleanly unmounted."""
    return "needs_recovery" in guest.run(f"dumpe2fs -h {device}").stdout


def replayed_journal(guest, device: str) -> bool:
    """Returns whether the last mount of an ext4 file system had to recover it."""
    log = guest.run(f'dmesg | grep -F "EXT4-fs ($(basename $(realpath {device})))"').stdout
    *_, last_mount, _ = log.split(": mounted filesystem")
    return "recovery complete" in last_mount


def forget_recent_writes(head: Guest) -> None:
    """Has md clear its bitmaps, so that a returning leg does not get an earlier test's writes."""
    delays = "/sys/block/md*/md/bitmap/time_base"
    head.run(f"echo 0.05 | tee {delays} && sleep 1 && echo {USUAL_S} | tee {delays}")
