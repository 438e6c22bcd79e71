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
from tests.transports.served.namespace import namespace
from tests.waiting import HANG_LIMIT_S, block_until
from vastskyd.kernel import kill_writers
from vastskyd.kernel.devicemapper import memory_loops
from vastskyd.kernel.devicemapper.device_mapper import LinuxDeviceMapper
from vastskyd.kernel.file_location import locate
from vastskyd.kernel.stacks import processes, rings, servers
from vastskyd.kernel.stacks.probes import probe
from vastskyd.kernel.stacks.stack import Stack
from vastskyd.model.device_names import WRECK_FILE
from vastskyd.model.errors import DeviceError, UnstoppableError
from vastskyd.model.units import MIB
from vastskyd.ports.devicemapper import AtRisk

FENCE = """
import os, sys
from vastskyd.kernel import stacks
from vastskyd.kernel.kill_writers import end_writers
from vastskyd.model.errors import UnstoppableError
from vastskyd.ports.devicemapper import AtRisk
if change := sys.argv[3]:
    stacks.probes._POLLS_MAX = stacks.rings._POLLS_MAX = 20
    exec(change)
try:
    print("killed", len(end_writers(sys.argv[1], AtRisk[sys.argv[2]])))
except UnstoppableError as error:
    print("refused:", error.users)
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

def new_ring(entries=1):
    parameters = ctypes.create_string_buffer(120)
    ring = libc.syscall(425, entries, parameters)  # io_uring_setup
    return ring, parameters

def register(descriptor, ring=None):
    ring = ring or new_ring()[0]
    assert libc.syscall(427, ring, 2, struct.pack("i", descriptor), 1) == 0  # register files

def keep_busy(ring, parameters):
    (tail_at,), (head_at,) = (struct.unpack_from("I", parameters, at) for at in (44, 80))
    queues, count = mmap.mmap(ring, 4096), 0
    while True:  # a blank entry is a request that does nothing
        struct.pack_into("I", queues, head_at, count)
        struct.pack_into("I", queues, tail_at, count := (count + 4096) % 2**32)
        libc.syscall(426, ring, 4096, 0, 0, 0, 0)  # io_uring_enter
"""
WRITE = "fd = os.open(path, os.O_WRONLY); serve()"
READ = "fd = os.open(path, os.O_RDONLY); serve()"
MAP = "kept = mmap.mmap(os.open(path, os.O_RDWR), 4096); os.closerange(3, 256); serve()"
# 0x400 is CLONE_FILES.
OWN_TABLE = "in_thread(lambda: (libc.unshare(0x400), os.open(path, os.O_WRONLY)))"
LEADER_EXITS = "os.open(path, os.O_WRONLY); in_thread(list); libc.pthread_exit(None)"
REGISTER = "register(fd := os.open(path, os.O_WRONLY)); os.close(fd); serve()"
BUSY_RING = (
    "ring = new_ring(4096); register(fd := os.open(path, os.O_WRONLY), ring[0]); os.close(fd);"
    " threading.Thread(target=keep_busy, args=ring, daemon=True).start(); serve()"
)
MAPPED_RING = (
    "ring = new_ring()[0]; register(fd := os.open(path, os.O_WRONLY), ring);"
    " kept = mmap.mmap(ring, 4096); os.closerange(3, 256); serve()"
)
SECOND_RING = MAPPED_RING.replace("serve()", "new_ring(); serve()")
# The child keeps the mapping of its parent's ring, and ends with the parent.
FORKED_RING = """
ring = new_ring()[0]; register(fd := os.open(path, os.O_WRONLY), ring); os.close(fd)
kept = mmap.mmap(ring, 4096)
if not os.fork():
    libc.prctl(1, 9); os.closerange(3, 256); print("ready", flush=True); libc.pause()
sys.stdin.readline()
"""
LONG_PATH = """
os.chdir(os.path.dirname(path))
for _ in range(20):
    os.mkdir("d" * 250); os.chdir("d" * 250)
os.open("file", os.O_WRONLY | os.O_CREAT); os.chdir("/"); serve()
"""
IN_TRANSIT = (
    "pair = socket.socketpair(); fd = os.open(path, os.O_RDWR | os.O_EXCL);"
    " socket.send_fds(pair[0], [b'x'], [fd]); os.close(fd); serve()"
)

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

    def fence(self, at_risk="FLUSHES", change=""):
        """The process cannot exit while it waits for a file system's shutdown."""
        with nobody_looks_for_one():
            words = (sys.executable, "-u", "-c", FENCE, Path(self.device).name, at_risk, change)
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


