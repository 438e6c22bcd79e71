"""Raises the uevents of device-mapper and md devices that appear and go, as udev passes them on.

They follow Linux 6.12 (drivers/md/dm-ioctl.c, dm.c and md.c) and LVM's 55-dm.rules. Not simulated:
the change event that udev makes up when a disk is closed after a write.
"""

from collections.abc import Callable, Iterator
from typing import Any

from vastskyd.udev.disk_events import DiskEvents

_Event = dict[str, str]


class BlockTable[B](dict[str, B]):
    """A kernel's block devices by name. `disks_changed` is called for each event after which
    vastskyd would scan the disks."""

    def __init__(self, disks_changed: Callable[[], None]) -> None:
        super().__init__()
        self._disks_changed = disks_changed
        self._events = DiskEvents()

    def __setitem__(self, name: str, block: B) -> None:
        self._raise(name, _started(name, block, is_new=name not in self))
        super().__setitem__(name, block)

    def __delitem__(self, name: str) -> None:
        self._raise(name, _removed(name, super().pop(name)))

    def pop(self, name: str, *default: Any) -> Any:
        if name in self:
            self._raise(name, _removed(name, self[name]))
        return super().pop(name, *default)

    def _raise(self, name: str, events: Iterator[_Event]) -> None:
        for event in events if name.startswith(("dm-", "md")) else ():
            if self._events.concerns_disks("udev", name, {"DEVTYPE": "disk"} | event):
                self._disks_changed()


def _owner(name: str, block: object) -> _Event:
    if name.startswith("md"):
        return {"VASTSKY_INTERNAL": "1"}
    return {"DM_UUID": getattr(block, "uuid", "")}


def _started(name: str, block: object, *, is_new: bool) -> Iterator[_Event]:
    if is_new:
        yield {"ACTION": "add"}  # before it has a live table, or members
    yield {"ACTION": "change"} | _owner(name, block)


def _removed(name: str, block: object) -> Iterator[_Event]:
    yield {"ACTION": "remove"} | _owner(name, block)
    if name.startswith("dm-"):
        yield {"ACTION": "remove"}
