"""Reads the state of md arrays from sysfs.

Unlike these attributes, /proc/mdstat and `mdadm -D` can hang while a leg queues I/O (measured on
6.12).
"""

import mmap
import os
from collections.abc import Iterable
from functools import cache, lru_cache
from pathlib import Path

import msgspec

from vastskyd.kernel import sysfs
from vastskyd.kernel.devicemapper import ioctl
from vastskyd.kernel.md import bitmap, windows
from vastskyd.kernel.sysfs import first_number
from vastskyd.model import device_names
from vastskyd.model.cluster.parity import Parity, array_number
from vastskyd.model.device_names import LegName
from vastskyd.model.ranges import Range, without_ranges
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, SECTOR_BYTES
from vastskyd.ports.md import CheckStatus, MdArray, MemberState

READ_ONLY = ("readonly", "read-auto")
SCRUBS = ("check", "repair")
_NOT_RUNNING = ("clear", "inactive")
_CACHE_SIZE = 1024
_PAGE_SECTORS = 8
_REFUSED = frozenset(("write_error", "want_replacement"))
# The max_read_errors of an array whose legs have bad block logs, which sysfs does not show
# otherwise. md's default of 20 would fail a leg for a few bad sectors.
WITH_LOGS = "512"
# sysfs cuts a log off after one page. A log that release 0.6.0 has filled is longer than this too.
_LOG_TEXT_MAX = 3000
# With write-mostly members, raid1 in Linux 6.9 and 6.10 reads wrong data from a degraded array.
# Linux 6.11 has the fixes: "set max_sectors during early return from choose_slow_rdev()" and "Fix
# data corruption for degraded array with slow disk".
READS_WRONG = ("6.9.", "6.10.")


def directory(kernel_name: str) -> Path:
    return sysfs.BLOCK / kernel_name / "md"


def member_directory(array: str, member: str) -> Path:
    return directory(array) / f"dev-{member}"


def arrays(volumes: Iterable[str] | None = None) -> tuple[MdArray, ...]:
    """Returns the arrays that have a leg as a member, or only a leg of these volumes."""
    if volumes is None:
        names = set(sysfs.names(sysfs.BLOCK))
    else:
        legs = ioctl.list_devices(f"{device_names.UUID_PREFIX}LEG-{each}" for each in volumes)
        names = {array_of(f"dm-{minor}") or "" for _, minor in legs}
    found = (array(name) for name in sorted(names) if name.startswith("md"))
    return tuple(one for one in found if one is not None)


def array(kernel_name: str) -> MdArray | None:
    """Returns the array, None if it is not vastskyd's, is stopped, or has just gone.

    The UUID follows from the volume and segment of its legs and its journal. So no I/O is needed,
    and it is right even if no leg can be read. An array of other devices has no legs.
    """
    md = str(directory(kernel_name))  # many attributes are read, and joining paths takes longer
    before = sysfs.attribute(f"{md}/array_state")
    if before is None or before == "clear":
        return None
    ours = members_of(kernel_name)
    leg = _leg(ours)
    if leg is None:
        return None
    journal = journal_of(kernel_name)
    number = _array_number(leg, journal)
    lacks_journal = number == leg.segment and sysfs.attribute(f"{md}/level") in windows.PARITY_LEGS
    # Members are added and removed one by one while the array is not running, so check again.
    state = sysfs.attribute(f"{md}/array_state") or "clear"
    if state == "clear" or (state == "inactive" and lacks_journal):
        return None  # a parity array that is being stopped must not pass for the segment's raid1
    done, total = sync_progress(sysfs.attribute(f"{md}/sync_completed") or "")
    found = MdArray(
        device=f"/dev/{kernel_name}",
        uuid=device_names.array_uuid(leg.volume, number),
        members=ours,
        running=before not in _NOT_RUNNING and state not in _NOT_RUNNING,
        raid_devices=first_number(sysfs.attribute(f"{md}/raid_disks")),
        read_only=state in READ_ONLY,
        sync_action=sysfs.attribute(f"{md}/sync_action") or "idle",
        sync_done_bytes=done,
        sync_total_bytes=total,
    )
    if journal:
        return _with_parity(found, kernel_name, journal)
    return msgspec.structs.replace(
        _with_logs(found, kernel_name),
        assembly=_assembly(md),
        refuses_writes=state == "broken",
        writes_held=_held_sectors(kernel_name) != (0, 0),
        slow_bitmap=not bitmap.is_coarse(directory(kernel_name)),
        write_mostly=frozenset(name for name in ours if "write_mostly" in flags(kernel_name, name)),
        quick=frozenset() if _writes_behind(kernel_name) else quick(ours, os.uname().release),
    )


