"""Starts the arrays of adapters: raid1 with one member and no superblock.

Such an array answers every failed read or write with EIO (call_bio_endio in drivers/md/raid1.c).

These functions may sleep in the kernel, so run them through kernel/call_client.py.
"""

from vastskyd.kernel import sysfs
from vastskyd.kernel.md import array_calls, attributes, mdadm
from vastskyd.model.units import KIB


def start(member: str) -> str:
    """Starts an array on the member, and returns it. Both are kernel names."""
    with mdadm.reserved(mdadm.ADAPTER_OFFSET) as array:
        array_calls.allocate(array, "none")
        try:
            _configure(array, member)
        except BaseException as error:
            array_calls.stop_after(error, array)
            raise
    return array


def _configure(array: str, member: str) -> None:
    size_kib = sysfs.size_bytes(sysfs.BLOCK / member) // KIB
    settings = (
        ("md/raid_disks", 1),
        ("md/level", "raid1"),
        ("md/new_dev", sysfs.device_number(f"/dev/{member}")),
        (f"md/dev-{member}/size", size_kib),
        (f"md/dev-{member}/slot", 0),
        ("md/component_size", size_kib),
        ("md/resync_start", "none"),
        ("md/array_state", "active"),
        ("md/array_state", "active"),  # with md's parameter start_ro, it has started as read-auto
        ("md/safe_mode_delay", 0),  # there is no superblock to mark clean
        # Other legs would ignore a discard, and then differ.
        ("queue/discard_max_bytes", 0),
    )
    for attribute, value in settings:
        sysfs.write_attribute(sysfs.BLOCK / array / attribute, str(value))


def has_failed_write(array: str, member: str) -> bool:
    """Returns whether the array may refuse all further writes (MD_BROKEN in md_submit_bio).
    `array_state` would show that only while the array is clean."""
    state = sysfs.attribute(attributes.member_directory(array, member) / "state") or ""
    return "write_error" in state.split(",")
