"""Waits for any kernel event that concerns volumes or disks.

These are device-mapper events (a path failed), lost connections, changes of md's attributes,
and block devices that appear or disappear. They are counted for each device.
"""

import asyncio
import errno
import os
import select
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from vastskyd.kernel import sysfs
from vastskyd.kernel.devicemapper import ioctl
from vastskyd.kernel.md import attributes
from vastskyd.kernel.md.mdadm import is_adapter
from vastskyd.ports.host import ALL_DEVICES
from vastskyd.ports.transport import Initiator
from vastskyd.udev.uevents import Uevents

_MD_ATTRIBUTES = ("degraded", "sync_action")
# This one changes with every pause in the writes, so only its value "broken" counts.
_ARRAY_STATE = "array_state"
_PENDING_S = 0.5


class KernelEvents:
    """Opens its files on the first `wait`."""

    def __init__(self, initiator: Initiator) -> None:
        self._initiator = initiator
        self._changed = asyncio.Event()
        self._epoll: select.epoll | None = None
        self._handlers: dict[int, Callable[[], bool]] = {}
        self._uevents: Uevents | None = None
        self._control: int | None = None
        self._md: dict[str, list[int]] = {}
        self._rereads: dict[str, asyncio.TimerHandle] = {}
        self._counts: Counter[str] = Counter()
        self._initiator_fd: int | None = None
        self._error: Exception | None = None

    async def wait(self, timeout_s: float) -> bool:
        """Returns True if there was an event since the last call, and False after `timeout_s`. If a
        source fails, raises its error; the next call opens all sources again."""
        self._open()
        self._watch_initiator()
        try:
            async with asyncio.timeout(timeout_s):
                await self._changed.wait()
        except TimeoutError:
            return False
        self._changed.clear()
        if self._error is not None:
            error, self._error = self._error, None
            self.close()
            raise error
        return True

    def note(self, device: str) -> None:
        self._counts[device] += 1
        self._changed.set()

    def counts(self) -> dict[str, int]:
        """Returns the number of events of each device, including those that are still queued."""
        if self._epoll is None or self._error is not None:
            self._counts[ALL_DEVICES] += 1
        else:
            self._handle_events()
        return dict(self._counts)

    def disks_changed(self) -> bool:
        """Returns whether a disk may have changed since the last call."""
        if self._uevents is None:
            return True
        changed, self._uevents.disks_changed = self._uevents.disks_changed, False
        return changed

    def close(self) -> None:
        if self._epoll is None:
            return
        asyncio.get_running_loop().remove_reader(self._epoll.fileno())
        for array in list(self._md):
            self._unwatch_md(array)
        if self._uevents is not None:
            self._uevents.close()
        if self._control is not None:
            os.close(self._control)
        self._epoll.close()
        self._epoll = self._uevents = self._control = self._initiator_fd = None
        self._handlers.clear()

    def _open(self) -> None:
        if self._epoll is not None:
            return
        self._uevents = Uevents()  # first, so that the next call retries if it fails
        # sysfs attributes signal changes only with EPOLLPRI, which asyncio does not support. All
        # files are therefore in a separate epoll instance, which asyncio watches.
        self._epoll = select.epoll()
        asyncio.get_running_loop().add_reader(self._epoll.fileno(), self._handle_events)
        for fd in self._uevents.filenos():
            self._watch(fd, select.EPOLLIN, partial(self._handle_uevents, self._uevents))
        self._watch_md(ALL_DEVICES)
        try:
            self._control = ioctl.open_events()
        except OSError as error:
            # libdevmapper creates the node even if the kernel has no device-mapper.
            if error.errno not in (errno.ENOENT, errno.ENODEV):
                raise
        else:
            self._watch(self._control, select.EPOLLIN, self._handle_dm)

    def _watch(self, fd: int, mask: int, handler: Callable[[], bool]) -> None:
        assert self._epoll is not None  # noqa: S101  # _open came first
        self._epoll.register(fd, mask)
        self._handlers[fd] = handler

    def _watch_initiator(self) -> None:
        fd = self._initiator.event_fd()
        if fd is not None and fd != self._initiator_fd:
            self._initiator_fd = fd
            self._watch(fd, select.EPOLLIN, self._handle_initiator)

    def _watch_md(self, device: str) -> bool:
        """Counts an event. Opens an array's attributes again, since its members may be others."""
        self._counts[device] += 1
        names = [device.removeprefix("/dev/")]
        if device == ALL_DEVICES:
            names = [*self._md, *sysfs.names(sysfs.BLOCK)]
        for array in (name for name in names if name.startswith("md") and not is_adapter(name)):
            self._unwatch_md(array)
            states = (f"dev-{member}/state" for member in attributes.members(array))
            for attribute in (*_MD_ATTRIBUTES, *states):
                with suppress(OSError):  # the array is being started or stopped
                    fd = self._open_md(array, attribute)
                    os.read(fd, 4096)  # an unread attribute counts as changed
                    self._watch(fd, select.EPOLLPRI, partial(self._watch_md, f"/dev/{array}"))
            with suppress(OSError):
                fd = self._open_md(array, _ARRAY_STATE)
                self._is_broken(array, fd)
                self._watch(fd, select.EPOLLPRI, partial(self._handle_state, array, fd))
        return True

    def _open_md(self, array: str, attribute: str) -> int:
        fd = os.open(attributes.directory(array) / attribute, os.O_RDONLY)
        self._md.setdefault(array, []).append(fd)
        return fd

    def _is_broken(self, array: str, fd: int) -> bool:
        """An array that refuses writes shows that only while it is clean. md signals when it
        becomes clean (set_in_sync in drivers/md/md.c), but not the end of "write-pending"."""
        self._cancel_reread(array)
        state = os.pread(fd, 4096, 0).strip()
        if state == b"write-pending":
            loop = asyncio.get_running_loop()
            self._rereads[array] = loop.call_later(_PENDING_S, self._handle_state, array, fd)
        return state == b"broken"

    def _handle_state(self, array: str, fd: int) -> bool:
        try:
            if not self._is_broken(array, fd):
                return False
        except OSError:  # the array is gone, and the file would be ready for ever
            self._watch_md(f"/dev/{array}")
        self.note(f"/dev/{array}")
        return True

    def _cancel_reread(self, array: str) -> None:
        if timer := self._rereads.pop(array, None):
            timer.cancel()

    def _unwatch_md(self, array: str) -> None:
        self._cancel_reread(array)
        for fd in self._md.pop(array, ()):
            self._handlers.pop(fd, None)
            os.close(fd)  # also removes it from the epoll

    def _handle_events(self) -> None:
        assert self._epoll is not None  # noqa: S101  # _open came first
        try:
            for fd, _mask in self._epoll.poll(0):
                handler = self._handlers.get(fd)
                if handler is not None and handler():
                    self._changed.set()
        except Exception as error:  # noqa: BLE001  # raised by `wait`
            # The epoll stays readable, and would keep the event loop busy.
            asyncio.get_running_loop().remove_reader(self._epoll.fileno())
            self._error = error
            self._changed.set()

    def _handle_uevents(self, uevents: Uevents) -> bool:
        received = uevents.take()
        while uevents.devices:
            self._watch_md(uevents.devices.pop())
        return received

    def _handle_dm(self) -> bool:
        assert self._control is not None  # noqa: S101
        ioctl.arm(self._control)
        return True

    def _handle_initiator(self) -> bool:
        self._initiator.take_events()
        return True
