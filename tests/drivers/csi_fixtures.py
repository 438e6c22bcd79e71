"""Runs vastsky-csi on `vastskyd --simulate`, with a loop device for each attached volume."""

import asyncio
import os
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.drivers.csi_client import call
from tests.requirements import (
    CAP_SYS_ADMIN,
    require_capability,
    require_loop_devices,
    require_program,
)
from tests.waiting import HANG_LIMIT_S
from vastskyd.drivers.csi.__main__ import serve
from vastskyd.drivers.csi.devices import Devices
from vastskyd.drivers.csi.packet_filter import ShareFilter
from vastskyd.drivers.local_host import ThreadedHost
from vastskyd.kernel.subprocesses import run
from vastskyd.model.api import requests, views


@dataclass
class Driver:
    folder: Path
    pid: int

    @property
    def socket(self) -> Path:
        return self.folder / "csi.sock"

    def __call__(self, method: str, /, **fields: Any) -> Any:
        return call(self.socket, method, **fields)

    def inside(self, path: object) -> Path:
        """Returns the path in the driver's mount namespace."""
        return Path(f"/proc/{self.pid}/root{path}")


@contextmanager
def running_driver() -> Iterator[Driver]:
    """The driver has no network, and its mounts and loop devices disappear with it."""
    require_program("dbus-daemon", "dbus-daemon")
    require_capability(CAP_SYS_ADMIN, "mount file systems")
    require_loop_devices()
    simulate = ("unshare", "--mount", "--net", sys.executable, "-m", "vastskyd", "--simulate", "--")
    with (
        tempfile.TemporaryDirectory() as folder,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as ready,
    ):
        ready.bind(f"{folder}/ready")
        ready.settimeout(HANG_LIMIT_S)
        driver = ("env", f"NOTIFY_SOCKET={folder}/ready", sys.executable, "-m", __name__, folder)
        with subprocess.Popen((*simulate, *driver), cwd=Path(__file__).parents[2]) as process:
            try:
                assert ready.recv(64) == b"READY=1"
                yield Driver(Path(folder), process.pid)
            finally:
                process.terminate()


class LoopHost(ThreadedHost):
    """The contents of a volume are in the file NAME.img. Clones do not get them."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self._folder = folder
        self._open: dict[str, int] = {}

    async def ask(self, request: Any, answer: Any) -> Any:
        found = await super().ask(request, answer)
        if isinstance(request, requests.AttachVolume | requests.DetachVolume | requests.GrowVolume):
            named = requests.ListVolumes(volume=request.volume)
            self._follow(request, (await super().ask(named, views.VolumeList)).volumes[0])
        return found

    def _follow(self, request: Any, volume: views.VolumeView) -> None:
        if volume.service:
            return
        link, image = self._folder / "dev" / volume.name, self._folder / f"{volume.name}.img"
        image.touch()
        os.truncate(image, getattr(request, "size_bytes", volume.size_bytes))
        if isinstance(request, requests.DetachVolume):
            link.unlink()
            os.close(self._open.pop(volume.name))
        elif link.exists():
            _losetup("--set-capacity", link)
        elif isinstance(request, requests.AttachVolume):
            link.symlink_to(_losetup("--find", "--show", image))
            self._open[volume.name] = os.open(link, os.O_RDONLY)
            _losetup("--detach", link)  # takes effect with the last close

    def has_device(self, volume: str) -> bool:
        return volume in self._open


class LocalDevices(Devices):
    """A simulated share has no server, so an empty tmpfs stands for it."""

    async def mount_share(self, source: str, path: Path, flags: Sequence[str]) -> None:
        await self._mount(source, path, "tmpfs", ("X-mount.mkdir", *flags))


class LocalFilter(ShareFilter):
    """Only checks the rules, because the driver runs in this machine's network."""

    async def _load(self, script: str) -> None:
        await run(("nft", "--check", "--file", "-"), 20, text=script)


def _losetup(*arguments: str | Path) -> str:
    command = (require_program("losetup", "mount"), *arguments)
    return subprocess.check_output(command, text=True).strip()


if __name__ == "__main__":
    top = Path(sys.argv[1])
    (top / "dev").mkdir()
    host, devices = LoopHost(top), LocalDevices(top / "dev", top / "cgroup")
    asyncio.run(serve(top / "csi.sock", host, devices, LocalFilter(host, top / "shares")))
