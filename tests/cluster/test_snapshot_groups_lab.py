"""Snapshots of several volumes at one instant, under writes that depend on each other."""

import pytest

from tools.cluster.cluster import Cluster, eventually

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

HEAD = "head2"
VOLUMES = ("db", "nested", "log")
# Writes each number to the three places in turn. Only the raw volume is flushed, since the file
# systems are frozen.
WRITER = """
import itertools, os, time
files = [os.open(each, os.O_WRONLY | os.O_CREAT) for each in ("/mnt/count", "/mnt/in/count")]
files.append(os.open("/dev/vastsky/log", os.O_WRONLY | os.O_DSYNC))
for number in itertools.count(1):
    for file in files:
        os.pwrite(file, b"%12d" % number, 0)
        time.sleep(0.02)
"""


def test_nested_file_systems_and_a_raw_log_are_consistent(cluster: Cluster) -> None:
    head = cluster[HEAD]

    def count() -> int:
        return int(head.run("cat /mnt/in/count", check=False).stdout or 0)

    def read(name: str) -> int:
        head.run(f"vastskyctl volume attach {name}", 90)
        command = f"head -c 12 /dev/vastsky/{name}"
        if not name.startswith("log@"):
            command = f"mount -o ro /dev/vastsky/{name} /run/old && cat /run/old/count"
            command += " && umount /run/old"
        number = int(head.run(command, 60).stdout)
        head.run(f"vastskyctl volume detach {name}", 90)
        return number

    for name, copies in zip(VOLUMES, (1, 1, 2), strict=True):  # the disks have space for these
        cluster.ctl(f"volume create {name} 16M --copies {copies} --layout raid1", 90)
        cluster.ctl(f"volume attach {name} {HEAD}", 90)
    for name, place in (("db", "/mnt"), ("nested", "/mnt/in")):
        device = f"/dev/vastsky/{name}"
        head.run(f"mkfs.ext4 -qF {device} && mkdir -p {place} && mount {device} {place}", 60)
    head.put("/run/chain.py", WRITER.encode())
    head.run("mkdir -p /run/old && systemd-run --unit chain python3 /run/chain.py")
    last = 0
    for snapshot in ("first", "second"):  # the first one creates the pools
        eventually("the writer continues", lambda last=last: count() > last + 2, 120)
        names = [f"{volume}@{snapshot}" for volume in VOLUMES]
        said = head.run(f"vastskyctl snapshot create --atomic {' '.join(names)}", 240).stdout
        assert said == f"snapshots {', '.join(names)} are created\n"
        numbers = [read(name) for name in names]
        assert last < numbers[2] <= numbers[1] <= numbers[0] <= numbers[2] + 1, numbers
        last = count()
    eventually("the writer continues", lambda: count() > last + 2, 120)
    head.run("systemctl stop chain && umount /mnt/in /mnt", 60)
    cluster.delete_all()
    cluster.clean()
