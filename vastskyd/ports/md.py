"""Defines the port for md, the kernel's software RAID."""

from collections.abc import Collection, Mapping
from enum import StrEnum
from typing import Protocol

import msgspec

from vastskyd.model.ids import VolumeId
from vastskyd.model.ondisk.sector_digests import Digests
from vastskyd.model.ranges import Range

LOST_MARKER = b"VASTSKY LOST    "
"""The beginning of a sector that mark_bad_blocks has filled."""

Part = tuple[int, bytes]
"""An offset in a leg, and the content there."""
PREPARE_RELEASE_S = 0.05
# So many held writes cost less than prepare_release would on a head with many volumes.
FEW_WRITES = 3


class MemberState(StrEnum):
    IN_SYNC = "in-sync"
    RECOVERING = "recovering"  # a spare being rebuilt
    SPARE = "spare"
    FAULTY = "faulty"


class MdArray(msgspec.Struct, frozen=True):
    """An md array over vastskyd's legs. `uuid` has 32 hex digits. `members` is keyed by kernel name
    (dm-5).

    An array that is not `running` is partly assembled or stopped, so missing members mean nothing.
    `raid_devices` is the number of member slots. `read_only`: writes have not been enabled yet.
    `sync_action` is the sysfs value; unless it is idle, `sync_done_bytes` of `sync_total_bytes` are
    done. `writes_held`: some process has called hold_writes. `slow_bitmap`: see renew_bitmap.
    `write_mostly` lists the members that are read only as a last resort. `quick` lists the
    non-rotational members, which may serve all reads. `refuses_writes`: the last in-sync member of
    a raid1 had an error. md shows that only once the array is clean, a few seconds later.

    `level` is 1, 5 or 6. A parity array's `journal` is the kernel name of its journal device, which
    is not among `members`. `broken`: md has failed the journal or too many members, and fails I/O.
    `paused`: a sync of any kind needs resume_sync, possibly not for the first time. The sync
    progress counts bytes of one leg. `writes_held` and `slow_bitmap` are never set.
    """

    device: str
    uuid: str
    members: Mapping[str, MemberState]
    running: bool
    raid_devices: int
    read_only: bool
    sync_action: str
    sync_done_bytes: int
    sync_total_bytes: int
    writes_held: bool = False
    slow_bitmap: bool = False
    write_mostly: frozenset[str] = frozenset()
    quick: frozenset[str] = frozenset()
    level: int = 1
    journal: str = ""
    broken: bool = False
    paused: bool = False
    refuses_writes: bool = False
    bad_blocks: Mapping[str, tuple[Range, ...]] = {}
    """The ranges that members of a raid1 lack, in bytes of the leg. md does not read them."""
    logs_bad_blocks: bool = False
    """md can record more of them, so a rebuild skips an unreadable block, and all are listed.
    Otherwise only the rebuild's target records the block, and may lack the area around it."""
    protected: frozenset[str] = frozenset()
    """The members whose entries no write clears, until store_bad_blocks releases them: all after a
    resync, and targets if `may_skip`. Empty during the resync, and while no log has entries."""
    corrected: Mapping[str, int] = {}
    """How many blocks of such an array's members md has rewritten after a read, not in a check."""
    assembly: str = ""
    """A value that differs each time that a raid1 array is assembled."""
    write_errors: frozenset[str] = frozenset()
    """The members that md counts as in sync, but that may miss writes to their logged blocks. They
    can be FAULTY in `members`. This and the following are set only while a log has entries."""
    needs_resync: bool = False
    """The array was not stopped cleanly, and its resync has not ended."""
    sync_source: str = ""
    """The member that a resync or a check reads first."""
    lacks_log: bool = False
    """This raid1 was assembled without bad block logs, although this kernel could keep them."""

    def may_skip(self) -> bool:
        """Returns whether a rebuild of this raid1 may leave out an area around an unreadable
        block, because a source cannot log that block, or has logged it already."""
        whole = (name for name, state in self.members.items() if state is MemberState.IN_SYNC)
        return not self.logs_bad_blocks or len({self.bad_blocks.get(name) for name in whole}) > 1


