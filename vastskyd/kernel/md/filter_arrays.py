"""Starts and finds the arrays of alignment filters: raid0 with one member and no superblock.

Such an array stores nothing, and an I/O error does not change its state (raid0_map_submit_bio in
drivers/md/raid0.c). Another level would not do: Linux 7.0 and 7.1 check a request within one page
only if the queue has `chunk_sectors` (bio_may_need_split in block/blk.h).

These functions may sleep in the kernel, so run them through kernel/call_client.py.
"""

from vastskyd.kernel import sysfs
from vastskyd.kernel.md import array_calls, attributes, mdadm
from vastskyd.model.units import KIB

# md splits requests at this size, as the connections of legs do anyway.
_CHUNK_BYTES = 512 * KIB


def ensure(member: str) -> str:
    """Returns the running array on the member. Both are kernel names."""
    array = attributes.array_of(member)
    if array is not None and sysfs.size_bytes(sysfs.BLOCK / array):
        return array
    stop(member)  # its start was interrupted
    with mdadm.STARTING_FILTER:
        array = f"md{mdadm.free_number(mdadm.FILTER_OFFSET)}"
        array_calls.allocate(array, "none")
        try:
            _start(array, member)
        except OSError:
            array_calls.stop(f"/dev/{array}")
            raise
    return array


def _start(array: str, member: str) -> None:
    settings = {
        "raid_disks": 1,
        "level": "raid0",
        "chunk_size": _CHUNK_BYTES,
        "new_dev": sysfs.device_number(f"/dev/{member}"),
        f"dev-{member}/size": sysfs.size_bytes(sysfs.BLOCK / member) // KIB,
        f"dev-{member}/slot": 0,
        "array_state": "active",
    }
    for attribute, value in settings.items():
        sysfs.write_attribute(attributes.directory(array) / attribute, str(value))


def stop(member: str) -> None:
    """Stops the array on the member, if any. Fails with EBUSY while the array is open."""
    if array := attributes.array_of(member):
        array_calls.stop(f"/dev/{array}")
