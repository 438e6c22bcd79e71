"""Simulates disks, whose content survives everything except a failure."""

import asyncio
import itertools
import random
from collections import deque
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import msgspec

from vastskyd.model.cluster.smart import SmartHealth, SmartReading
from vastskyd.model.ondisk.disk_metadata import SLOT_OFFSETS_BYTES
from vastskyd.model.ondisk.disk_metadata_codec import MAGIC
from vastskyd.model.ranges import Range, merged
from vastskyd.model.units import GRAIN_BYTES
from vastskyd.ports.devicemapper import MASK_RANGES_MAX
from vastskyd.ports.disks import Activity
from vastskyd.simulator.kernel.blocks import (
    Bio,
    Block,
    IoError,
    KernelState,
    MediumError,
    Op,
    Patch,
    hole_before,
)
from vastskyd.simulator.kernel.write_cache import WriteCache
from vastskyd.simulator.queues import RateQueue

FAST_ZERO_BYTES_S = 1000.0 * GRAIN_BYTES
_COUNTED_ACCESS_S = 0.0001  # for the I/O counters of a disk whose accesses take no time
_READS = (Op.READ, Op.READ_META, Op.HOLE)


WELL = SmartReading(
    health=SmartHealth.PASSED,
    model="Simulated disk",
    reallocated=0,
    pending=0,
    media_errors=0,
    wear_percent=1,
    temperature_c=35,
    power_on_h=1000,
)


FAILING = msgspec.structs.replace(
    WELL, health=SmartHealth.FAILING, reason="its reliability is degraded"
)


# Like the kernel's diskseq: only compared for equality.
_SEQUENCE = itertools.count(1)


def empty_slots() -> list[bytes]:
    return [b""] * len(SLOT_OFFSETS_BYTES)