@pytest.mark.parametrize("set_up", [EXT4, pytest.param(XFS, marks=LONG)], ids=["ext4", "xfs"])
def test_a_shell_in_its_directory_is_spared_and_cannot_sync(site, set_up):
    site.sh(set_up)
    shell = site.start("os.chdir(path); serve()", "/mnt/volume")
    assert site.fence() == "killed 0"
    assert ask(shell, "os.fsync(os.open('file', os.O_RDONLY))") == "Input/output error"


@pytest.mark.parametrize("path", [VOLUME, "/mnt/volume", "$D"])
def test_readers_are_killed_because_they_could_sync(site, path):
    site.sh(EXT4)
    reader = site.start(READ, path)
    assert site.fence() == "killed 1"
    assert not ask(reader)


def test_a_reader_that_is_started_again_blocks_nothing(site):
    reader = f"sh -c 'exec 3<{site.device}; echo ready; exec sleep 1d'"
    loop = site.space.start("sh", "-c", f"while :; do {reader}; done")
    assert loop.stdout.readline() == "ready\n"
    assert site.fence() == "killed 1"


def test_an_overlay_on_covered_data_is_left_alone(site):
    site.sh(f"{FILL}; {ABOVE}; {EXT4}")
    bystander = site.start(WRITE, TOP)
    assert site.fence() == "killed 0"
    assert ask(bystander) == "alive"


@pytest.mark.parametrize("at_risk", ["NOTHING", "WRITES"])
def test_only_writers_are_killed_if_no_write_is_at_risk(site, at_risk):
    site.sh(f"{EXT4}; {ABOVE}")
    reader, writer = site.start(READ, VOLUME), site.start(WRITE, TOP)
    site.sh("sync -f volume; mount -t tmpfs none volume/work")
    assert site.fence(at_risk) == "killed 1"
    assert (ask(reader, "os.fsync(fd)"), ask(writer)) == ("None", "")


@contextmanager
def blockable_site(tmp_path, set_up=EXT4):
    """Yields a site with a file system, and a function that blocks the writes to its device."""
    with new_site(tmp_path) as outer, ExitStack() as cleanup:
        outer.sh("mkfs.ext4 -q $D; mount $D other; truncate -s 128M other/image")
        site = Site(outer.space, outer.sh("losetup --find --show other/image").strip())
        cleanup.callback(site.sh, "losetup --detach $D")
        site.sh(f"{set_up}; sync -f volume")

        def block():
            site.sh("fsfreeze --freeze other")
            cleanup.callback(site.sh, "fsfreeze --unfreeze other")

        yield site, block


# An unmount waits in deactivate_super if another program's sync(2) has reached the volume first.
IN_FILE_SYSTEM = "ext4|jbd2|btrfs|sync|dio|deactivate_super"
# A search by another test can keep the mount busy for a moment.
UNMOUNT = "print('ready', flush=True)\nwhile libc.umount(path.encode()): pass"


def await_write(site, process):
    """Waits until the program waits for a write. The file system has writes of its own."""
    in_flight = Path(f"/sys/block/{Path(site.device).name}/inflight")
    children = Path(f"/proc/{process.pid}/task/{process.pid}/children")  # those of nsenter

    def waits():
        stacks = (Path(f"/proc/{pid}/stack").read_text() for pid in children.read_text().split())
        is_in_file_system = any(re.search(IN_FILE_SYSTEM, each) for each in stacks)
        return is_in_file_system and in_flight.read_text().split()[1] != "0"

    block_until(waits, "the program waits for its write")


