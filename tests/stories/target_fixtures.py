"""Connects a simulated head to the real ServedVolumes, which runs its commands on a `Head`."""

import asyncio
import fcntl
import os
import signal
import struct
import subprocess
import time
from collections.abc import Awaitable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path

from msgspec.structs import replace

from tests.kernel.loops import attached
from tests.stories.head_fixtures import RELAY, Head
from tests.waiting import HANG_LIMIT_S
from vastskyd.kernel.mounts import is_claimed
from vastskyd.kernel.subprocesses import Outcome
from vastskyd.model.errors import DeviceError
from vastskyd.ports.volume_target import ServedVolume, ServiceStatus
from vastskyd.services.directory import ROOT
from vastskyd.services.target import ServedVolumes
from vastskyd.services.units.polled_units import INVOCATIONS
from vastskyd.services.units.systemd import Systemd
from vastskyd.simulator.kernel.volume_target import FakeVolumeTarget

_HEAD: ContextVar[Head] = ContextVar("head")
# EXT4_IOC_SHUTDOWN, which is also XFS_IOC_GOINGDOWN, with NOLOGFLUSH.
_SHUTDOWN, _WITHOUT_FLUSH = 0x8004587D, struct.pack("I", 2)
_HELD = "mounted elsewhere"


async def on_head[T](head: Head, call: Awaitable[T]) -> T:
    """Makes `run_on_head` run the call's commands on this head."""
    _HEAD.set(head)
    return await call


async def run_on_head(argv: Sequence[str], timeout_s: float, *, ok=(0,), **_) -> Outcome:
    """Replaces `subprocesses.run`. A command takes virtual time only while it waits at a gate."""
    head, now_s = _HEAD.get(), asyncio.get_running_loop().time
    words = [word.removeprefix(str(head.path(""))) for word in argv]
    deadline_s, hang_s = now_s() + timeout_s, time.monotonic() + HANG_LIMIT_S
    with head.start(*words) as process:
        try:
            while now_s() < deadline_s:
                with suppress(subprocess.TimeoutExpired):
                    outputs = process.communicate(timeout=0.01)
                    outcome = Outcome(tuple(words), process.returncode, *outputs)
                    if outcome.status not in ok:
                        raise outcome.failure()
                    return outcome
                if _is_job(words) and any(map(head.waits_at_gate, words)):
                    await asyncio.sleep(2)
                    hang_s = time.monotonic() + HANG_LIMIT_S
                assert time.monotonic() < hang_s, f"{words} hangs"
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
    raise DeviceError(f"`{' '.join(words)}` did not finish within {timeout_s:g} s")


def _is_job(words: Sequence[str]) -> bool:
    return words[1] in ("start", "stop", "reload") and "--no-block" not in words


class HeadSystemd(Systemd):
    def __init__(self, head: Head) -> None:
        super().__init__(head.path(RELAY))

    async def run(self, command):
        """`systemd-run --wait` would need a message bus."""
        once = ("systemd-run", "--quiet", "--collect", "--service-type=oneshot")
        await run_on_head((*once, "--", *command), HANG_LIMIT_S)

    async def peek(self, units):
        return _in_real_loop(super().peek(units))

    async def settings(self, units):
        return _in_real_loop(super().settings(units))


def _in_real_loop(call):
    """The simulation's loop has no sockets. Like a command, this takes no virtual time."""
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(asyncio.run, call).result()


