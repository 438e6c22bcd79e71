"""Checks that programs that write to a device are found in /proc and killed, but not readers."""

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.kernel.loops import loop_device, nobody_looks_for_one
from tests.requirements import CAP_SYS_ADMIN, require_capability
from tests.waiting import HANG_LIMIT_S
from vastskyd.kernel import kill_writers
from vastskyd.model.units import MIB

_WRITE = "fd = os.open(path, os.O_WRONLY)"
_READ = "fd = os.open(path, os.O_RDONLY)"
# The file stays mapped after its descriptors are closed.
_MAP = "kept = mmap.mmap(os.open(path, os.O_RDWR), 4096); os.closerange(3, 256)"


@contextmanager
def program(path: Path, does: str) -> Iterator["subprocess.Popen[str]"]:
    code = f"import mmap, os; path = {str(path)!r}; {does}; print(1, flush=True); input()"
    child = subprocess.Popen(
        [sys.executable, "-c", code],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,  # in a chroot, /dev/null can be on the same file system
        text=True,
    )
    assert child.stdout is not None
    child.stdout.readline()
    try:
        yield child
    finally:
        child.kill()
        child.communicate()


def device_under(path: Path) -> frozenset[str]:
    """Returns the "major:minor" of a file's mount and of its file system, which may differ."""
    fd = os.open(path, os.O_RDONLY)
    try:
        mount_id = _field(Path(f"/proc/self/fdinfo/{fd}").read_text(), "mnt_id:")
    finally:
        os.close(fd)
    mounts = [line.split() for line in Path("/proc/self/mountinfo").read_text().splitlines()]
    (number,) = [fields[2] for fields in mounts if fields[0] == mount_id]
    device = path.stat().st_dev
    return frozenset({number, f"{os.major(device)}:{os.minor(device)}"})


def _field(text: str, name: str) -> str:
    return next(line.split()[1] for line in text.splitlines() if line.startswith(name))


def is_found(pid: int, numbers: frozenset[str]) -> bool:
    return kill_writers.writes(pid, kill_writers.Mounts(numbers), numbers)


@pytest.mark.parametrize(("does", "writes"), [(_WRITE, True), (_MAP, True), (_READ, False)])
def test_writers_of_a_file_on_the_device(tmp_path: Path, does: str, writes: bool) -> None:
    path = tmp_path / "file"
    path.write_bytes(bytes(4096))
    with program(path, does) as child:
        assert is_found(child.pid, device_under(path)) == writes
        assert not is_found(child.pid, frozenset({"4095:1"}))


@pytest.mark.parametrize(("does", "ended"), [(_WRITE, True), (_MAP, True), (_READ, False)])
def test_writers_of_the_device_itself(tmp_path: Path, does: str, ended: bool) -> None:
    with loop_device(tmp_path, MIB) as device, program(Path(device), does) as child:
        with nobody_looks_for_one():
            said = kill_writers.end_writers(Path(device).name)
        assert [f"(pid {child.pid})" in each for each in said] == ([True] if ended else [])
        if ended:
            with contextlib.suppress(subprocess.TimeoutExpired):
                child.wait(HANG_LIMIT_S)
        assert child.poll() == (-signal.SIGKILL if ended else None)


@pytest.mark.parametrize(("flags", "writes"), [("O_WRONLY", True), ("O_RDONLY", False)])
def test_writers_of_a_detached_mount(tmp_path: Path, flags: str, writes: bool) -> None:
    """A fenced head detaches the mount of a served volume while it searches for the writers."""
    require_capability(CAP_SYS_ADMIN, "create namespaces")
    does = (
        "import ctypes; assert not ctypes.CDLL(None).unshare(0x20000); "  # CLONE_NEWNS
        "assert not os.system(f'mount --make-rprivate / && mount -t tmpfs none {path}'); "
        f"os.dup2(os.open(path + '/file', os.O_CREAT | os.{flags}), 9); "
        "assert not os.system(f'umount --lazy {path}')"
    )
    with program(tmp_path, does) as child:
        device = os.stat(f"/proc/{child.pid}/fd/9").st_dev
        assert is_found(child.pid, frozenset({f"{os.major(device)}:{os.minor(device)}"})) == writes
        assert not is_found(child.pid, frozenset({"4095:1"}))