def test_a_program_that_waits_for_a_directory_is_killed(tmp_path):
    with blockable_site(tmp_path) as (site, block):
        site.sh("mount -o remount,sync volume")
        program = site.start("os.chdir(path); serve()", "/mnt/volume")
        block()
        os.write(program.stdin.fileno(), b"os.rename('file', 'new')\n")
        await_write(site, program)
        assert site.fence("WRITES") == "killed 1"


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
        assert site.fence("WRITES") == "killed 2"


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


def test_the_unmount_of_another_device_explains_nothing(tmp_path, tmp_path_factory):
    with (
        loop_device(tmp_path_factory.mktemp("own"), MIB) as device,
        blockable_site(tmp_path) as (other, block),
    ):
        site = Site(other.space, device)
        site.start(IN_TRANSIT, "$D")
        other.sh("echo new >volume/file")
        block()
        await_write(other, other.start(UNMOUNT, "/mnt/volume"))
        assert site.fence() == f"refused: an unknown user of {device}"


@pytest.mark.parametrize("set_up", [EXT4, pytest.param(BTRFS, marks=LONG)], ids=["ext4", "btrfs"])
def test_an_unmount_in_progress_is_no_unknown_user(tmp_path, set_up):
    with blockable_site(tmp_path, set_up) as (site, block):
        site.sh("echo new >volume/file")
        block()
        await_write(site, site.start(UNMOUNT, "/mnt/volume"))
        assert site.fence("WRITES") == "killed 0"


# Like WAYS, with the words of the refusal.
DOUBTS = {
    "descriptor in a socket": ("true", IN_TRANSIT, "$D", "", "an unknown user of /dev/loop"),
    "file in an io_uring": (EXT4, REGISTER, VOLUME, "umount --lazy volume", "with io_uring"),
    "io_uring without a descriptor": (EXT4, MAPPED_RING, VOLUME, "", processes.LOCKED),
    "such an io_uring beside another": (EXT4, SECOND_RING, VOLUME, "", processes.LOCKED),
    "namesake of the upper directory": (
        f"mkdir volume/upper; {EXT4}; {ABOVE}", WRITE, TOP, "umount -l volume", f"writes to {TOP}"
    ),
    "namesake of a relative upper directory": (
        f"mkdir upper; {EXT4}; cd volume; {OVERLAY.format('.', '/mnt/top')}",
        WRITE, TOP, "", f"writes to {TOP}",
    ),
    "unmounted overlay": (f"{EXT4}; {ABOVE}", WRITE, TOP, "umount -l top", "storage is unknown"),
    "moved upper directory": (
        f"{EXT4}; {ABOVE}", WRITE, TOP, "mount --move volume middle", f"writes to {TOP}"
    ),
    "hidden upper directory": (
        f"{EXT4}; {ABOVE}", MAP, TOP, "umount --lazy volume", f"writes to {TOP}"
    ),
    "unmounted btrfs": (BTRFS, WRITE, VOLUME, "umount --lazy volume", "storage is unknown"),
}  # fmt: skip


@pytest.mark.parametrize("way", cases(DOUBTS))
def test_a_doubt_is_reported_until_its_program_has_ended(site, way):
    set_up, does, path, afterwards, words = DOUBTS[way]
    site.sh(set_up)
    writer = site.start(does, path)
    site.sh(afterwards or "true")
    answer = site.fence()
    assert answer.startswith("refused:")
    assert words in answer
    assert ask(writer) == "alive"
    ask(writer, "os._exit(0)")
    block_until(lambda: site.fence() == "killed 0", "the doubt is gone")


FIND = """
from vastskyd.kernel.stacks import processes
from vastskyd.kernel.stacks.stack import Stack
def find():
    users = processes.users(Stack([os.path.basename(path)]))
    return sum(bool(each.writes or each.doubt) for each in users)
serve()
"""


