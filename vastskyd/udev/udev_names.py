"""Reads the persistent names and the serial numbers that udev gives to disks."""

import os
from collections import Counter
from collections.abc import Iterable, Mapping
from pathlib import Path

import msgspec
import pyudev

from vastskyd.kernel import sysfs

_CLASS = Path("/sys/class/block")
_DATABASE = Path("/run/udev/data")
_DIRECTORIES = ("/dev/disk/by-id", "/dev/disk/by-path")

# These links contain only numbers, so links with a model and serial number are preferred.
_WORST = ("wwn-", "nvme-eui.", "nvme-nvme.", "nvme-uuid.", "lvm-pv-uuid-")


def by_preference() -> dict[str, tuple[str, ...]]:
    """Returns the links to each device by its kernel name, the preferred link first: by-id precedes
    by-path. Leaves out links that several devices claim, as two disks with the same serial number
    do: udev may assign them differently after the next boot."""
    found: dict[str, tuple[str, ...]] = {}
    disputed = claimed_twice(_claims())
    for directory in _DIRECTORIES:
        links: dict[str, list[str]] = {}
        for name in sysfs.names(Path(directory)):
            path = f"{directory}/{name}"
            if path in disputed:
                continue
            links.setdefault(os.path.basename(os.path.realpath(path)), []).append(path)
        for device, paths in links.items():
            found[device] = (*found.get(device, ()), *best_first(paths))
    return found


def _claims() -> list[tuple[str, ...]]:
    """Returns the links that each block device claims."""
    return [_entry(name).links for name in sysfs.names(_CLASS)]


def claimed_twice(links: Iterable[Iterable[str]]) -> set[str]:
    """Returns the links that more than one device claims.

    >>> claimed_twice([["/dev/disk/by-id/A", "/dev/disk/by-path/1"], ["/dev/disk/by-id/A"]])
    {'/dev/disk/by-id/A'}
    """
    counts = Counter(link for of_one in links for link in set(of_one))
    return {link for link, count in counts.items() if count > 1}


def best_first(links: list[str]) -> tuple[str, ...]:
    """Sorts the links to a device, the preferred one first.

    >>> best_first(["/dev/disk/by-id/wwn-0x5000", "/dev/disk/by-id/ata-DISK_123"])
    ('/dev/disk/by-id/ata-DISK_123', '/dev/disk/by-id/wwn-0x5000')
    """
    by_worth = sorted(links, key=lambda link: (os.path.basename(link).startswith(_WORST), link))
    return tuple(by_worth)


class UdevProperties(msgspec.Struct, frozen=True):
    """`serial` may be empty. `multipath`: multipathd uses the device as a path to a disk."""

    serial: str = ""
    multipath: bool = False


class _Entry(msgspec.Struct, frozen=True):
    links: tuple[str, ...] = ()
    properties: UdevProperties = UdevProperties()


# A cache of entries, with the version of each file. Reading an entry through libudev is the slowest
# part of inspecting a device.
_read_entries: dict[str, tuple[tuple[int, int], _Entry]] = {}


def udev_properties(kernel_name: str) -> UdevProperties:
    return _entry(kernel_name).properties


def _entry(kernel_name: str) -> _Entry:
    """Returns the device's entry. It is read again only when udev has written a new file for it,
    which happens with each of the device's events."""
    number = sysfs.attribute(f"{_CLASS}/{kernel_name}/dev")
    try:
        status = os.stat(f"{_DATABASE}/b{number}")
    except OSError:  # udev has no entry for the device yet
        _read_entries.pop(kernel_name, None)
        return _Entry()
    version = (status.st_ino, status.st_mtime_ns)
    known = _read_entries.get(kernel_name)
    if known is None or known[0] != version:
        known = _read_entries[kernel_name] = (version, _read_entry(kernel_name))
    return known[1]


def _read_entry(kernel_name: str) -> _Entry:
    try:
        device = pyudev.Devices.from_name(pyudev.Context(), "block", kernel_name)
    except pyudev.DeviceNotFoundError:
        return _Entry()
    return _Entry(tuple(device.device_links), parse_properties(device.properties))


def parse_properties(properties: Mapping[str, str]) -> UdevProperties:
    """Extracts the properties from a device's udev database entry.

    >>> parse_properties({"ID_SERIAL": "S1", "DM_MULTIPATH_DEVICE_PATH": "1"})
    UdevProperties(serial='S1', multipath=True)
    """
    return UdevProperties(
        serial=str(properties.get("ID_SERIAL_SHORT") or properties.get("ID_SERIAL") or ""),
        multipath=properties.get("DM_MULTIPATH_DEVICE_PATH") == "1"
        or properties.get("ID_FS_TYPE") == "mpath_member",
    )
