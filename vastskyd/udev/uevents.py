"""Receives kernel and udev events for block devices that are added, changed or removed."""

import errno
import logging
import os
import socket
from contextlib import suppress

import pyudev

from vastskyd.ports.host import ALL_DEVICES
from vastskyd.udev.disk_events import DiskEvents

log = logging.getLogger(__name__)

_BUFFER_BYTES = 8 * 1024 * 1024
_EVENTS_PER_CALL = 256  # so that a flood of events does not block the event loop


class Uevents:
    """Monitors the kernel's events, which arrive first, and udev's, which follow once its rules
    have created the links."""

    disks_changed = True
    """Set when a disk may have been added, removed, changed or claimed. Initially True, because
    earlier events are unknown."""

    def __init__(self, buffer_bytes: int = _BUFFER_BYTES) -> None:
        self.devices: set[str] = set()
        """Collects the paths of the devices with events, or ALL_DEVICES."""
        self._disk_events = DiskEvents()
        context = pyudev.Context()
        self._monitors = {
            source: _start_monitor(context, source, buffer_bytes) for source in ("kernel", "udev")
        }

    def filenos(self) -> list[int]:
        """Returns the file descriptors that become readable when there are events."""
        return [monitor.fileno() for monitor in self._monitors.values()]

    def take(self) -> bool:
        """Reads pending events. Returns True if there was one, or if events were lost."""
        received = [self._read(source) for source in self._monitors]
        return any(received)

    def close(self) -> None:
        self._monitors.clear()  # a monitor closes its socket when it is released

    def _read(self, source: str) -> bool:
        monitor = self._monitors[source]
        for count in range(_EVENTS_PER_CALL):
            try:
                device = monitor.poll(timeout=0)
                if device is None:
                    return count > 0
                name, properties = device.sys_name, device.properties
                self.devices.add(f"/dev/{name}")
                self.disks_changed |= self._disk_events.concerns_disks(source, name, properties)
            except UnicodeDecodeError:  # not one of vastskyd's devices
                self.disks_changed = True
            except OSError as error:
                if (error.errno or _take_socket_error(monitor)) != errno.ENOBUFS:
                    raise
                log.warning("some uevents were lost; rescanning all block devices")
                self.disks_changed = True
                self.devices.add(ALL_DEVICES)
        return True


def _start_monitor(context: pyudev.Context, source: str, buffer_bytes: int) -> pyudev.Monitor:
    monitor = pyudev.Monitor.from_netlink(context, source)
    monitor.filter_by("block")
    with suppress(OSError):  # without CAP_NET_ADMIN, the size is capped at net.core.rmem_max
        monitor.set_receive_buffer_size(buffer_bytes)
    monitor.start()
    return monitor


def _take_socket_error(monitor: pyudev.Monitor) -> int:
    """Returns and clears the socket's pending error.

    After a buffer overrun, Monitor.poll raises an OSError without an errno and does not read from
    the socket, so it would fail in the same way forever.
    """
    with socket.socket(fileno=os.dup(monitor.fileno())) as duplicate:
        return duplicate.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
