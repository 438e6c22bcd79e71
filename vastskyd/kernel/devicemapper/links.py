"""Waits for the links that udev creates for volumes and snapshots."""

import asyncio
import os

from vastskyd.model.device_names import (
    SnapshotDeviceName,
    UseName,
    VolumeDeviceName,
    snapshot_dm_name,
    volume_device,
    volume_dm_name,
)
from vastskyd.model.errors import DeviceError

LINK_TIMEOUT_S = 10.0
_LINK_PAUSE_S = 0.05
_PREFIXES = (volume_dm_name(""), snapshot_dm_name(""))


async def wait(name: str, device: str, dm_uuid: str = "") -> None:
    """Waits until the device's link under /dev exists, since the caller is going to open it.

    With a UUID, also waits for the links by volume id: udev creates links one at a time.
    """
    loop = asyncio.get_running_loop()
    deadline_s = loop.time() + LINK_TIMEOUT_S
    for link in (_by_name(name), *_by_id(dm_uuid)):
        while not _leads_to(link, device):
            if loop.time() > deadline_s:
                raise DeviceError(
                    f"udev has not created {link} within {LINK_TIMEOUT_S:g} s",
                    hint="`journalctl -u systemd-udevd` says why",
                )
            await asyncio.sleep(_LINK_PAUSE_S)


def has(name: str) -> bool:
    """Returns whether the device with this device-mapper name gets a link."""
    return name.startswith(_PREFIXES)


def is_made(name: str, device: str) -> bool:
    return _leads_to(_by_name(name), device)


def _by_id(dm_uuid: str) -> tuple[str, ...]:
    """Returns the links that the udev rules derive from a volume's or snapshot's UUID."""
    if (volume := VolumeDeviceName.parse(dm_uuid) or UseName.parse(dm_uuid)) is not None:
        name = str(volume.volume)
    elif (snapshot := SnapshotDeviceName.parse(dm_uuid)) is not None:
        name = f"{snapshot.volume}@{snapshot.device}"
    else:
        return ()
    return volume_device(f"by-id/{name}"), f"/dev/disk/by-id/vastsky-{name}"


def _leads_to(link: str, device: str) -> bool:
    """Returns whether the link leads to the device. It may be missing, or still lead to a device
    that has been removed, whose number another device may have by now."""
    return os.path.realpath(link) == device


def _by_name(name: str) -> str:
    prefix = next(prefix for prefix in _PREFIXES if name.startswith(prefix))
    return volume_device(name.removeprefix(prefix))
