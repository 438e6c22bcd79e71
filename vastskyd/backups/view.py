"""Runs a FUSE view of a device's pieces in a subprocess.

The subprocess has a private mount namespace, so no mount can outlive it and no other program sees
the data. restic is started in the view, through /proc/PID/root.
"""

import os
import select
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

import vastskyd
from vastskyd.backups.process import POLL_MS, Limits, kill_group, process_status
from vastskyd.model.errors import DeniedError, DeviceError, InvalidError, VastskyError
from vastskyd.model.units import KIB

# Any directory would do that always exists and that the subprocess does not use.
_MOUNT_POINT: Final = "/dev/shm"  # noqa: S108


class Server:
    """A started FUSE server. It loads its libraries until `mount` is called."""

    def __init__(self, child: "subprocess.Popen[bytes]", limits: Limits) -> None:
        assert child.stdin and child.stdout  # noqa: S101, PT018 - for mypy
        self._pid, self._input, self._output = child.pid, child.stdin, child.stdout.fileno()
        self._limits = limits

    def mount(self, line: bytes) -> str:
        """Sends the line that describes the file system, and returns its path."""
        self._send(line)
        said = b""
        while not said.endswith(b"ready\n"):
            self._limits.check_cancelled()
            if (content := self._receive(POLL_MS)) == b"":
                raise _mount_error(said.decode(errors="replace"))
            said = (said + (content or b""))[-16 * KIB :]
        return f"/proc/{self._pid}/root{_MOUNT_POINT}"

    def is_blocked(self) -> bool:
        """Whether it is waiting for the device, for example while the volume's I/O is queued."""
        with suppress(OSError):  # it is exiting
            threads = Path(f"/proc/{self._pid}/task").iterdir()
            return any(process_status(int(each.name))[0] == "D" for each in threads)
        return False

    def _send(self, line: bytes) -> None:
        with suppress(BrokenPipeError):
            self._input.write(line)
            self._input.flush()

    def _receive(self, timeout_ms: int) -> bytes | None:
        """Returns None if there is no output yet, and no bytes after the exit."""
        poll = select.poll()
        poll.register(self._output, select.POLLIN)
        return os.read(self._output, 64 * KIB) if poll.poll(timeout_ms) else None


class View(Server):
    """The read-only view of a snapshot, which its manifest describes."""

    def __init__(self, child: "subprocess.Popen[bytes]", device: str, limits: Limits) -> None:
        super().__init__(child, limits)
        self._device = device

    def check(self) -> None:
        """Raises an error if a read has failed or the view has exited."""
        if (content := self._receive(0)) is None:
            return
        said = content.decode(errors="replace").strip()
        if said.startswith("at byte "):
            raise DeviceError(
                f"cannot read {self._device} {said.splitlines()[0]}",
                hint="check `vastskyctl status` and `journalctl -k`, then try again",
            )
        raise DeviceError(
            f"the process that reads {self._device} for restic has exited",
            hint="check `journalctl -k` for a lack of memory, then try again",
        )


@contextmanager
def open_view(device: str, size_bytes: int, limits: Limits) -> Iterator[View]:
    with ExitStack() as stack:
        try:
            fd = os.open(device, os.O_RDONLY | os.O_CLOEXEC)
            stack.callback(os.close, fd)
            actual_bytes = os.lseek(fd, 0, os.SEEK_END)
        except PermissionError:
            raise DeniedError(f"reading {device} requires root") from None
        except OSError as error:
            raise DeviceError(f"cannot open {device}: {error.strerror}") from None
        if actual_bytes < size_bytes:
            raise InvalidError(f"{device} has {actual_bytes} bytes, not {size_bytes}")
        yield View(start_server(stack, "view_server", fd), device, limits)


def start_server(stack: ExitStack, module: str, fd: int) -> "subprocess.Popen[bytes]":
    """Starts a server for a device. Closing the stack kills it."""
    server = [sys.executable, "-m", f"vastskyd.backups.{module}", str(fd), _MOUNT_POINT]
    try:
        child = subprocess.Popen(
            # As a slave, the namespace follows the unmounts of the host.
            ["unshare", "--mount", "--propagation=slave", "--", *server],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            pass_fds=[fd],
            cwd=Path(vastskyd.__file__).parent.parent,
            env=os.environ | {"LC_ALL": "C.UTF-8"},
            process_group=0,
        )
    except OSError as error:
        raise DeviceError(f"cannot start unshare: {error}") from None
    stack.callback(kill_group, child)
    return child


def _mount_error(said: str) -> VastskyError:
    if "ModuleNotFoundError" in said:
        return DeviceError(
            "creating backups needs pyfuse3",
            hint="install the package python3-pyfuse3 on this host; on Fedora or with pip, see"
            " the installation guide",
        )
    lines = said.strip().splitlines() or ["the process exited"]
    reason = next((each for each in lines if each.startswith(("fuse", "unshare"))), lines[-1])
    return DeviceError(
        f"cannot mount the FUSE view of the snapshot: {reason}",
        hint="creating backups needs root and /dev/fuse: try `modprobe fuse`",
    )