def searcher(site):
    process = site.space.start(sys.executable, "-c", PROGRAM + FIND, site.device)
    assert process.stdout.readline() == "ready\n"
    return process


def test_a_busy_ring_is_never_overlooked(site):
    site.sh(EXT4)
    site.start(BUSY_RING, VOLUME)
    assert ask(searcher(site), "{find() for _ in range(10)}") == "{1}"


def test_a_busy_ring_of_another_file_system_blocks_nothing_for_long(site):
    site.sh(f"{EXT4}; touch other/file")
    bystander = site.start(BUSY_RING, "/mnt/other/file")
    block_until(lambda: site.fence() == "killed 0", "the ring has answered")
    assert ask(bystander) == "alive"


def test_an_inherited_mapping_of_a_ring_is_a_doubt_only_if_the_ring_writes(site):
    site.sh(f"{EXT4}; touch other/file")
    site.start(FORKED_RING, "/mnt/other/file")
    assert site.fence(change="stacks.file_systems.shut_down = id") == "killed 0"
    site.start(FORKED_RING, VOLUME)
    assert processes.LOCKED in site.fence()


def test_the_loop_device_of_a_wreck_is_not_stored_on_the_root_of_a_container(site):
    site.sh(EXT4)
    site.start("os.unshare(os.CLONE_NEWNS); os.chroot(path); serve()", "/mnt/volume")
    with nobody_looks_for_one(), memory_loops.zeros(WRECK_FILE, MIB):
        assert ask(searcher(site), "Stack([os.path.basename(path)]).backed_loops") == "{}"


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


HANG = "import threading; hang = lambda *_: threading.Event().wait(); "
# What gives no answer during the search, and the words of the refusal.
SILENCES = {
    "ring": ("stacks.rings.parse = lambda _: None", processes.LOCKED),
    "descriptors": (
        "stacks.processes._targets = lambda _: os.listdir('/dev/null')", "does not show its files"
    ),
    "loop device": (f"{HANG}stacks.stack._ask_loop = stacks.stack.locate = hang", "not answer"),
    "overlay": (f"{HANG}stacks.stack.capacity = hang", "whose storage is unknown"),
}  # fmt: skip


@pytest.mark.parametrize("silent", SILENCES)
def test_a_missing_answer_is_a_doubt_until_it_arrives(site, silent):
    change, words = SILENCES[silent]
    site.sh(f"""{EXT4}; mkdir other/upper other/work; {OVERLAY.format("/mnt/other", "top")}
        touch top/file""")
    bystander = site.start(f"new_ring(); {WRITE}", TOP)
    site.sh("umount --lazy top")
    assert words in site.fence(change=change)
    assert site.fence() == "killed 0"
    assert ask(bystander) == "alive"


@pytest.mark.long
def test_a_covered_btrfs_is_reported_until_it_is_uncovered(site):
    site.sh(BTRFS)
    writer = site.start(WRITE, VOLUME)
    site.sh("mount -t tmpfs none volume")
    assert site.fence() == f"refused: a Btrfs whose mounts are hidden, on {site.device}"
    site.sh("umount volume")
    assert site.fence() == "killed 1"
    assert not ask(writer)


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


REFRESH = """
from vastskyd.kernel.stacks.stack import Stack
stack = Stack([os.path.basename(path)])
serve()
"""
IS_INCLUDED = "any(each.point == '/mnt/top' for each in stack.refreshed().mounts[1])"


@pytest.mark.long
@pytest.mark.parametrize("layer", [OVERLAY, IMAGE], ids=["overlay", "loop"])
def test_a_reused_number_does_not_join_another_file_system_to_the_stack(site, layer):
    site.sh(f"{EXT4}; mkdir other/upper other/work; {layer.format('/mnt/volume', 'top')}")
    search = site.space.start(sys.executable, "-c", PROGRAM + REFRESH, site.device)
    assert search.stdout.readline() == "ready\n"
    assert ask(search, IS_INCLUDED) == "True"
    site.sh(f"umount top; {layer.format('/mnt/other', 'top')}")
    assert ask(search, IS_INCLUDED) == "False"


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
            assert "a mapped file that cannot be identified" in Site(site.space, device).fence()
    finally:
        site.sh("fsfreeze --unfreeze volume")


