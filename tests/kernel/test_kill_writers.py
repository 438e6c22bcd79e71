"""Lists the ways in which a write can reach a device, and checks what fencing does about each.

A loop device stands in for the volume. The processes are in a private PID namespace.
"""

import asyncio
import errno
import os
import re
import sys
import threading
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.kernel.loops import loop_device, nobody_looks_for_one
from tests.requirements import require_program
from tests.services.namespace import namespace
from tests.waiting import HANG_LIMIT_S, block_until
from vastskyd.kernel import kill_writers
from vastskyd.kernel.devicemapper.device_mapper import LinuxDeviceMapper
from vastskyd.kernel.stacks import rings
from vastskyd.kernel.stacks.probes import probe
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import MIB

FENCE = """
import sys
from vastskyd.kernel.kill_writers import end_writers
print("killed", len(end_writers(sys.argv[1])))
"""
# It evaluates each line that it receives.
PROGRAM = """
import ctypes, mmap, os, socket, struct, sys, threading
libc = ctypes.CDLL(None, use_errno=True)
path = sys.argv[1]

def serve():
    print("ready", flush=True)
    for line in sys.stdin:
        try:
            print(eval(line), flush=True)
        except OSError as error:
            print(error.strerror, flush=True)

def in_thread(first):
    threading.Thread(target=lambda: (first(), serve())).start()

def register(descriptor):
    ring = libc.syscall(425, 1, ctypes.create_string_buffer(120))  # io_uring_setup
    assert libc.syscall(427, ring, 2, struct.pack("i", descriptor), 1) == 0  # register files
"""
WRITE = "fd = os.open(path, os.O_WRONLY); serve()"
READ = "fd = os.open(path, os.O_RDONLY); serve()"
MAP = "kept = mmap.mmap(os.open(path, os.O_RDWR), 4096); os.closerange(3, 256); serve()"
# 0x400 is CLONE_FILES.
OWN_TABLE = "in_thread(lambda: (libc.unshare(0x400), os.open(path, os.O_WRONLY)))"
LEADER_EXITS = "os.open(path, os.O_WRONLY); in_thread(list); libc.pthread_exit(None)"
REGISTER = "register(fd := os.open(path, os.O_WRONLY)); os.close(fd); serve()"
LONG_PATH = """
os.chdir(os.path.dirname(path))
for _ in range(20):
    os.mkdir("d" * 250); os.chdir("d" * 250)
os.open("file", os.O_WRONLY | os.O_CREAT); os.chdir("/"); serve()
"""

FILL = "mkdir volume/upper volume/work; head -c 4096 /dev/zero | tee volume/file >volume/upper/file"
EXT4 = f"mkfs.ext4 -q $D; mount $D volume; {FILL}"
BTRFS = f"mkfs.btrfs -q $D; mount $D volume; {FILL}"
XFS = f"mkfs.xfs -q $D; mount $D volume; {FILL}"
OVERLAY = "mount -t overlay -o lowerdir=/mnt/lower,upperdir={0}/upper,workdir={0}/work none {1}"
ABOVE = OVERLAY.format("/mnt/volume", "top")
IMAGE = "mkfs.ext4 -q {0}/image 8M; mount -o loop {0}/image {1}; touch {1}/file"
VOLUME, TOP = "/mnt/volume/file", "/mnt/top/file"


class Site:
    def __init__(self, space, device):
        self.space, self.device = space, device

    def sh(self, script):
        for program, package in (("mkfs.btrfs", "btrfs-progs"), ("mkfs.xfs", "xfsprogs")):
            if program in script:
                require_program(program, package)
        with nobody_looks_for_one():
            return self.space.sh(f"D={self.device}; cd /mnt; {script}")

    def start(self, does, path, wrapper=()):
        path = path.replace("$D", self.device)
        process = self.space.start(*wrapper, sys.executable, "-S", "-c", PROGRAM + does, path)
        assert process.stdout.readline() == "ready\n"
        return process

    def fence(self):
        with nobody_looks_for_one():
            words = (sys.executable, "-u", "-c", FENCE, Path(self.device).name)
            return self.space.start(*words).stdout.readline().strip()


