"""Manages the md arrays of segments.

mdadm creates raid1 arrays, assembles those that plain_start.py declines, and adds their legs again,
always with explicit devices and vastskyd's own configuration. Everything else goes through sysfs.
md sleeps when it has to write a superblock to a leg that queues I/O, so every call has a timeout.
"""

import asyncio
import logging
import mmap
import os
import weakref
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from pathlib import Path

from vastskyd.kernel import device_users, direct_io, modules, subprocesses, sysfs
from vastskyd.kernel.call_client import Calls
from vastskyd.kernel.devicemapper import gates
from vastskyd.kernel.md import (
    add_leg,
    array_calls,
    attributes,
    bad_blocks,
    bitmap,
    busy,
    fail_leg,
    held_io,
    identity,
    lost_writes,
    mdadm,
    parity,
    portable,
    scrub,
    windows,
)
from vastskyd.kernel.md import superblock as md_superblock
from vastskyd.kernel.md.array_calls import (
    CALL_TIMEOUT_S,
    READ_TIMEOUT_S,
    translate_errors,
)
from vastskyd.kernel.md.plain_start import PlainStarts
from vastskyd.kernel.md.repairs import Repairs
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.device_names import parse_array_uuid
from vastskyd.model.errors import BusyError, DeviceError, LateError, VastskyError
from vastskyd.model.ids import VolumeId
from vastskyd.model.units import KIB, MD_DATA_OFFSET_BYTES
from vastskyd.ports.md import (
    PREPARE_RELEASE_S,
    CheckStatus,
    MdArray,
    MemberState,
    ParityGeometry,
    Superblock,
)

log = logging.getLogger(__name__)

MDADM_TIMEOUT_S = 30.0
SYSTEMD_TIMEOUT_S = 30.0
# A replay writes 4 KiB at a time. It is given up only when it has made no progress for this long.
REPLAY_STALL_S = 30.0
_REPLAY_TIMEOUT_S = 24 * 3600.0
BUSY_TIMEOUT_S = 3.0
BUSY_RETRY_S = 0.05
_RESYNC_TRIES = 100
# md refuses a journal with any other page size (drivers/md/raid5-cache.c, r5l_init_log).
_JOURNAL_PAGE_BYTES = 4096

# How long an array stays marked as active after its last write. md's default is 0.2 s. Each later
# write would wait for a superblock on every leg, and cause another one afterwards.
SAFE_MODE_DELAY_S = 5


