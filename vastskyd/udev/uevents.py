"""Receives kernel and udev events for block devices that are added, changed or removed."""

import errno
import logging
import os
import socket
from collections.abc import Mapping
from contextlib import suppress

import pyudev

from vastskyd.ports.host import ALL_DEVICES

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
                self.devices.add(f"/dev/{device.sys_name}")
                self.disks_changed |= concerns_disks(source, device.sys_name, device.properties)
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


def concerns_disks(source: str, kernel_name: str, properties: Mapping[str, str]) -> bool:
    """Returns whether a block device event requires a rescan of this host's disks.

    Events for vastskyd's own devices do not: each volume causes several, and a scan is slow.
    Another program's device-mapper or md device may have claimed a disk. Only udev's event, which
    follows the kernel's, identifies the owner.
    """
    if kernel_name.startswith("nbd"):
        return False
    if not kernel_name.startswith(("dm-", "md")):
        return True
    if source != "udev":
        return False
    is_internal = properties.get("VASTSKY_INTERNAL") == "1"  # set by our udev rules
    return not is_internal and not properties.get("DM_UUID", "").startswith("VASTSKY-")