@pytest.mark.long
def test_the_stalled_writers_of_two_volumes_do_not_protect_each_other(site, tmp_path_factory):
    site.sh(f"{EXT4}; sync --file-system volume")
    with loop_device(tmp_path_factory.mktemp("second"), 32 * MIB) as device:
        site.sh(f"mkdir second; mkfs.ext4 -q {device}; mount {device} second")
        site.sh("head -c 4096 /dev/zero >second/file; sync --file-system second")
        programs = [site.start(STALL, path) for path in (VOLUME, "/mnt/second/file")]
        site.sh("fsfreeze --freeze volume; fsfreeze --freeze second")
        try:
            for program in programs:
                ask(program, "meanwhile(libc.memset, address, 1, 1)")
                ask(program, "meanwhile(libc.mprotect, address, 4096, mmap.PROT_READ)")
            assert processes.STALLED in site.fence()
            assert processes.STALLED not in Site(site.space, device).fence()
            assert processes.STALLED not in site.fence()
        finally:
            site.sh("fsfreeze --unfreeze volume; fsfreeze --unfreeze second; umount --lazy second")


def test_a_process_that_stalls_after_the_first_search_keeps_the_writes_blocked(
    tmp_path, monkeypatch
):
    stalled = processes.User(os.getpid() + 1, "late", doubt=processes.STALLED)
    searches = iter([[], [stalled]])
    monkeypatch.setattr(processes, "users", lambda stack: next(searches))
    monkeypatch.setattr(processes, "is_dying", lambda pid: False)
    monkeypatch.setattr(kill_writers.opens, "open_count", lambda name: 1)
    monkeypatch.setattr(kill_writers.opens, "unexplained", lambda *_: [])
    with loop_device(tmp_path, MIB) as device, pytest.raises(UnstoppableError, match="late"):
        kill_writers.end_writers(Path(device).name, AtRisk.FLUSHES)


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


def put(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def test_the_kernels_servers_are_named(tmp_path, monkeypatch):
    """The guest tests use real ones."""
    for name in ("_LIO", "_NVMET", "_KSMBD"):
        monkeypatch.setattr(servers, name, tmp_path / name)
    # In a container, init may have another /dev.
    monkeypatch.setattr(servers, "resolve", lambda path: locate(Path(path)))
    monkeypatch.setattr(Stack, "may_have", lambda stack, path: stack.has(locate(Path(path))))
    with loop_device(tmp_path, MIB) as device:
        number = os.stat(device).st_rdev
        major, minor = os.major(number), os.minor(number)
        for store in ("iblock_1/lun", "iblock_8885/volume-0123"):
            put(tmp_path / "_LIO" / store / "info", f"Major: {major} Minor: {minor}  CLAIMED")
        put(tmp_path / "_LIO/iblock_1/other/info", "Major: 4095 Minor: 1  CLAIMED")
        put(tmp_path / "_NVMET/nqn.own/namespaces/1/device_path", device)
        put(tmp_path / "_KSMBD", "2 running 445 0")
        found = servers.servers(Stack([Path(device).name]))
    assert {each.device for each in found} == {f"{major}:{minor}"}
    assert [each.name for each in found] == ["the LIO backstore lun", "", "the NVMe target nqn.own"]


def test_links_go_down_although_one_has_vanished(site):
    site.sh("ip link add one type veth peer name two; ip link set one up; ip link set two up")
    code = (
        "import socket; from vastskyd.kernel import networks; found = socket.if_nameindex();"
        " socket.if_nameindex = lambda: [(99, 'gone'), *found]; networks.set_links_down()"
    )
    site.space.run(sys.executable, "-c", code)
    assert [line.split()[0] for line in site.sh("ip -brief link show up").splitlines()] == ["lo"]
