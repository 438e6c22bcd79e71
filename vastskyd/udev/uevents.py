"""Receives the events of the kernel and of udev about devices that appear, change or disappear."""

import errno
import logging
import re
import socket

log = logging.getLogger(__name__)

_NETLINK_KOBJECT_UEVENT = 15
# The kernel's own events, and udev's, which follow when its rules have created the links.
_GROUPS = 1 | 2
_SO_RCVBUFFORCE = 33
_BUFFER_BYTES = 8 * 1024 * 1024
_DATAGRAM_BYTES = 65536
# A limit, so that a flood of events does not block the event loop.
_DATAGRAMS_AT_ONCE = 1024

_BLOCK = b"SUBSYSTEM=block\0"
_NBD = re.compile(rb"\0DEVNAME=(/dev/)?nbd")
_ON_OTHERS = re.compile(rb"\0DEVNAME=(/dev/)?(dm-|md)")
# As udev's rules mark vastskyd's own devices.
_OURS = re.compile(rb"\0(VASTSKY_INTERNAL=1\0|DM_UUID=VASTSKY-)")
_FROM_UDEV = b"libudev\0"


class Uevents:
    """A netlink socket, which becomes readable when there are events."""

    disks_changed = True
    """Becomes True when a disk may have come, gone, changed, or been taken into use. It begins as
    True, since nothing is known of earlier events."""

    def __init__(self, buffer_bytes: int = _BUFFER_BYTES) -> None:
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_KOBJECT_UEVENT)
        self._socket.setblocking(False)
        try:
            self._socket.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, buffer_bytes)
        except PermissionError:  # then as much as net.core.rmem_max allows
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, buffer_bytes)
        self._socket.bind((0, _GROUPS))

    def fileno(self) -> int:
        return self._socket.fileno()

    def take(self) -> bool:
        """Reads the waiting events. Returns whether block devices have to be looked at: an event
        was about one, or events were lost."""
        changed = False
        for _ in range(_DATAGRAMS_AT_ONCE):
            try:
                datagram = self._socket.recv(_DATAGRAM_BYTES)
            except BlockingIOError:
                return changed
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                log.warning("some uevents were lost; all block devices are scanned again")
                changed = self.disks_changed = True
            else:
                if _BLOCK in datagram:
                    changed = True
                    self.disks_changed = self.disks_changed or concerns_disks(datagram)
        return changed

    def close(self) -> None:
        self._socket.close()


def concerns_disks(event: bytes) -> bool:
    """Returns whether a block device's event can change what is known of this host's disks. Events
    of vastskyd's own devices cannot. It makes and removes several for each volume, and a scan of
    the disks takes long.

    Another program's device may have taken a disk into use. The kernel's event does not say whose
    the device is, but udev's does, which follows it.
    """
    if _NBD.search(event):
        return False
    if not _ON_OTHERS.search(event):
        return True
    return event.startswith(_FROM_UDEV) and not _OURS.search(event)