def _assembly(md: str) -> str:
    """md_run creates the attribute, and sysfs reuses no inode number (fs/kernfs/dir.c)."""
    try:
        return f"{_boot_id()} {os.stat(f'{md}/sync_action').st_ino}"
    except OSError:
        return ""


@cache
def _boot_id() -> str:
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def _with_logs(found: MdArray, array: str) -> MdArray:
    """The logs are read after the states, so that a leg in sync shows all entries of its rebuild.
    Failures are read again, so that the entries of a write error show only with that error."""
    md = str(directory(array))
    names = (name for name in found.members if not _may_have_filler(found, array, name))
    texts = {name: sysfs.attribute(f"{md}/dev-{name}/bad_blocks") or "" for name in names}
    logs = {name: _parsed(text) for name, text in texts.items() if _parsed(text)}
    later = members_of(array) if logs else {}
    failed = [name for name in logs if later.get(name) in (None, MemberState.FAULTY)]
    is_full = any(len(texts[name]) > _LOG_TEXT_MAX for name in texts if name not in failed)
    has_logs = sysfs.attribute(f"{md}/max_read_errors") == WITH_LOGS
    errors = (
        (name, sysfs.attribute(f"{md}/dev-{name}/errors")) for name in found.members if has_logs
    )
    return msgspec.structs.replace(
        _with_flags(found, array) if logs else found,
        members={**found.members, **dict.fromkeys(failed, MemberState.FAULTY)},
        bad_blocks=logs,
        logs_bad_blocks=has_logs and not is_full,
        lacks_log=not has_logs and mmap.PAGESIZE == _PAGE_SECTORS * SECTOR_BYTES,
        corrected={name: -(-n // _PAGE_SECTORS) for name, t in errors if (n := first_number(t))},
    )


def _may_have_filler(found: MdArray, array: str, member: str) -> bool:
    """Returns whether held_io.py may have filled the log. Reading a full one makes sysfs warn."""
    words = flags(array, member) if found.members[member] is MemberState.FAULTY else ()
    # md clears want_replacement when the member leaves its slot.
    return not {"want_replacement", "failfast"}.isdisjoint(words) and is_faulty(",".join(words))


def _array_number(leg: LegName, journal: str) -> int:
    log = _leg(members(journal)) if journal else None
    if log is None:
        return leg.segment
    # The numbers of legs are not part of it.
    return array_number(leg.segment, Parity(data_legs=0, parity_legs=0, journal=log.segment))


def _with_parity(found: MdArray, array: str, journal: str) -> MdArray:
    md = directory(array)
    level = sysfs.attribute(md / "level")
    found = msgspec.structs.replace(found, level=6 if level == "raid6" else 5, journal=journal)
    if not found.running:
        return found
    # md shows "recover" for a moment after any failure (drivers/md/md.c, md_error).
    rebuilds = not {MemberState.SPARE, MemberState.RECOVERING}.isdisjoint(found.members.values())
    syncs = rebuilds if found.sync_action == "recover" else found.sync_action not in windows.NO_SYNC
    waits = syncs or not (found.read_only or windows.is_at_rest(md))
    state = sysfs.attribute(member_directory(array, journal) / "state") or ""
    return msgspec.structs.replace(
        found,
        # array_state shows "broken" only while the array is clean.
        broken=is_faulty(state, parity=True) or spare_redundancy(array) < 0,
        paused=waits and not windows.is_moving(array),
    )


def journal_of(array: str) -> str:
    """Returns the kernel name of the array's journal, the only member that is an array itself.
    Empty for raid1."""
    return next((member for member in members(array) if member.startswith("md")), "")


def spare_redundancy(array: str) -> int:
    """Returns how many more legs a parity array may lose, negative if it has lost too many."""
    md = directory(array)
    parity_legs = windows.PARITY_LEGS.get(sysfs.attribute(md / "level") or "", 0)
    return parity_legs - first_number(sysfs.attribute(md / "degraded"))


def claimed_slots(array: str) -> int:
    """Returns how many legs have a slot or wait for one. A failed leg keeps its slot until its last
    I/O has ended."""
    return sum(
        state is not MemberState.FAULTY
        or (sysfs.attribute(member_directory(array, member) / "slot") or "").isdigit()
        for member, state in members_of(array).items()
    )


def quick(members: Iterable[str], release: str) -> frozenset[str]:
    """Returns the non-rotating members, which may serve all reads; none on kernels with the bug."""
    if release.startswith(READS_WRONG):
        return frozenset()
    rotational = (
        (name, sysfs.attribute(f"{sysfs.BLOCK}/{name}/queue/rotational")) for name in members
    )
    return frozenset(name for name, text in rotational if text == "0")


def _writes_behind(array: str) -> bool:
    """Returns whether write-behind is enabled, with which md acknowledges writes before
    write-mostly legs have them. vastskyd never enables it.
    """
    return sysfs.attribute(directory(array) / "bitmap/backlog") not in (None, "0")


def check_status(kernel_name: str) -> CheckStatus | None:
    """Returns the state of the last check, None if the array has gone. The order of reading
    matters, because a check may end meanwhile: only a check that ran to its end resets sync_max."""
    action = sysfs.attribute(directory(kernel_name) / "sync_action")
    if action is None:
        return None
    completed = sysfs.attribute(directory(kernel_name) / "sync_completed") or ""
    if journal_of(kernel_name):
        scrubs, ended = set(SCRUBS), windows.has_completed(directory(kernel_name))
    else:
        scrubs, ended = {"check"}, sysfs.attribute(directory(kernel_name) / "sync_max") == "max"
    running = action in scrubs
    last = sysfs.attribute(directory(kernel_name) / "last_sync_action")
    mismatches = first_number(sysfs.attribute(directory(kernel_name) / "mismatch_cnt"))
    return CheckStatus(
        running=running,
        complete=not running and ended and last in scrubs,
        done_bytes=sync_progress(completed)[0],
        mismatch_bytes=mismatches * SECTOR_BYTES,
    )


def data_offset_bytes(array: str, member: str) -> int | None:
    """Returns where the array's data begins on the member, None if it is no member."""
    text = sysfs.attribute(member_directory(array, member) / "offset")
    return int(text) * SECTOR_BYTES if text is not None and text.isdigit() else None


def array_of(member: str) -> str | None:
    holders = sysfs.names(sysfs.BLOCK / member / "holders")
    return next((name for name in holders if name.startswith("md")), None)


def members(array: str) -> tuple[str, ...]:
    entries = sysfs.names(directory(array))
    return tuple(entry.removeprefix("dev-") for entry in entries if entry.startswith("dev-"))


def _held_sectors(array: str) -> tuple[int, int]:
    md = directory(array)
    low, high = sysfs.attribute(f"{md}/suspend_lo"), sysfs.attribute(f"{md}/suspend_hi")
    return first_number(low), first_number(high)


def sync_progress(text: str) -> tuple[int, int]:
    """Returns the bytes done and in total for "1024 / 131072" sectors, zeros for "none" and
    "delayed"."""
    done, slash, total = text.partition("/")
    if not slash:
        return 0, 0
    return first_number(done) * SECTOR_BYTES, first_number(total) * SECTOR_BYTES


def is_faulty(state: str, *, parity: bool = False) -> bool:
    """Interprets a member's `state`. It also has the word "faulty" while md stores new bad blocks,
    but then keeps "in_sync" or "spare" (drivers/md/md.c, state_show).

    Members of a parity array have no log, and keep "in_sync" if they fail just as their rebuild
    ends (drivers/md/raid5.c: raid5_spare_active lacks the lock of raid5_error).
    """
    words = set(state.split(","))
    return "faulty" in words and (parity or words.isdisjoint(("in_sync", "spare")))


def member_state(state: str, slot: str, *, parity: bool = False) -> MemberState:
    """Interprets a member's attributes `state`, a list with commas, and `slot`, a number or
    "none"."""
    if is_faulty(state, parity=parity):
        return MemberState.FAULTY
    if "in_sync" in state.split(","):
        return MemberState.IN_SYNC
    return MemberState.SPARE if slot == "none" else MemberState.RECOVERING


def resync_pending(array_directory: Path) -> bool:
    """Returns whether a resync is due but has not begun."""
    start = sysfs.attribute(array_directory / "resync_start")
    return start not in (None, "none") and (
        sysfs.attribute(array_directory / "sync_action") == "idle"
    )


def members_of(kernel_name: str) -> dict[str, MemberState]:
    """Returns the state of each leg, by its kernel name."""
    found = {}
    devices = members(kernel_name)
    legs = tuple(device for device in devices if not device.startswith("md"))  # not the journal
    for device in legs:
        member = str(member_directory(kernel_name, device))
        state, slot = sysfs.attribute(f"{member}/state"), sysfs.attribute(f"{member}/slot")
        if state is not None and slot is not None:  # otherwise it has just left
            found[device] = member_state(state, slot, parity=legs != devices)
    return found


def _with_flags(found: MdArray, array: str) -> MdArray:
    """A member is protected if it has the flag write_error without an error, outside a resync."""
    needs_resync = sysfs.attribute(directory(array) / "resync_start") != "none"
    states = {member: flags(array, member) for member in found.members}
    whole = [member for member, words in states.items() if "in_sync" in words]
    protected = (member for member, words in states.items() if _REFUSED & words == {"write_error"})

    def read_order(member: str) -> tuple[bool, int]:  # raid1_sync_request in drivers/md/raid1.c
        slot = sysfs.attribute(member_directory(array, member) / "slot")
        return "write_mostly" in states[member], first_number(slot)

    return msgspec.structs.replace(
        found,
        protected=frozenset(() if needs_resync else protected),
        write_errors=frozenset(member for member in whole if _REFUSED & states[member]),
        needs_resync=needs_resync,
        sync_source=min(whole, key=read_order, default=""),
    )


def flags(array: str, member: str) -> frozenset[str]:
    return frozenset((sysfs.attribute(member_directory(array, member) / "state") or "").split(","))


def in_sync(array: str) -> list[str]:
    return [name for name, state in members_of(array).items() if state is MemberState.IN_SYNC]


def logged(array: str, member: str) -> tuple[Range, ...]:
    """Returns the ranges in the member's bad block log, in bytes of the leg."""
    return _parsed(sysfs.attribute(member_directory(array, member) / "bad_blocks") or "")


def cut_off(array: str, member: str) -> tuple[Range, ...]:
    """Returns the end of the leg, if sysfs has no space for its entries (badblocks_show)."""
    text = sysfs.attribute(member_directory(array, member) / "bad_blocks") or ""
    is_cut = len(text) >= mmap.PAGESIZE - len("\n\0")
    return tuple((end, 1 << 63) for _, end in _parsed(text)[-1:] if is_cut)


@lru_cache(_CACHE_SIZE)
def _parsed(listed: str) -> tuple[Range, ...]:
    lines = (line.partition(" ") for line in listed.splitlines())
    return data_ranges((int(first), int(count)) for first, _, count in lines if count.isdigit())


def data_ranges(entries: Iterable[tuple[int, int]]) -> tuple[Range, ...]:
    """Converts first sectors and counts to bytes. Releases up to 0.6.0 filled a log with sectors
    before the data, to disable it."""
    ranges = ((first * SECTOR_BYTES, (first + count) * SECTOR_BYTES) for first, count in entries)
    return without_ranges(ranges, [(0, MD_DATA_OFFSET_BYTES)])


def _leg(found: Iterable[str]) -> LegName | None:
    for member in found:
        uuid = sysfs.attribute(f"{sysfs.BLOCK}/{member}/dm/uuid") or ""
        if (leg := LegName.parse(uuid)) is not None:
            return leg
    return None
