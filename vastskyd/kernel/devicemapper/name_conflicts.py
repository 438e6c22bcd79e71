"""Explains which device has a name that a volume needs, and how to free the name."""

import re

from vastskyd.kernel import sysfs
from vastskyd.model.device_names import UUID_PREFIX, volume_device, volume_dm_name
from vastskyd.model.errors import ConflictError, ExistsError, VastskyError

# kpartx names a partition after its disk's device, and marks it so (kpartx/devmapper.c).
_PARTITION = re.compile(r"part(\d+)-(.+)")
_VOLUMES = volume_dm_name("")


def taken(name: str, by: str, wanted: str) -> VastskyError:
    """Returns the error for a name that the device `by` has and the device `wanted` needs, both
    given as device-mapper UUIDs. It is a ConflictError if an older attachment has the name, which
    resolves automatically, and an ExistsError if an administrator has to act.
    """
    if by.startswith(UUID_PREFIX):
        return ConflictError(f"the device {name} exists as {by!r}, not {wanted}")
    partition = _PARTITION.fullmatch(by)
    disk = None if partition is None else _named(partition[2])
    if partition is None or disk is None or not disk.startswith(_VOLUMES):
        return ExistsError(
            f"the device name {name} is taken by a device that vastskyd did not create",
            hint=f"`dmsetup info {name}` shows it, `dmsetup remove {name}` removes it",
        )
    volume = disk.removeprefix(_VOLUMES)
    device = volume_device(volume)
    return ExistsError(
        f"the device name {name} is taken by partition {partition[1]} of volume {volume}, which "
        "kpartx created",
        hint=f"`kpartx -d {device}` removes it; `kpartx -a -p + {device}` gives it another name",
    )


def _named(uuid: str) -> str | None:
    for device in sysfs.names(sysfs.BLOCK):
        if sysfs.attribute(sysfs.BLOCK / device / "dm" / "uuid") == uuid:
            return sysfs.attribute(sysfs.BLOCK / device / "dm" / "name")
    return None