class Images:
    """Keeps each volume in a file, which each attachment gets as a loop device of its own."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._devices: dict[tuple[Head, str], tuple[str, ExitStack]] = {}

    def _image(self, volume: str, size_bytes: int) -> Path:
        image = self._directory / f"{volume}.img"
        image.touch()
        os.truncate(image, max(size_bytes, image.stat().st_size))
        return image

    @contextmanager
    def mapped(self, head: Head, volume: str, size_bytes: int) -> Iterator[str]:
        """Gives a head the device of a volume that is not served."""
        with attached(self._image(volume, size_bytes)) as device:
            head.add_device(device)
            yield device

    def device(self, head: Head, volume: str) -> str:
        return self._devices[head, volume][0] if (head, volume) in self._devices else ""

    def attach(self, head: Head, volume: ServedVolume) -> str:
        image = self._image(volume.volume, volume.size_bytes)
        if device := self.device(head, volume.volume):
            subprocess.run(["losetup", "--set-capacity", device], check=True)
            return device
        for other, each in self._devices:
            if each == volume.volume:
                self._fail_io(other, each)
        stack = ExitStack()
        device = stack.enter_context(attached(image))
        self._devices[head, volume.volume] = device, stack
        head.add_device(device)
        return device

    def detach(self, head: Head, volume: str) -> None:
        if (head, volume) in self._devices:
            self._devices.pop((head, volume))[1].close()

    def power_cut(self, head: Head) -> None:
        volumes = [volume for each, volume in self._devices if each is head]
        for volume in volumes:
            self._fail_io(head, volume)
        head.power_off()
        for volume in volumes:
            self.detach(head, volume)

    def _fail_io(self, head: Head, volume: str) -> None:
        """Discards what the head has not written. This works for ext4 and XFS."""
        found = head.sh(f"findmnt -nfo TARGET --source {self.device(head, volume)} || true")
        if found:
            with suppress(OSError), ExitStack() as stack:  # it is shut down already
                stack.callback(os.close, top := os.open(head.path(found), os.O_RDONLY))
                fcntl.ioctl(top, _SHUTDOWN, _WITHOUT_FLUSH)


class _NoIscsi:
    async def served(self, known):
        return ()

    async def disconnect(self, volume):
        pass


class RealTarget(FakeVolumeTarget):
    """Serves mounts without a floating address. The simulated device stays open for as long as the
    loop device is in use. The readiness of standby heads remains simulated."""

    def __init__(self, head: Head, images: Images, *ports) -> None:
        super().__init__(*ports)
        self._head, self._images = head, images
        self._served_volumes: ServedVolumes | None = None

    @property
    def _real(self) -> ServedVolumes:
        if self._served_volumes is None:
            root, proc = self._head.path(str(ROOT)), self._head.path("/proc")
            links = self._head.path(str(INVOCATIONS))
            self._served_volumes = ServedVolumes(
                _NoIscsi(), HeadSystemd(self._head), root, proc, invocations=links
            )
        return self._served_volumes

    async def _on_head[T](self, call: Awaitable[T]) -> T:
        return await on_head(self._head, call)

    async def served(self):
        known = self._kernel.served
        found = await self._on_head(self._real.served()) if known else ()
        return tuple(replace(e, device=e.device and known[e.volume].device) for e in found)

    async def status(self, volume):
        is_known = volume in self._kernel.served
        return await self._on_head(self._real.status(volume)) if is_known else ServiceStatus()

    async def inspect_mount_points(self, paths):
        return await self._real.inspect_mount_points(paths) if self._head.is_booted else []

    async def conditions(self):
        return await self._real.conditions() if self._head.is_booted else ()

    async def sealed(self):
        return await self._real.sealed() if self._head.is_booted else ()

    async def guard(self, conditions, sealed):
        if not self._head.is_booted:
            return await super().guard((), ())
        return await self._on_head(self._real.guard(conditions, sealed))

    async def pending(self, volume):
        return await self._on_head(self._real.pending(volume))

    async def serve(self, volume):
        assert volume.serving.mount is not None
        assert not volume.serving.address
        self._record(volume)
        device = self._images.attach(self._head, volume)
        return await self._on_head(self._real.serve(replace(volume, device=device)))

    async def disconnect(self, volume):
        if self._kernel.served:
            await self._on_head(self._real.disconnect(volume))
        await super().disconnect(volume)

    async def stop(self, volume):
        steps = self._kernel.steps.get(volume.volume)
        if steps is None:
            return
        device = self._images.device(self._head, volume.volume)
        await self._on_head(self._real.stop(replace(volume, device=device)))
        blocks = [block for block, _ in steps.opened]
        await super().stop(volume)
        if steps.cut or not is_claimed(device):
            self._images.detach(self._head, volume.volume)
        else:
            blocks[0].open(_HELD)
            self._kernel.spawn(self._release(blocks[0], volume.volume, device))

    async def _release(self, block, volume: str, device: str) -> None:
        while volume not in self._kernel.served and is_claimed(device):  # noqa: ASYNC110
            await asyncio.sleep(0.5)
        if volume not in self._kernel.served:
            self._images.detach(self._head, volume)
        block.close(_HELD)