def ask(process, expression="'alive'"):
    """Returns the answer, which is empty if the process is dead."""
    try:
        os.write(process.stdin.fileno(), f"{expression}\n".encode())
    except BrokenPipeError:
        return ""
    return process.stdout.readline().strip()


@contextmanager
def new_site(folder):
    with loop_device(folder, 320 * MIB) as device, namespace() as space:
        space.sh("mount -t tmpfs none /mnt; cd /mnt; mkdir volume top lower middle other")
        yield Site(space, device)


@pytest.fixture
def site(tmp_path):
    with new_site(tmp_path) as made:
        yield made


# The set-up, what the program does with which path, and what happens after that.
WAYS = {
    "device": ("true", WRITE, "$D", ""),
    "mapped device": ("true", MAP, "$D", ""),
    "renamed device": ("cp -a $D node", WRITE, "/mnt/node", ""),
    "file": (EXT4, WRITE, VOLUME, ""),
    "mapped file": (EXT4, MAP, VOLUME, ""),
    "deleted file": (EXT4, WRITE, VOLUME, "rm volume/file"),
    "file with a long path": (EXT4, LONG_PATH, VOLUME, ""),
    "thread with its own descriptors": (EXT4, OWN_TABLE, VOLUME, ""),
    "thread of an exited leader": (EXT4, LEADER_EXITS, VOLUME, ""),
    "file in an io_uring": (EXT4, REGISTER, VOLUME, ""),
    "bind mount": (f"{EXT4}; mount --bind volume/upper top", WRITE, TOP, ""),
    "covered mount": (EXT4, WRITE, VOLUME, "mount -t tmpfs none volume"),
    "lazy unmount": (EXT4, WRITE, VOLUME, "umount --lazy volume"),
    "overlay": (f"{EXT4}; {ABOVE}", WRITE, TOP, ""),
    "mapped overlay": (f"{EXT4}; {ABOVE}", MAP, TOP, ""),
    "overlay by a link": (
        f"{EXT4}; ln -s volume link; {OVERLAY.format('/mnt/link', 'top')}", WRITE, TOP, ""
    ),
    "relative overlay": (
        f"{EXT4}; cd volume; mkdir merged; {OVERLAY.format('.', 'merged')}",
        WRITE, "/mnt/volume/merged/file", "",
    ),
    "loop": (f"{EXT4}; {IMAGE.format('volume', 'top')}", WRITE, TOP, ""),
    "loop of a deleted file": (
        f"{EXT4}; {IMAGE.format('volume', 'top')}", WRITE, TOP, "rm volume/image; umount -l volume"
    ),
    "loop of the device": ("mkfs.ext4 -q $D; mount -o loop $D top; touch top/file", WRITE, TOP, ""),
    "loop on an overlay": (
        f"{EXT4}; {OVERLAY.format('/mnt/volume', 'middle')}; {IMAGE.format('middle', 'top')}",
        WRITE, TOP, "",
    ),
    "xfs": (XFS, WRITE, VOLUME, ""),
    "loop on xfs": (f"{XFS}; {IMAGE.format('volume', 'top')}", WRITE, TOP, ""),
    "btrfs": (BTRFS, WRITE, VOLUME, ""),
    "overlay on btrfs": (f"{BTRFS}; {ABOVE}", WRITE, TOP, ""),
    "loop in a subvolume": (
        f"{BTRFS}; btrfs subvolume create volume/sub; {IMAGE.format('volume/sub', 'top')}",
        WRITE, TOP, "",
    ),
}  # fmt: skip


# The default stages lack the programs of other file systems.
LONG = [pytest.mark.long]


def cases(table):
    slow = {name for name, row in table.items() if row[0].startswith((XFS, BTRFS))}
    return [pytest.param(name, marks=LONG if name in slow else []) for name in table]


