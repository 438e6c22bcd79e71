"""Creates, starts and changes parity arrays through their superblocks and sysfs.

`array` is always a kernel name. These calls may sleep in the kernel, so run them through
kernel/call_client.py.
"""

import contextlib
import os
import time
from functools import lru_cache, partial

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.md import (
    add_leg,
    attributes,
    busy,
    parity_members,
    portable,
    superblock,
    windows,
)
from vastskyd.kernel.md.journal_records import BLOCK_BYTES, BLOCK_SECTORS, Ring
from vastskyd.kernel.md.superblock import ArrayState
from vastskyd.model.errors import BusyError, ConflictError, DeviceError, LateError, VastskyError
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, MIB, SECTOR_BYTES
from vastskyd.ports.md import ParityGeometry

_LOG_OFFSET_BYTES = MIB
# Less than the time limit of `prepare_members`.
_REWIND_S = 20.0


def format_members(
    uuid: str,
    name: str,
    legs: tuple[str, ...],
    journal: str,
    geometry: ParityGeometry,
    *,
    zeroed: bool,
) -> tuple[str, ...]:
    """Writes the superblocks of a new array, and returns its legs."""
    needed = geometry.slots - (windows.PARITY_LEGS[f"raid{geometry.level}"] if zeroed else 0)
    if not needed <= len(legs) <= geometry.slots:
        raise ConflictError(f"array {name} needs {needed} legs to be created, and has {len(legs)}")
    _expect_unused((journal, *legs))
    for leg in legs:
        if add_leg.size_bytes(leg) < MD_DATA_OFFSET_BYTES + geometry.leg_bytes:
            raise DeviceError(f"{leg} is too small for array {name}")
    roles = superblock.with_role(tuple(range(len(legs))), geometry.slots, superblock.JOURNAL)
    state = ArrayState(events=1, roles=roles, resync_from=None if zeroed else 0)
    shared = superblock.of_parity_array(uuid, name, geometry, int(time.time()))
    shared = superblock.with_state(shared, state)
    _format_journal(journal, shared, geometry.slots)
    for number, leg in enumerate(legs):
        _write(leg, _of_device(leg, shared, number, MD_DATA_OFFSET_BYTES))
    return legs


def prepare_members(
    uuid: str,
    name: str,
    legs: tuple[str, ...],
    journal: str,
    *,
    force: bool,
    any_journal: bool,
    alone: bool = False,
) -> tuple[str, ...]:
    """Chooses the legs to start with, gives them and the journal the same state, and returns them.

    The journal is written first, so that the choice is the same after an interruption.
    """
    _expect_unused((journal, *legs))
    portable.clear_block_size((journal, *legs))
    blocks = {journal: _read(journal)}
    for leg in legs:
        with contextlib.suppress(VastskyError):
            blocks[leg] = _read(leg)
    parsed = ((device, superblock.parity_member(block, uuid)) for device, block in blocks.items())
    members = {device: one for device, one in parsed if one is not None}
    log = members.pop(journal, None)
    if log is None and any(blocks[journal]):
        raise ConflictError(f"the journal of array {name} is damaged, or belongs to another array")
    start = parity_members.choose(
        name, members, log, force=force, any_journal=any_journal, alone=alone
    )
    if not start.replays:
        shared = superblock.with_state(blocks[start.legs[0]], start.state)
        _format_journal(journal, shared, start.journal_number)
    else:
        numbered = superblock.with_number(blocks[journal], start.journal_number)
        if start.rewinds:
            with contextlib.suppress(VastskyError):  # md itself needs only one replica
                numbered = _rewound(journal, uuid, numbered)
        if (block := superblock.with_state(numbered, start.state)) != blocks[journal]:
            _write(journal, block)
    for leg in start.legs:
        if members[leg].state != start.state:
            _write(leg, superblock.with_state(blocks[leg], start.state))
    return start.legs


