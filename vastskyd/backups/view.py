"""Runs the FUSE view of a snapshot's pieces in a subprocess.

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


class View:
    """A started view. It loads its libraries while the caller prepares the manifest."""

    def __init__(self, child: "subprocess.Popen[bytes]", device: str, limits: Limits) -> None:
        assert child.stdin and child.stdout  # noqa: S101, PT018 - for mypy
        self._pid, self._input, self._output = child.pid, child.stdin, child.stdout.fileno()
        self._device = device
        self._limits = limits

    def mount(self, encoded_manifest: bytes) -> str:
        """Returns the path of the view. The manifest is one line."""
        with suppress(BrokenPipeError):
            self._input.write(encoded_manifest)
            self._input.flush()
        said = b""
        while not said.endswith(b"ready\n"):
            self._limits.check_cancelled()
            if self._has_output(POLL_MS):
                if not (content := os.read(self._output, 4 * KIB)):
                    raise _mount_error(said.decode(errors="replace"))
                said = (said + content)[-16 * KIB :]
        return f"/proc/{self._pid}/root{_MOUNT_POINT}"

    def check(self) -> None:
        """Raises an error if a read has failed or the view has exited."""
        if not self._has_output(0):
            return
        said = os.read(self._output, 4 * KIB).decode(errors="replace").strip()
        if said.startswith("at byte "):
            raise DeviceError(
                f"cannot read {self._device} {said.splitlines()[0]}",
                hint="check `vastskyctl status` and `journalctl -k`, then try again",
            )
        raise DeviceError(
            f"the process that reads {self._device} for restic has exited",
            hint="check `journalctl -k` for a lack of memory, then try again",
        )

    def is_blocked(self) -> bool:
        """Whether it is waiting for the device, for example while the volume's I/O is queued."""
        return process_status(self._pid)[0] == "D"

    def _has_output(self, timeout_ms: int) -> bool:
        poll = select.poll()
        poll.register(self._output, select.POLLIN)
        return bool(poll.poll(timeout_ms))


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
        server = [sys.executable, "-m", "vastskyd.backups.view_server", str(fd), _MOUNT_POINT]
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
        yield View(child, device, limits)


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