@pytest.mark.parametrize("way", cases(WAYS))
def test_writers_are_killed(site, way):
    set_up, does, path, afterwards = WAYS[way]
    site.sh(f"{set_up}; head -c 4096 /dev/zero >/mnt/other/file")
    writer, bystander = site.start(does, path), site.start(does, "/mnt/other/file")
    site.sh(afterwards or "true")
    assert site.fence() == "killed 1"
    assert (ask(writer), ask(bystander)) == ("", "alive")


def test_a_container_is_found_in_its_own_namespace(site):
    site.sh("mkfs.ext4 -q $D")
    enter = f'D={site.device}; cd /mnt; mount $D volume; {FILL}; {ABOVE}; exec "$0" "$@"'
    writer = site.start(WRITE, TOP, wrapper=("unshare", "--mount", "sh", "-ec", enter))
    assert site.fence() == "killed 1"
    assert not ask(writer)


def test_other_file_systems_are_left_alone(site, tmp_path_factory):
    """One of them is of the same size, and one is mounted on a directory of the volume."""
    with loop_device(tmp_path_factory.mktemp("twin"), 320 * MIB) as twin:
        site.sh(f"""{EXT4}; mount -t tmpfs none volume/work; touch volume/work/file
            mkfs.ext4 -q {twin}; mount {twin} other; mkdir other/upper other/work
            {OVERLAY.format("/mnt/other", "top")}; touch top/file other/file
            {IMAGE.format("other", "middle")}""")
        paths = (TOP, "/mnt/other/file", "/mnt/middle/file", "/mnt/volume/work/file")
        others = [site.start(WRITE, path) for path in paths]
        others.append(site.start("assert libc.memfd_create(b'kept', 0) >= 0; serve()", ""))
        assert site.fence() == "killed 0"
        assert [ask(each) for each in others] == ["alive"] * len(others)
        assert ask(others[0], "os.fsync(fd)") == "None"


def test_an_overlay_on_covered_data_is_left_alone(site):
    site.sh(f"{FILL}; {ABOVE}; {EXT4}")
    bystander = site.start(WRITE, TOP)
    assert site.fence() == "killed 0"
    assert ask(bystander) == "alive"


def test_only_writers_are_killed(site):
    site.sh(f"{EXT4}; {ABOVE}")
    reader, writer = site.start(READ, VOLUME), site.start(WRITE, TOP)
    site.sh("sync -f volume; mount -t tmpfs none volume/work")
    assert site.fence() == "killed 1"
    assert (ask(reader, "os.fsync(fd)"), ask(writer)) == ("None", "")


@contextmanager
def blockable_site(tmp_path):
    """Yields a site with a file system, and a function that blocks the writes to its device."""
    with new_site(tmp_path) as outer, ExitStack() as cleanup:
        outer.sh("mkfs.ext4 -q $D; mount $D other; truncate -s 128M other/image")
        site = Site(outer.space, outer.sh("losetup --find --show other/image").strip())
        cleanup.callback(site.sh, "losetup --detach $D")
        site.sh(f"{EXT4}; sync -f volume")

        def block():
            site.sh("fsfreeze --freeze other")
            cleanup.callback(site.sh, "fsfreeze --unfreeze other")

        yield site, block


IN_FILE_SYSTEM = "ext4|jbd2|sync|dio"


def await_write(site, process):
    """Waits until the program waits for a write. The file system has writes of its own."""
    in_flight = Path(f"/sys/block/{Path(site.device).name}/inflight")
    children = Path(f"/proc/{process.pid}/task/{process.pid}/children")  # those of nsenter

    def waits():
        stacks = (Path(f"/proc/{pid}/stack").read_text() for pid in children.read_text().split())
        is_in_file_system = any(re.search(IN_FILE_SYSTEM, each) for each in stacks)
        return is_in_file_system and in_flight.read_text().split()[1] != "0"

    block_until(waits, "the program waits for its write")