def _rewound(journal: str, uuid: str, block: bytes) -> bytes:
    """Returns the journal's superblock with its earliest intact record as the tail."""
    sectors, tail = superblock.journal_place(block)
    count = len(sectors) // BLOCK_SECTORS
    array, end_s = sysfs.kernel_name(journal), time.monotonic() + _REWIND_S

    @lru_cache(maxsize=2)
    def read_copies(start: int) -> list[bytes]:
        if time.monotonic() > end_s:
            raise LateError(f"{journal} was not read within {_REWIND_S:g} s")
        length = min(MIB, count * BLOCK_BYTES - start)
        at = MD_DATA_OFFSET_BYTES + sectors.start * SECTOR_BYTES + start
        return [direct_io.read(f"/dev/{leg}", at, length) for leg in attributes.in_sync(array)]

    def read(at: int) -> bytes:
        """md may read any replica, and only some may have executed a discard."""
        part, offset = divmod(at * BLOCK_BYTES, MIB)
        found = {each[offset : offset + BLOCK_BYTES] for each in read_copies(part * MIB)}
        return found.pop() if len(found) == 1 else bytes(BLOCK_BYTES)

    earliest = Ring(bytes.fromhex(uuid), count, read).earliest(tail // BLOCK_SECTORS)
    return superblock.with_journal_tail(block, earliest * BLOCK_SECTORS)


def start(array: str, legs: tuple[str, ...], journal: str) -> None:
    """Starts an allocated array read-only, which replays its journal."""
    md = attributes.directory(array)
    _keep_released_records(journal)
    for device in (journal, *legs):  # the journal first: it is part of the array's identity
        sysfs.write_attribute(md / "new_dev", sysfs.device_number(device))
    sysfs.write_attribute(md / "array_state", "readonly")
    # md starts the array even if the journal cannot be read (drivers/md/md.c, do_md_run).
    if not sysfs.attribute(md / "journal_mode"):
        raise DeviceError(f"md cannot read the journal {journal}", hint="see `journalctl -k`")


def _keep_released_records(journal: str) -> None:
    """Makes the journal's legs ignore discards. The journal itself must still accept them: only
    then does md store its tail before it reuses the space (r5l_write_super_and_discard_space)."""
    for leg in attributes.members(sysfs.kernel_name(journal)):
        limit = sysfs.BLOCK / leg / "queue" / "discard_max_bytes"
        if sysfs.attribute(limit) not in (None, "0"):
            sysfs.write_attribute(limit, "0")


def expect_free_slot(array: str) -> None:
    """Raises unless md would begin to rebuild a new leg at once. It would start a waiting spare
    later, possibly at the moment when it has reset `sync_max`."""
    found = attributes.array(array)
    if found is None or found.broken:
        raise DeviceError(f"the array {array} is broken or gone, and cannot rebuild a leg")
    if attributes.claimed_slots(array) >= found.raid_devices:
        raise BusyError(f"the array {array} has no free slot")


def add(array: str, leg: str) -> None:
    """Adds a leg for a paused rebuild. No window may be held.

    Any other sync is stopped first. md would finish it, reset `sync_max`, and then rebuild at once
    (drivers/md/md.c, md_do_sync).
    """
    md = attributes.directory(array)
    sysfs.write_attribute(md / "sync_action", "frozen")
    try:
        confine(array)
        if sysfs.attribute(md / "resync_start") != "none":
            sysfs.write_attribute(md / "resync_start", "none")
        add_leg.add_new(array, leg)
    finally:
        sysfs.write_attribute(md / "sync_action", "idle")


def vacate_slot(array: str, member: str) -> None:
    """Lets md take a failed leg out of its slot, which it does only between syncs. A paused sync
    does not notice the failure (drivers/md/md.c, md_do_sync), so it is stopped."""
    directory = attributes.member_directory(array, member)
    failed = attributes.is_faulty(sysfs.attribute(directory / "state") or "", parity=True)
    if failed and (sysfs.attribute(directory / "slot") or "").isdigit():
        sysfs.write_attribute(attributes.directory(array) / "sync_action", "idle")


def is_scrubbing(array: str, action: str) -> bool:
    """Returns whether the array runs this check or repair from its beginning. Raises if none can be
    started. One that another program has started elsewhere is stopped."""
    md = attributes.directory(array)
    if sysfs.attribute(md / "sync_action") == action:
        if sysfs.attribute(md / "sync_min") == "0":
            return True
        sysfs.write_attribute(md / "sync_action", "idle")
    if (running := sysfs.attribute(md / "sync_action")) != "idle":
        raise BusyError(f"md is running a {running} of {array}")
    # md would skip all rows, and report success (drivers/md/raid5.c, raid5_sync_request).
    if attributes.spare_redundancy(array) <= 0:
        raise ConflictError(f"the array {array} has no redundancy to compare its data with")
    return False


def start_scrub(array: str, action: str) -> None:
    """Starts a paused check or repair. No window may be held."""
    md = attributes.directory(array)
    confine(array)
    windows.forget_completion(md)
    sysfs.write_attribute(md / "sync_action", action)


def stop_scrub(array: str) -> None:
    md = attributes.directory(array)
    if sysfs.attribute(md / "sync_action") in attributes.SCRUBS:
        sysfs.write_attribute(md / "sync_action", "idle")
        windows.forget_completion(md)


def confine(array: str) -> None:
    """Makes the next sync start paused."""
    busy.retry(partial(windows.confine, attributes.directory(array)))


def _expect_unused(devices: tuple[str, ...]) -> None:
    for device in devices:
        if (array := attributes.array_of(sysfs.kernel_name(device))) is not None:
            raise BusyError(f"{device} is in use: {array}")


def _format_journal(journal: str, shared: bytes, number: int) -> None:
    """Formats a journal. An invalid first block starts a new log (raid5-cache.c, r5l_load_log)."""
    direct_io.write(journal, _LOG_OFFSET_BYTES, bytes(direct_io.BLOCK_BYTES))
    _write(journal, _of_device(journal, shared, number, _LOG_OFFSET_BYTES))


def _of_device(device: str, shared: bytes, number: int, offset_bytes: int) -> bytes:
    data = range(offset_bytes // SECTOR_BYTES, add_leg.size_bytes(device) // SECTOR_BYTES)
    return superblock.of_parity_member(shared, number, data, os.urandom(16))


def _read(device: str) -> bytes:
    return direct_io.read(device, superblock.OFFSET_BYTES, superblock.READ_BYTES, settled=True)


def _write(device: str, block: bytes) -> None:
    direct_io.write(device, superblock.OFFSET_BYTES, block)