class LinuxMd(Repairs):
    def __init__(self, calls: Calls) -> None:
        super().__init__(calls)
        # Held from choosing a free number until the array with that number exists.
        self._numbering = asyncio.Lock()
        self._starting: set[str] = set()
        self._plain = PlainStarts(calls, MDADM_TIMEOUT_S)
        # Two legs that may each be failed may be too many together.
        self._failing = weakref.WeakValueDictionary[str, asyncio.Lock]()
        self._releasing: set[asyncio.Task[None]] = set()
        self._has_parity = False

    async def arrays(self, volumes: Collection[VolumeId] | None = None) -> tuple[MdArray, ...]:
        return await self._calls.call(
            partial(attributes.arrays, volumes), CALL_TIMEOUT_S, "list arrays"
        )

    async def create(
        self, uuid: str, name: str, legs: tuple[str, ...], copies: int, size_bytes: int
    ) -> str:
        if (have := await self._with_uuid(uuid)) is not None:
            return have.device
        missing = ["missing"] * (copies - len(legs))
        # One copy is "an unusual number" to mdadm; a second may be added later.
        unusual = ["--force"] if copies == 1 else []
        device = await self._make(
            [
                "--create",
                "--metadata=1.2",
                "--level=1",
                f"--raid-devices={copies}",
                f"--uuid={mdadm.uuid(uuid)}",
                f"--name={name}",
                "--homehost=any",
                f"--size={size_bytes // KIB}K",
                f"--data-offset={MD_DATA_OFFSET_BYTES // KIB}K",
                *bitmap.options(size_bytes),
                "--assume-clean",
                "--readonly",
                "--run",
                "--quiet",
                *unusual,
            ],
            [*legs, *missing],
            with_log=_has_log(uuid),
        )
        if not portable.would_store_block_size(device):
            await self._prepare(legs, with_log=_has_log(uuid))
        else:
            await self.stop(device)
            await self._rewrite(portable.mark_as_used, legs)
            device = await self.assemble(uuid, name, legs)
        if not missing:  # a degraded array may keep its bits (md-bitmap.c, bitmap_load)
            clear = partial(lost_writes.clear_new_bitmap, leg=legs[0])
            await self._scrub("bitmap", f"clear the bitmap of {device}", device, clear)
        return device

    async def _rewrite[T](self, act: Callable[[tuple[str, ...]], T], legs: tuple[str, ...]) -> T:
        what = f"update the superblocks of {', '.join(legs)}"
        return await self._calls.call(partial(act, legs), CALL_TIMEOUT_S, what, exclusive_key=what)

    async def assemble(self, uuid: str, name: str, legs: tuple[str, ...]) -> str:
        self._plain.require_idle(uuid, name)
        if (have := await self._with_uuid(uuid)) is not None:
            return have.device
        with_log = await self._prepare(legs, with_log=_has_log(uuid))
        if not self.supports_bad_block_logs():
            legs = await self._fit_to_large_pages(legs)
        if device := await self._plain.attempt(uuid, name, legs, with_log=with_log):
            return device
        how = ["--assemble", f"--uuid={mdadm.uuid(uuid)}", "--readonly", "--run", "--quiet"]
        return await self._make(how, list(legs), with_log=with_log)

    async def _fit_to_large_pages(self, legs: tuple[str, ...]) -> tuple[str, ...]:
        usable = await self._rewrite(bad_blocks.fit_to_large_pages, legs)
        if others := ", ".join(leg for leg in legs if leg not in usable):
            message = f"the superblocks or bad block logs of {others} are damaged or inaccessible"
            if not usable:
                raise DeviceError(message)
            log.warning("%s", message)
        return usable

    async def _prepare(self, legs: tuple[str, ...], *, with_log: bool) -> bool:
        await self._rewrite(portable.clear_block_size, legs)
        return with_log and await self._rewrite(bad_blocks.prepare, legs)

    async def set_uuid(self, uuid: str, legs: tuple[str, ...]) -> None:
        self._plain.require_idle(uuid, ", ".join(legs))
        await self._rewrite(partial(identity.set_uuid, uuid), legs)

    async def merge_bitmaps(
        self,
        uuid: str,
        legs: tuple[str, ...],
        doubtful: tuple[str, ...] = (),
        *,
        crashed: bool = False,
    ) -> tuple[str, ...]:
        self._plain.require_idle(uuid, ", ".join(legs))
        if await self._with_uuid(uuid) is not None:
            return legs
        act = partial(lost_writes.merge_bitmaps, uuid, legs, doubtful, crashed=crashed)
        what = f"merge the bitmaps of {', '.join(legs)}"
        return await self._calls.call(act, CALL_TIMEOUT_S, what, exclusive_key=f"md:{uuid}")

    async def adopt_bitmap(self, device: str, leg: str) -> bool:
        what = f"add the bitmap of {leg} to {device}"
        act = partial(lost_writes.adopt_bitmap, sysfs.kernel_name(device), leg)
        translated = partial(translate_errors, what, act)
        key = f"md:{device}"
        return bool(await self._calls.call(translated, CALL_TIMEOUT_S, what, exclusive_key=key))

    def supports_bad_block_logs(self) -> bool:
        return mmap.PAGESIZE == direct_io.BLOCK_BYTES

    def supports_parity(self) -> bool:
        if mmap.PAGESIZE != _JOURNAL_PAGE_BYTES:
            return False
        self._has_parity = self._has_parity or not modules.missing(["raid456"])
        return self._has_parity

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
        prepare = partial(parity.format_members, uuid, name, legs, journal, geometry, zeroed=zeroed)
        return await self._make_parity(uuid, name, journal, prepare)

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
        options = {"force": force, "any_journal": any_journal, "alone": alone}
        prepare = partial(parity.prepare_members, uuid, name, legs, journal, **options)
        return await self._make_parity(uuid, name, journal, prepare)

    async def _make_parity(
        self, uuid: str, name: str, journal: str, prepare: Callable[[], tuple[str, ...]]
    ) -> str:
        """Starts the array from the legs that `prepare` returns. Cleans up on failure, unless md is
        still waiting for a leg."""
        if (have := await self._with_uuid(uuid)) is not None:
            return have.device
        what = f"write the superblocks of {name}"
        legs = await self._calls.call(prepare, MDADM_TIMEOUT_S, what, exclusive_key=f"md:{uuid}")
        async with self._numbering:
            array = f"md{mdadm.free_number(mdadm.PARITY_OFFSET)}"
            allocate = partial(array_calls.allocate, array, "1.2")
            await self._calls.call(allocate, CALL_TIMEOUT_S, f"add {array}")
            self._starting.add(array)
        try:
            await self._start_parity(array, legs, journal)
        except LateError:
            raise
        except DeviceError:
            await self.stop(f"/dev/{array}")
            raise
        finally:
            self._starting.remove(array)
        return f"/dev/{array}"

    async def _start_parity(self, array: str, legs: tuple[str, ...], journal: str) -> None:
        counters = [sysfs.BLOCK / sysfs.kernel_name(each) / "stat" for each in (journal, *legs)]
        act = partial(parity.start, array, legs, journal)
        call = asyncio.ensure_future(self._calls.call(act, _REPLAY_TIMEOUT_S, f"start {array}"))
        try:
            before = None
            while (now := _completed_requests(counters)) != before:
                before = now
                await asyncio.wait([call], timeout=REPLAY_STALL_S)
                if call.done():
                    return call.result()
        finally:
            call.cancel()
        raise LateError(f"the journal replay of {array} has stalled: a leg queues its I/O")

    async def resume_sync(self, device: str) -> None:
        array = sysfs.kernel_name(device)
        if self._calls.at_work(f"sync:{device}"):
            raise BusyError(f"an earlier request to start a sync of {device} has not completed")
        if (found := await self._array(array)) is not None and found.paused:
            await _systemctl("start", array)

    async def _start_sync(self, device: str, what: str, act: Callable[[str], None]) -> None:
        """Ends the window of a parity array, and then calls `act`, which starts a paused sync."""
        array = os.path.basename(device)
        if windows.is_moving(array):
            await _systemctl("stop", array)
        await self._scrub("sync", what, device, act)

    async def superblock(self, leg: str) -> Superblock | None:
        what = f"read the md superblock of {leg}"
        act = partial(direct_io.read, leg, md_superblock.OFFSET_BYTES, md_superblock.READ_BYTES)
        block = await self._calls.call(act, READ_TIMEOUT_S, what, exclusive_key=f"superblock:{leg}")
        return md_superblock.parse(block)

    async def make_writable(self, device: str) -> None:
        directory = attributes.directory(sysfs.kernel_name(device))
        if sysfs.attribute(directory / "array_state") not in attributes.READ_ONLY:
            return
        if attributes.journal_of(os.path.basename(device)):
            await self._scrub("sync", f"limit the sync of {device}", device, parity.confine)
        else:
            what = f"prepare the resync of {device}"
            await self._scrub("log", what, device, bad_blocks.skip_in_resync)
        delay = str(SAFE_MODE_DELAY_S)
        await self._write(device, directory / "safe_mode_delay", delay, "set safe_mode_delay of")
        await self._write(device, directory / "array_state", "active", "make writable")
        # md starts a pending resync in a thread of its own. Wait for it, so that legs which differ
        # after an unclean stop are made equal as soon as possible.
        for _ in range(_RESYNC_TRIES):
            if not attributes.resync_pending(directory):
                return
            await asyncio.sleep(BUSY_RETRY_S)
        raise DeviceError(f"md does not begin the pending resync of {device}")

    async def add(self, device: str, leg: str, *, fresh: bool) -> None:
        array, member = sysfs.kernel_name(device), sysfs.kernel_name(leg)
        state = await self._member(array, member)
        if state is MemberState.FAULTY:
            await self.remove(device, leg)
        elif state is not None:
            return
        if attributes.journal_of(array):
            what = f"add {member} to {device}"
            await self._calls.call(partial(parity.expect_free_slot, array), CALL_TIMEOUT_S, what)
            await self._start_sync(device, what, partial(parity.add, leg=leg))
            return
        found = await self._array(array)
        unread = _may_read_gap(found)
        if found and unread:
            # Among write-mostly legs, md may read the target (raid1.c, choose_slow_rdev).
            for source in sorted(found.write_mostly):
                if found.members[source] is MemberState.IN_SYNC:
                    await self.set_write_mostly(device, f"/dev/{source}", on=False)
        await self._add_replica(device, leg, fresh=fresh, unread=unread)
        if found and found.may_skip():
            # With this flag, no write clears the entry that shows a skipped area
            # (drivers/md/raid1.c, raid1_write_request).
            flags = attributes.member_directory(array, member) / "state"
            await self._write(device, flags, "write_error", f"protect the log of {member} in")

    async def _add_replica(self, device: str, leg: str, *, fresh: bool, unread: bool) -> None:
        array, member = sysfs.kernel_name(device), sysfs.kernel_name(leg)
        fresh = fresh or await self._lacks_blocks(leg)
        if not fresh and await self._prepare((leg,), with_log=True):
            with mdadm.name_of(device) as name:
                again = ["mdadm", "--manage", name, "--re-add", *["--write-mostly"] * unread, leg]
                outcome = await subprocesses.run(again, MDADM_TIMEOUT_S, ok=range(256))
            if outcome.status == 0:
                return
            log.warning("%s needs a full resync: %s", leg, outcome.failure().message)
        act = partial(add_leg.add_new, array, leg, write_mostly=unread)
        await self._change(device, f"add {member} to {device}", act)

    async def _lacks_blocks(self, leg: str) -> bool:
        what = f"look for bad blocks of {leg}"
        act = partial(bad_blocks.lacks_data, leg)
        return await self._calls.call(act, READ_TIMEOUT_S, what, exclusive_key=f"superblock:{leg}")

    async def prepare_release(self, device: str, leg: str, *, stale: bool) -> None:
        array, member = os.path.basename(device), sysfs.kernel_name(leg)
        if held_io.holds_little(array):
            return

        async def attempt(act: Callable[[str, str], None]) -> None:
            what = f"prepare {device} for the release of {member}"
            call = partial(translate_errors, what, partial(act, array, member))
            try:
                await self._calls.call(call, CALL_TIMEOUT_S, what)
            except VastskyError as error:
                log.info("%s", error.message)

        acts = [held_io.fail_early] * stale + [held_io.skip_repairs]
        tasks = [asyncio.create_task(attempt(act)) for act in acts]
        for task in tasks:
            self._releasing.add(task)
            task.add_done_callback(self._releasing.discard)
        await asyncio.wait(tasks[:1], timeout=PREPARE_RELEASE_S if stale else 0)

    async def fail(self, device: str, leg: str) -> None:
        async with self._failing.setdefault(device, asyncio.Lock()):
            await fail_leg.fail(sysfs.kernel_name(device), sysfs.kernel_name(leg))

    async def fail_all(self, device: str) -> None:
        array = os.path.basename(device)
        for member in attributes.members_of(array):
            await fail_leg.fail(array, member, even_last=True)

    async def remove(self, device: str, leg: str) -> None:
        array = sysfs.kernel_name(device)
        # A leg whose device has gone is still a member by its kernel name.
        member = sysfs.kernel_name(leg) if sysfs.exists(leg) else os.path.basename(leg)
        state = attributes.member_directory(array, member) / "state"
        goes_on = not attributes.is_faulty(sysfs.attribute(state) or "faulty")
        if goes_on and await self._member(array, member) is MemberState.FAULTY:
            await fail_leg.fail(array, member)  # it has bad blocks, but md considers it in sync
        if attributes.journal_of(array):
            vacate = partial(parity.vacate_slot, member=member)
            await self._scrub("sync", f"remove {member} from {device}", device, vacate)
        await self._until_free(
            lambda: self._write(device, state, "remove", f"remove {member}"),
            f"{member} is still used by {device}",
        )

    async def resize(self, device: str, raid_devices: int) -> None:
        slots = attributes.directory(sysfs.kernel_name(device)) / "raid_disks"
        write = partial(sysfs.write_attribute, slots, str(raid_devices))
        await self._change(device, f"resize {device}", partial(busy.retry, write))

    async def renew_bitmap(self, device: str) -> None:
        array = attributes.directory(sysfs.kernel_name(device))
        if bitmap.is_coarse(array):
            return
        with mdadm.name_of(device) as name:
            grow = ["mdadm", "--grow", name]
            if bitmap.exists(array):
                await subprocesses.run([*grow, "--bitmap=none"], MDADM_TIMEOUT_S)
            new = [*grow, *bitmap.options(bitmap.array_bytes(array))]
            await subprocesses.run(new, MDADM_TIMEOUT_S)

    async def set_write_mostly(self, device: str, leg: str, *, on: bool) -> None:
        member = sysfs.kernel_name(leg)
        state = attributes.member_directory(sysfs.kernel_name(device), member) / "state"
        word = "writemostly" if on else "-writemostly"
        await self._write(device, state, word, f"set write-mostly for {member} of")

    async def thaw(self, device: str) -> None:
        action = attributes.directory(sysfs.kernel_name(device)) / "sync_action"
        if sysfs.attribute(action) == "frozen":
            # mdadm thaws only arrays that the same process froze (sysfs_freeze_array).
            await self._write(device, action, "idle", "thaw")

    async def set_sync_rate(self, device: str, min_kib_s: int, max_kib_s: int) -> None:
        # In md a higher minimum overrides the maximum. Its default of 1000 KiB/s would make a
        # rebuild under load last for weeks. It refuses a minimum of 0.
        least = max(1, min(min_kib_s, max_kib_s))
        await self._tune(device, "sync_speed_min", least)
        array = os.path.basename(device)
        if not windows.applies_rate(attributes.directory(array), max_kib_s):
            await self._tune(device, "sync_speed_max", max_kib_s)
        if sectors := scrub.needed_sync_max(array):
            await self._tune(device, "sync_max", sectors)

    async def set_bitmap_delay(self, device: str, delay_s: int) -> None:
        await self._tune(device, "bitmap/time_base", delay_s)

    async def start_check(self, device: str) -> None:
        if attributes.journal_of(os.path.basename(device)):
            await self._scrub_parity(device, "check")
        else:
            await self._scrub("check", f"start a check of {device}", device, scrub.start_check)

    async def start_repair(self, device: str) -> None:
        if not attributes.journal_of(os.path.basename(device)):
            raise DeviceError(f"{device} is not a parity array")
        await self._scrub_parity(device, "repair")

    async def _scrub_parity(self, device: str, action: str) -> None:
        what = f"start a {action} of {device}"
        look = partial(parity.is_scrubbing, os.path.basename(device), action)
        if not await self._calls.call(look, CALL_TIMEOUT_S, what, exclusive_key=f"check:{device}"):
            await self._start_sync(device, what, partial(parity.start_scrub, action=action))

    async def check_status(self, device: str) -> CheckStatus:
        array = os.path.basename(device)
        what = f"read the check status of {device}"
        return await self._calls.call(partial(scrub.check_status, array), CALL_TIMEOUT_S, what)

    async def stop_check(self, device: str) -> None:
        act = (
            parity.stop_scrub
            if attributes.journal_of(os.path.basename(device))
            else scrub.stop_check
        )
        await self._scrub("check", f"stop the check of {device}", device, act)

    async def stop(self, device: str) -> None:
        if not sysfs.exists(device):
            return
        kernel_name = sysfs.kernel_name(device)
        if attributes.journal_of(kernel_name):
            await self._keep_journal(kernel_name)
        try:
            await self._until_free(lambda: self._stop(device), device)
        except BusyError as error:
            by = await self._calls.call(
                partial(device_users.of_device, kernel_name), CALL_TIMEOUT_S, f"holders of {device}"
            )
            what = ", ".join(by) or "unknown user"
            raise BusyError(f"{device} is in use: {what}") from error

    async def _keep_journal(self, array: str) -> None:
        """Fails the journal of a broken array. Otherwise md would drop its entries at the stop,
        including those of torn rows (drivers/md/raid5-cache.c, r5l_quiesce)."""
        if (found := await self._array(array)) is not None and found.broken:
            await fail_leg.fail(array, found.journal)

    async def discard_incomplete(self) -> None:
        async with self._numbering:
            for name in await self._calls.call(mdadm.unmade, CALL_TIMEOUT_S, "list md arrays"):
                if name not in self._starting:
                    await self.stop(f"/dev/{name}")

    async def _with_uuid(self, uuid: str) -> MdArray | None:
        found = await self.arrays([parse_array_uuid(uuid)[0]])
        return next((one for one in found if one.uuid == uuid and one.running), None)

    async def _array(self, array: str) -> MdArray | None:
        return await self._calls.call(
            partial(attributes.array, array), CALL_TIMEOUT_S, f"read the state of {array}"
        )

    async def _member(self, array: str, member: str) -> MemberState | None:
        found = await self._array(array)
        return None if found is None else found.members.get(member)

    async def _make(self, how: list[str], legs: list[str], *, with_log: bool) -> str:
        """Runs mdadm to create or assemble an array, and returns its device.

        Cleans up on failure.
        """
        async with self._numbering:
            number = mdadm.free_number()
            device = f"/dev/md{number}"
            action, *options = how
            try:
                with mdadm.named(number) as name:
                    command = ["mdadm", action, name, mdadm.config(with_log=with_log), *options]
                    await subprocesses.run([*command, *legs], MDADM_TIMEOUT_S)
            except BaseException:
                await self.stop(device)
                raise
        if with_log:
            await self._tune(device, "max_read_errors", int(attributes.WITH_LOGS))
        return device

    async def _stop(self, device: str) -> None:
        await self._change(device, f"stop {device}", partial(_stop, device))

    async def _until_free(self, act: Callable[[], Awaitable[None]], message: str) -> None:
        """Repeats the call for BUSY_TIMEOUT_S while the kernel reports that the device is busy.
        udev may have it open for a moment, and md releases a failed leg only after its last I/O."""
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + BUSY_TIMEOUT_S
        while True:
            try:
                return await act()
            except BusyError as error:
                if loop.time() > deadline_s:
                    raise BusyError(message) from error
            await asyncio.sleep(BUSY_RETRY_S)


def _stop(device: str) -> None:
    gates.remove(sysfs.device_number(device))
    array_calls.stop(device)


def _has_log(uuid: str) -> bool:
    """A journal's rebuild must skip no block. With larger pages, md would accept more entries than
    other heads can load (MAX_BADBLOCKS)."""
    return mmap.PAGESIZE == direct_io.BLOCK_BYTES and not is_journal(parse_array_uuid(uuid)[1])


def _may_read_gap(array: MdArray | None) -> bool:
    """Returns whether to keep reads off a rebuild's target, of which md may skip an area."""
    if array is None or not array.may_skip() or is_journal(parse_array_uuid(array.uuid)[1]):
        return False
    return not os.uname().release.startswith(attributes.READS_WRONG)


async def _systemctl(verb: str, array: str) -> None:
    await subprocesses.run(("systemctl", verb, windows.unit_name(array)), SYSTEMD_TIMEOUT_S)


def _completed_requests(counters: list[Path]) -> list[list[str]]:
    """Returns each device's numbers of reads and writes (Documentation/block/stat.rst)."""
    return [(sysfs.attribute(each) or "").split()[0:5:4] for each in counters]