def test_the_search_does_not_wait_for_the_volume(tmp_path):
    """It tries paths of the upper directory that are not cached."""
    with blockable_site(tmp_path) as (site, block):
        site.sh(f"""cd volume; mkdir -p id/merged; mv upper work id; cd id
            {OVERLAY.format(".", "merged")}""")
        site.start(WRITE, "/mnt/volume/id/merged/file")
        site.sh("fsfreeze --freeze volume; fsfreeze --unfreeze volume; blockdev --flushbufs $D")
        block()
        words = ("dd", "if=/dev/zero", f"of={VOLUME}", "oflag=direct", "conv=notrunc")
        await_write(site, site.space.start(*words))
        assert site.fence() == "killed 2"


def test_a_call_that_hangs_is_abandoned_and_not_repeated():
    release, calls = threading.Event(), []

    def hang():
        calls.append(release.wait(HANG_LIMIT_S))
        return "late"

    before = threading.active_count()
    assert [probe("server", hang), probe("server", hang)] == [None, None]
    assert threading.active_count() == before + 1
    release.set()
    block_until(lambda: probe("server", hang) == "late", "the call returns again")


@pytest.mark.parametrize(
    ("version", "text", "files"),
    [
        ((7, 2), "pos:\t0\nino:\t9", None),
        ((7, 2), "UserFiles:\t8\nUserBufs:\t0", ()),
        ((6, 12), "UserFiles:\t8\nUserBufs:\t0", None),
        ((6, 12), "UserFiles:\t0\nUserBufs:\t0", ()),
        ((6, 12), "UserFiles:\t2\n    0: log\n    1: <none>\nUserBufs:\t0", ("log", "<none>")),
    ],
)
def test_a_locked_ring_is_not_taken_for_an_empty_one(monkeypatch, version, text, files):
    monkeypatch.setattr(rings.modules, "kernel_version", lambda: version)
    ring = rings.parse(text)
    assert (ring and ring.files) == files


def test_a_loop_device_that_is_being_detached_does_not_end_the_search(site):
    site.sh(f"{EXT4}; truncate -s 8M volume/image")
    loop = site.sh("losetup --find --show volume/image").strip()
    writer = site.start(WRITE, VOLUME)
    site.start("libc.ioctl(os.open(path, os.O_RDONLY), 0x4C01); serve()", loop)  # LOOP_CLR_FD
    assert site.fence().startswith("killed")
    assert not ask(writer)


def test_a_failed_search_is_not_taken_for_a_removed_volume(monkeypatch):
    def vanished(*_):
        raise OSError(errno.ENXIO, os.strerror(errno.ENXIO))

    monkeypatch.setattr(kill_writers, "Stack", vanished)
    with pytest.raises(DeviceError, match="cannot search"):
        kill_writers.end_writers("absent")


STALL = """
kept = mmap.mmap(os.open(path, os.O_RDWR), 4096)
address = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(kept)))
def meanwhile(act, *arguments):
    thread = threading.Thread(target=act, args=arguments)
    thread.start()
    while ") D " not in open(f"/proc/self/task/{thread.native_id}/stat").read():
        pass
serve()
"""


@pytest.mark.long
def test_a_page_fault_on_another_device_does_not_hang_the_search(site, tmp_path_factory):
    """The change of a mapping waits for the fault, and readers of `maps` wait for that change."""
    site.sh(f"{EXT4}; sync --file-system volume")
    program = site.start(STALL, VOLUME)
    site.sh("fsfreeze --freeze volume")
    try:
        ask(program, "meanwhile(libc.memset, address, 1, 1)")
        ask(program, "meanwhile(libc.mprotect, address, 4096, mmap.PROT_READ)")
        with loop_device(tmp_path_factory.mktemp("other"), MIB) as device:
            assert Site(site.space, device).fence() == "killed 0"
    finally:
        site.sh("fsfreeze --unfreeze volume")


async def test_volumes_are_searched_one_at_a_time():
    """Together they would all time out on a slow host, and be repeated for ever."""
    running, most = set(), []

    class Calls:
        async def call(self, act, timeout_s, what, *, exclusive_key):
            running.add(exclusive_key)
            await asyncio.sleep(0)
            most.append(len(running))
            running.remove(exclusive_key)

    await asyncio.gather(*map(LinuxDeviceMapper(Calls()).end_writers, "abc"))
    assert most == [1, 1, 1]