class ParityGeometry(msgspec.Struct, frozen=True):
    """The shape of a raid5 or raid6 array, which uses `leg_bytes` of each of its `slots`."""

    level: int
    slots: int
    leg_bytes: int


class CheckStatus(msgspec.Struct, frozen=True):
    """The state of the last check or repair. If `complete`, it finished, and about `mismatch_bytes`
    differed (never 0 if anything did). If neither `running` nor `complete`, it was interrupted."""

    running: bool
    complete: bool
    done_bytes: int
    mismatch_bytes: int


class Superblock(msgspec.Struct, frozen=True):
    """The content of md's superblock on a leg. `events` grows with each change of the array's
    state. `in_array`: the leg has a slot in the array, and has not failed."""

    array_uuid: str
    events: int
    in_array: bool


class Md(Protocol):
    async def arrays(self, volumes: Collection[VolumeId] | None = None) -> tuple[MdArray, ...]:
        """Returns the arrays that have a leg as a member, or only those of `volumes`. It never
        waits for a leg that queues I/O."""

    async def create(
        self, uuid: str, name: str, legs: tuple[str, ...], copies: int, size_bytes: int
    ) -> str:
        """Creates a raid1 array of exactly `size_bytes` with a write-intent bitmap, and returns its
        path /dev/mdN. All `legs` must read as zeros, so they count as in sync. Existing md metadata
        is overwritten. With fewer legs than `copies` the others are missing. The array is read-only
        until make_writable."""

    async def assemble(self, uuid: str, name: str, legs: tuple[str, ...]) -> str:
        """Assembles the array from these legs and no others, even if some are missing, and returns
        its path /dev/mdN. md leaves out legs that are out of date. The array is read-only until
        make_writable.

        Arrays whose legs all have equal, complete metadata are assembled concurrently. If md then
        refuses one of those legs, the call fails, and only the next one leaves that leg out. If the
        array cannot be stopped then, the error says so, and the array may stay read-only without
        that leg. Callers must check its members before make_writable, as `is_complete` does."""

    async def set_uuid(self, uuid: str, legs: tuple[str, ...]) -> None:
        """Gives the members of a stopped array this UUID. A journal loses its entries, whose
        checksums include the UUID (drivers/md/raid5-cache.c, r5l_load_log)."""

    async def merge_bitmaps(
        self,
        uuid: str,
        legs: tuple[str, ...],
        doubtful: tuple[str, ...] = (),
        *,
        crashed: bool = False,
    ) -> tuple[str, ...]:
        """After an unclean stop, makes the next `assemble` resync every region that is dirty on any
        of the legs, and read and copy from the `doubtful` ones last, in their order. Returns the
        legs that have a readable superblock of the array. Does nothing if the array runs.

        A degraded array keeps its dirty regions in a clean stop too. If it was idle, it therefore
        counts as unclean only with `crashed`. Repeat an interrupted call before `assemble`."""

    async def adopt_bitmap(self, device: str, leg: str) -> bool:
        """Makes the next `add` of a former member also copy the regions that are dirty on `leg`,
        which is that member or a present one. md first resyncs them among the present members.
        Returns False if that is impossible, and the former member needs a full resync."""

    def supports_bad_block_logs(self) -> bool:
        """Returns whether the kernel's page size allows them."""

    def supports_parity(self) -> bool:
        """Returns whether the kernel has md's raid5 and raid6, or can load them."""

    async def create_parity(
        self,
        uuid: str,
        name: str,
        legs: tuple[str, ...],
        journal: str,
        geometry: ParityGeometry,
        *,
        zeroed: bool = True,
    ) -> str:
        """Creates a parity array with a write-through journal and no bitmap, and returns its path.
        Slots beyond `legs` are missing. `journal` must be writable. The array is read-only until
        make_writable.

        `zeroed` states that all legs read as zeros. Otherwise the array has a `paused` resync once
        it is writable, and no leg may be missing. Raises ConflictError if legs are too few.
        """

    async def assemble_parity(
        self,
        uuid: str,
        name: str,
        legs: tuple[str, ...],
        journal: str,
        *,
        force: bool = False,
        any_journal: bool = False,
        alone: bool = False,
    ) -> str:
        """Assembles a parity array and returns its path. This replays the journal, so the previous
        head must be fenced and `journal` writable. It waits as long as the replay makes progress.
        Legs that are blank, unreadable, stale or partly rebuilt are left out. Raises ConflictError,
        and changes nothing, if too few remain or if the journal is known to be stale. The array is
        read-only until make_writable.

        A blank journal is formatted. Never pass a copy that may lack entries: replaying it would
        undo later writes.

        `force` restores an array that was `broken` by too many failed legs, from the legs that it
        last worked with. That is safe if `legs` has the whole committed set with readable
        superblocks, and then admits no other stale legs.

        A journal that had failed is formatted too. `any_journal` allows that although legs are
        missing, and formats a stale one. Rows that were being written may then be wrong.

        With `alone`, `force` assumes that no leg besides `legs` was completely rebuilt. If one was,
        and has stood in for one of `legs`, the rows written since then are wrong.

        If the array was broken or its journal formatted, and it has all its legs, it recomputes its
        parity: once writable, it has a `paused` resync.
        """

    async def resume_sync(self, device: str) -> None:
        """Lets a `paused` sync of a parity array run to its end; does nothing for other arrays.

        md bypasses the journal for rows that it is syncing (drivers/md/raid5-cache.c,
        r5l_write_stripe). The sync therefore advances in windows, and writes to the current window
        wait. That does not depend on vastskyd: if it exits, no write stays suspended.
        """

    async def superblock(self, leg: str) -> Superblock | None:
        """Returns the leg's superblock, None if it has none."""

    async def make_writable(self, device: str) -> None:
        """Allows writes, and starts the resync that is due after an unclean stop."""

    async def add(self, device: str, leg: str, *, fresh: bool) -> None:
        """Adds a leg and resyncs it. If md still knows the leg and it is not `fresh`, only the
        regions written since it failed are copied; otherwise all are.

        A parity array rebuilds the whole leg, and is `paused` at first. This cancels a check or
        resync, and restarts the rebuild of another leg. Raises BusyError if no slot is free.
        """

    async def prepare_release(self, device: str, leg: str, *, stale: bool) -> None:
        """Lets a raid1 complete the leg's held I/O quickly after the stop_queueing that must
        follow. Returns within PREPARE_RELEASE_S, and continues in the background.

        A `stale` leg may be failed at once, unless it is the last in sync. md then acknowledges the
        held writes before it has recorded that, so the leg must have left the in-sync set.
        """

    async def fail(self, device: str, leg: str) -> None:
        """Makes md stop using the leg. Call stop_queueing first, or md may wait for queued I/O.
        Raises ConflictError, and leaves the array as it is, if too few legs would be left in sync.
        After any other error the request cannot take effect later."""

    async def fail_all(self, device: str) -> None:
        """Fails every leg of a parity array, which ends its I/O. All legs, and those of its
        journal, must have error tables, so that no superblock records it."""

    async def remove(self, device: str, leg: str) -> None:
        """Removes a failed leg from the array and releases its device, even if md has already
        detached it."""

    async def resize(self, device: str, raid_devices: int) -> None:
        """Changes the number of member slots, keeping the members. A new slot is empty, so the
        array is degraded until a leg is added. Raises BusyError if the array is syncing or has more
        members than `raid_devices`."""

    async def renew_bitmap(self, device: str) -> None:
        """Replaces a missing bitmap, or a release 0.2.0 bitmap that slows random writes, with a
        current one, online. A leg that is lost meanwhile needs a full resync."""

    async def set_write_mostly(self, device: str, leg: str, *, on: bool) -> None:
        """Sets or clears the leg's write-mostly flag, with which md reads from it only as a last
        resort. Waits for in-flight I/O, like every array change. The flag is stored on the legs."""

    async def thaw(self, device: str) -> None:
        """Unfreezes an array whose `sync_action` is "frozen"; does nothing for other arrays. mdadm
        freezes an array before it adds a leg, and leaves it frozen if it is killed."""

    async def store_bad_blocks(self, device: str, release: tuple[str, ...] = ()) -> None:
        """Makes the bad block logs durable. md itself defers that after it has cleared entries.
        Also protects the targets if `may_skip`, and makes md forget the write errors of the
        members with these names."""

    async def mark_bad_blocks(self, device: str, leg: str, start: int) -> int | None:
        """Fills some of a rebuilt leg's bad blocks with a marker, from the offset `start` on.
        Returns where the rest begins, if any. hold_writes must hold the whole array meanwhile."""

    async def list_bad_blocks(self, device: str, leg: str, listed: Digests) -> None:
        """Stores the digests of a member's bad blocks on it, by which `assemble` recognizes those
        that were overwritten. It does not wait for the array or its other legs."""

    async def listed_bad_blocks(self, leg: str) -> Digests:
        """Returns those digests, for the blocks that have been logged ever since."""

    async def suspend_users(self, device: str) -> None:
        """Suspends the device-mapper devices above a raid1 array, and waits for their I/O. They
        stay suspended until resume_users, even after an error or if vastskyd exits."""

    async def rewrite(self, device: str, parts: tuple[Part, ...]) -> None:
        """Writes whole sectors through an array whose users are suspended, which clears their
        entries. A member that refuses them keeps its entries, and has a write error. Raises
        DeviceError, but leaves the array writable, if all do."""

    async def resume_users(self, device: str) -> None:
        """Resumes those devices, once no suspension or rewrite of any process is in progress."""

    async def reread(self, device: str, ranges: tuple[Range, ...]) -> None:
        """Reads whole blocks of an array or a leg, and ignores errors. Unlike a check, that makes
        md rewrite or log each unreadable block."""

    async def set_sync_rate(self, device: str, min_kib_s: int, max_kib_s: int) -> None:
        """Sets the rate of a resync: `min_kib_s` while the array is in use, otherwise up to
        `max_kib_s`. If the maximum is lower, it applies in both cases."""

    async def set_bitmap_delay(self, device: str, delay_s: int) -> None:
        """Keeps a region marked in the bitmap for one to two such periods after its last write."""

    async def start_check(self, device: str) -> None:
        """Starts an md check, which reads all in-sync legs and counts mismatches without changing
        anything. A running check continues. Raises BusyError during any other sync action. A parity
        array is `paused` at first; it raises ConflictError if it has no redundancy left."""

    async def start_repair(self, device: str) -> None:
        """Like start_check for a parity array, but rewrites the parity of mismatched rows."""

    async def check_status(self, device: str) -> CheckStatus: ...

    async def stop_check(self, device: str) -> None:
        """Stops a check or repair, if one runs."""

    async def hold_writes(self, device: str, offset_bytes: int, length_bytes: int) -> None:
        """Suspends writes to this range of a raid1 array. When it returns, none is in flight. Reads
        and other writes continue. Writes stay suspended until release_writes, even if vastskyd
        exits."""

    async def release_writes(self, device: str) -> None:
        """Resumes held writes. Raises BusyError while any process still runs write_leg, since its
        write could overtake them."""

    async def read_leg(self, leg: str, offset_bytes: int, length_bytes: int) -> bytes:
        """Returns the leg's copy of the array's data, bypassing all caches. Offset and length are
        in whole blocks of 4 KiB."""

    async def write_leg(self, leg: str, offset_bytes: int, content: bytes) -> None:
        """Writes to one leg without md. The write is durable when this returns. Use it only within
        a range that hold_writes holds."""

    async def stop(self, device: str) -> None:
        """Stops the array. Raises BusyError if it is open."""

    async def discard_incomplete(self) -> None:
        """Stops vastskyd's arrays that have no leg because their creation was interrupted. When it
        returns, no array is being created."""