@dataclass
class FakeMedia:
    """A disk's medium. `data` maps grains to tags (missing ones read as 0); `meta` is md's
    metadata.

    Faults: with `failed`, every access fails. `bad` grains always fail, `unreadable` ones until
    they are written, and `unwritable` ones on writes. `slow_s` is the latency of each access. With
    `unseen`, probing the disk fails. `worn` grains accept writes, but stay unreadable.
    `fails_reads` and `fails_writes` apply to the whole disk, including all metadata. With
    `plain_errors` all these give EIO, as on SATA disks. A read takes `error_s` to fail,
    while the disk does nothing else. `queue` limits its accesses per second. A thinly provisioned
    disk that is `full` fails writes of data with ENOSPC, but accepts metadata and zeroing.

    `found` is a foreign signature. `done` counts accesses. `cache` is None if every write is
    durable. `smart` is the disk's SMART data, unless it is `asleep`. `drive`, `file`,
    `sector_bytes`, `rotational` and `integrity` are as in ports.BlockDevice. `zero_bytes_s` is the
    wipe rate, `zeroed_bytes` counts what was wiped, and `idle_delay_s` is how long requests at idle
    priority are held back. `flush_s` is the result of measuring a flush. `disabled_cache` is the
    cache that vastskyd has turned off, which a disk that `has_fixed_cache` refuses.
    """

    serial: str
    size_bytes: int
    found: str = ""
    data: dict[int, int] = field(default_factory=dict)
    meta: dict[int, object] = field(default_factory=dict)
    slots: list[bytes] = field(default_factory=empty_slots)
    failed: bool = False
    bad: dict[int, None] = field(default_factory=dict)
    unreadable: dict[int, None] = field(default_factory=dict)
    unwritable: dict[int, None] = field(default_factory=dict)
    worn: dict[int, None] = field(default_factory=dict)
    fails_reads: bool = False
    fails_writes: bool = False
    full: bool = False
    plain_errors: bool = False
    error_s: float = 0.0
    slow_s: float = 0.0
    queue: RateQueue = field(default_factory=RateQueue)
    done: int = 0
    written_bytes: int = 0
    cache: WriteCache | None = None
    smart: SmartReading = WELL
    asleep: bool = False
    drive: str = ""
    file: str = ""
    sector_bytes: int = 512
    unseen: bool = False
    zero_bytes_s: float = FAST_ZERO_BYTES_S
    zeroed_bytes: int = 0
    idle_delay_s: float = 0.0
    rotational: bool = False
    integrity: bool = False
    flush_s: float = 0.0001
    fua: bool = False
    below_swap: frozenset[str] = frozenset()
    disabled_cache: WriteCache | None = None
    has_fixed_cache: bool = False

    @property
    def takes_time(self) -> bool:
        return bool(self.slow_s or self.queue.rate or self.error_s)

    def _used(self) -> set[int]:
        """Returns the grains that have content or a defect."""
        return {*self.data, *self.meta, *self.bad, *self.unreadable, *self.unwritable, *self.worn}

    def is_defect(self, grain: int) -> bool:
        return grain in self.bad or grain in self.unreadable or grain in self.worn

    def _is_bad(self, bio: Bio) -> bool:
        if self.fails_reads if bio.op in _READS else self.fails_writes:
            return True
        if not (self.bad or self.unreadable or self.unwritable or self.worn):
            return False
        reads = bio.op in _READS
        at_this = self.unreadable if reads else self.unwritable
        if not reads and bio.grain not in self.unwritable:
            self.unreadable.pop(bio.grain, None)  # the disk has reallocated the sector
        return bio.grain in self.bad or bio.grain in at_this or (reads and bio.grain in self.worn)

    def retries_s(self, bio: Bio) -> float:
        return self.error_s if self.error_s and bio.op is Op.READ and self._is_bad(bio) else 0.0

    def access(self, bio: Bio, *, allocates: bool = True) -> object:
        """Performs the I/O immediately. Raises IoError."""
        self.done += 1
        self.written_bytes += GRAIN_BYTES * (bio.op in (Op.WRITE, Op.WRITE_META))
        if self.full and allocates and bio.op is Op.WRITE and not self.failed:
            raise MediumError(f"{self.serial}: no space left, grain {bio.grain}")
        is_bad = self._is_bad(bio)
        if self.failed or (is_bad and self.plain_errors):
            raise IoError(f"{self.serial}: I/O error, grain {bio.grain}")
        if is_bad:
            raise MediumError(f"{self.serial}: medium error, grain {bio.grain}")
        if not 0 <= bio.grain < self.size_bytes // (1 << 20):
            raise IoError(f"{self.serial}: beyond its end, grain {bio.grain}")
        if self.cache is not None and bio.op in (Op.WRITE, Op.WRITE_META):
            self.cache.written(self, bio.grain)
        match bio.op:
            case Op.READ:
                return self.data.get(bio.grain, 0)
            case Op.WRITE:
                self.data[bio.grain] = self._written(bio)
                self.meta.pop(bio.grain, None)
            case Op.READ_META:
                return self.meta.get(bio.grain)
            case Op.WRITE_META:
                self.meta[bio.grain] = bio.value
                self.data.pop(bio.grain, None)
                self.flush()
            case Op.HOLE:
                return hole_before(bio, self._used())
            case Op.FLUSH:
                self.flush()
        return None

    def flush(self) -> None:
        if self.cache is not None:
            self.cache.flush()

    def power_cut(self, rng: random.Random) -> None:
        if self.cache is not None:
            self.cache.power_cut(self, rng)

    def _written(self, bio: Bio) -> int:
        if isinstance(bio.value, int):
            return bio.value
        if isinstance(bio.value, Patch):
            return bio.value.apply(self.data.get(bio.grain, 0))
        raise TypeError("a grain holds a number")

    def clear(self, first: int, count: int = 1) -> None:
        """Zeroes the grains. The work depends on how many of them have content."""
        used = (g for g in self._used() if first < g < first + count) if count > 1 else ()
        for grain in sorted({first, *used, first + count - 1}):
            self.access(Bio(Op.WRITE, grain, 0), allocates=False)
            self.data.pop(grain, None)
        self.zeroed_bytes += count * GRAIN_BYTES

    def is_member(self) -> bool:
        return any(content.startswith(MAGIC) for content in self.slots)


