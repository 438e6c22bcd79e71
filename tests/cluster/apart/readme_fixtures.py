"""The README's three hosts, set up by the commands that it prints."""

import re
from pathlib import Path

from tools.cluster.cluster import Cluster, eventually
from tools.cluster.copies import compare_copies
from tools.cluster.hosts import MIB, Hosts
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab
from vastskyd.model.ondisk.disk_metadata import AREA_START_BYTES, SLOT_BYTES, SLOT_OFFSETS_BYTES
from vastskyd.model.ondisk.disk_metadata_slots import choose

ROOT = Path(__file__).parents[3]
HOSTS = ("host1", "host2", "host3")
FIRST = HOSTS[0]
VOLUME, DEVICE, FOLDER = "data", "/dev/vastsky/data", "/srv"
SERVED_FOLDER = "/srv/vastsky/data"
LIMIT_S = 240
SETTLED_S = 90
_SHOWN_DISKS = "host{1,2,3}:/dev/nvme0n1"


def readme_with_plain_mount(
    lab: Lab, debs: tuple[Path, ...], disk_mib: int = 256, clients: tuple[str, ...] = ()
) -> Cluster:
    """Follows the README, and then mounts its volume at FOLDER without standby heads, so that the
    test decides where the volume runs."""
    cluster = follow_readme(lab, debs, disk_mib, clients)
    head = cluster[FIRST]
    administer(head, f"volume serve {VOLUME} --stop")
    administer(head, f"volume set {VOLUME} --no-standby")
    eventually("it is unmounted", lambda: head.run(f"! findmnt --source {DEVICE}"), LIMIT_S)
    head.run(f"mount {DEVICE} {FOLDER}", LIMIT_S)
    return cluster


def follow_readme(
    lab: Lab, debs: tuple[Path, ...], disk_mib: int = 256, clients: tuple[str, ...] = ()
) -> Cluster:
    """Runs the commands without a pause, with the lab's addresses and disks. The guests `clients`
    stay outside the cluster."""
    hosts = Hosts(lab, heads=HOSTS, stores=())
    disks = {name: [Disk("d1", disk_mib * MIB)] for name in HOSTS} | dict.fromkeys(clients, ())
    lab.up(disks, debs, hosts.prepare_with_defaults)
    paths = (lab[each].run(["realpath", lab[each].disk_link("d1")]).stdout for each in HOSTS)
    enrolled = " ".join(f"{each}:{path.strip()}" for each, path in zip(HOSTS, paths, strict=True))
    token, readme = "", (ROOT / "README.md").read_text()
    for host, line in re.findall(r"^(host\d)# (.*?)(?: +#.*)?$", readme, re.M):
        command = re.sub(r"192\.0\.2\.\d+", lab[host].address("A"), line)
        for shown, real in (("vsky1-...", token), (_SHOWN_DISKS, enrolled), ("100G", "32M")):
            command = command.replace(shown, real)
        output = lab[host].run(command, LIMIT_S).stdout
        if command.endswith("cluster token"):
            token = output.strip()
    cluster = Cluster(lab, hosts)
    assert cluster.await_managers() == FIRST
    lab[FIRST].run(f"mountpoint {SERVED_FOLDER}")
    return cluster


def administer(guest: Guest, words: str, *, succeeds: bool = True) -> str:
    """Runs vastskyctl, and returns its output on one line. A failed test shows the dialogue."""
    done = guest.run(f"vastskyctl {words}", LIMIT_S, check=False)
    output = done.stdout + done.stderr
    print(f"{guest.name}# vastskyctl {words}\n{output}")
    assert not done.timed_out
    assert (done.exit == 0) == succeeds, output
    return " ".join(output.split())


def write_file(guest: Guest, name: str, folder: str = FOLDER) -> str:
    """Writes a new file to the mounted volume, and returns the checksums of all its files."""
    write = f"dd if=/dev/urandom of={folder}/{name}.bin bs=256k count=4 conv=fsync"
    guest.run(f"mountpoint {folder} && {write} && sync -f {folder}", LIMIT_S)
    return checksums(guest, folder)


def checksums(guest: Guest, folder: str = FOLDER) -> str:
    return guest.run(f"cd {folder} && sha256sum *.bin", LIMIT_S).stdout


def mount(guest: Guest, device: str = DEVICE, folder: str = FOLDER) -> str:
    """Mounts a volume, and returns the checksums of its files."""
    guest.run(f"mount {device} {folder}", LIMIT_S)
    return checksums(guest, folder)


def generation(disk: Path) -> int:
    """Returns the generation of the metadata in a disk's image."""
    with disk.open("rb") as file:
        start = file.read(AREA_START_BYTES)
    return choose(tuple(start[at : at + SLOT_BYTES] for at in SLOT_OFFSETS_BYTES)).generation


def _has_one_leader(cluster: Cluster) -> bool:
    views = [cluster.hosts.on(name).status() for name in HOSTS]
    return len({(view.cluster, view.manager, view.managers) for view in views}) == 1


def check_whole(cluster: Cluster, head: Guest, files: str) -> None:
    """Waits for one healthy cluster with three managers, whose volume is attached only on `head`,
    and has these files on all three legs."""
    cluster.await_managers(SETTLED_S)
    cluster.healthy(VOLUME, limit_s=SETTLED_S)
    cluster.await_no_problems(SETTLED_S)
    eventually("all hosts have the same leader", lambda: _has_one_leader(cluster), SETTLED_S)
    for name in HOSTS:
        assert administer(cluster[name], "cluster token").count("vsky1-")
        has_device = cluster[name].run(f"test -b {DEVICE}", check=False).exit == 0
        assert has_device == (name == head.name)
    head.run(f"umount {FOLDER} && e2fsck -fn {DEVICE}", LIMIT_S)
    compare_copies(cluster.hosts, head.name, HOSTS, 3)
    assert mount(head) == files