class DiskBlock(Block):
    """A disk in a host. Its I/O completes immediately and is therefore atomic. Only a slow disk
    queues requests, and these are lost with the power."""

    def __init__(self, kernel: KernelState, name: str, media: FakeMedia) -> None:
        super().__init__(kernel, name, media.size_bytes)
        self.media = media
        self.pulled = False
        self.sequence = next(_SEQUENCE)
        self.took_s = 0.0
        self._taken: dict[asyncio.Task[object], Bio] = {}
        self._retries_until_s = 0.0
        self._traced = deque[Bio](maxlen=500)  # the failed requests, the newest first
        # Slot writes in flight: a power cut loses, completes or tears them.
        self.writing: dict[int, bytes] = {}
        # As in kernel/direct_io.py: writes and slot reads wait for earlier ones.
        self.order = asyncio.Lock()
        self.wipe_order = asyncio.Lock()
        self._wipes: dict[asyncio.Event, range] = {}

    def has_cache(self) -> bool:
        return bool(self.media.cache or self.media.disabled_cache)

    @property
    def stable_path(self) -> str:
        return f"/dev/disk/by-id/{self.media.serial}"

    async def submit(self, bio: Bio) -> object:
        if not self.media.takes_time:
            return self._access(bio)
        # The disk owns the request now, even if the submitter dies or hangs.
        task = self.kernel.spawn(self._slowly(bio))
        self._taken[task] = bio
        task.add_done_callback(lambda _: self._taken.pop(task))
        await asyncio.wait((task,))
        if task.cancelled():
            raise IoError(f"{self.name}: its host lost power")
        return task.result()

    async def _slowly(self, bio: Bio) -> object:
        begun_s = asyncio.get_running_loop().time()
        queued_s = self.media.queue.enter(begun_s)
        await self.await_retries(self.media.retries_s(bio), queued_s + self.media.slow_s)
        self.took_s += asyncio.get_running_loop().time() - begun_s
        return self._access(bio)

    async def await_retries(self, more_s: float, then_s: float = 0.0) -> None:
        """Waits for `retry`, and `then_s` longer. Queued retries end together with the errors."""
        left_s = self.retry(more_s)
        while left_s > (step_s := self.media.error_s) > 0:
            await asyncio.sleep(step_s)
            left_s = left_s - step_s if self.retry(0) else 0.0
        await asyncio.sleep(then_s + left_s)

    def retry(self, more_s: float) -> float:
        """Occupies the disk with retries, and returns the time until all have ended."""
        if not self.media.error_s:
            self._retries_until_s = 0.0
            return 0.0
        now_s = self.kernel.loop.time()
        self._retries_until_s = max(self._retries_until_s, now_s) + more_s
        return self._retries_until_s - now_s

    def _access(self, bio: Bio) -> object:
        if self.pulled:
            raise IoError(f"{self.name}: the disk was pulled")
        self.io.count(bio.op, self.media.slow_s or _COUNTED_ACCESS_S)
        try:
            return self.media.access(bio)
        except IoError:
            self._traced.appendleft(bio)
            raise

    async def find_bad_sectors(self, extent: range, effort_s: float) -> tuple[Range, ...]:
        """Does what kernel/bad_sectors/search.py does."""
        inside = [bio for bio in self._traced if bio.grain in extent]
        reads = itertools.takewhile(lambda bio: bio.op not in (Op.WRITE, Op.WRITE_META), inside)
        hints = list(reads)[:MASK_RANGES_MAX]
        if inside and not hints:
            raise IoError("the last request that failed was no read")
        near = dict.fromkeys(bio.grain + n for bio in hints for n in range(4))
        media = self.media

        def failing(among: Iterable[int]) -> list[int]:
            if self.pulled or media.failed or media.fails_reads or media.is_defect(0):
                return []
            return [grain for grain in among if media.is_defect(grain) and grain in extent]

        bad = failing(near)
        reads_each = 3 if media.error_s < 1 else 1
        if media.error_s:
            del bad[1 + int(effort_s / reads_each / media.error_s) :]
        await asyncio.sleep(0.1 * bool(bad))
        errors = reads_each * len(bad) + bool(hints and media.fails_reads)
        await self.await_retries(errors * media.error_s)
        starts = ((grain - extent.start) * GRAIN_BYTES for grain in failing(bad))
        return merged((start, start + GRAIN_BYTES) for start in starts)[:MASK_RANGES_MAX]

    @asynccontextmanager
    async def wiping(self, first: int, count: int) -> AsyncIterator[None]:
        """Locks the grains, as kernel/direct_io.py does."""
        await self.wait_for_wipes(first, count)
        ended = asyncio.Event()
        self._wipes[ended] = range(first, first + count)
        try:
            yield
        finally:
            del self._wipes[ended]
            ended.set()

    async def wait_for_wipes(self, first: int, count: int) -> None:
        while ends := [
            ended
            for ended, locked in self._wipes.items()
            if locked.start < first + count and first < locked.stop
        ]:
            await ends[0].wait()

    def activity(self) -> Activity:
        has_slot_access = self.media.slow_s > 0 and self.order.locked()
        waiting = len(self._taken) + has_slot_access
        return Activity(self.media.done, self.took_s, waiting, 0, self.media.written_bytes)

    def in_flight(self) -> set[asyncio.Task[object]]:
        """Omits the reads before the first extent, for which no export waits."""
        return {task for task, bio in self._taken.items() if bio != Bio(Op.READ, 0)}

    def power_cut(self, rng: random.Random) -> None:
        for slot, content in self.writing.items():
            written = rng.choice((0, len(content), rng.randrange(len(content) + 1)))
            store_slot(self.media, slot, content[:written])
        self.writing.clear()
        self.media.power_cut(rng)


def store_slot(media: FakeMedia, slot: int, content: bytes) -> None:
    """Overwrites the start of a slot. The bytes after `content` are unchanged, as on a disk."""
    media.slots[slot] = content + media.slots[slot][len(content) :]
    media.written_bytes += len(content)
