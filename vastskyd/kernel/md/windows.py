"""The program of vastsky-sync@.service: advances the sync of a parity array in windows.

md bypasses the journal for a row that it is syncing (drivers/md/raid5-cache.c, r5l_write_stripe).
So `sync_max` confines the sync to rows whose writes `suspend_lo` and `suspend_hi` hold. Between
syncs `sync_max` is 0, which also pauses a sync that md or another program starts.

All state is in sysfs, so `release` can end the window of a program that was killed. Positions count
sectors of one leg.
"""

import errno
import time
from pathlib import Path

from vastskyd.kernel import sysfs
from vastskyd.kernel.memory import hold_memory
from vastskyd.model.units import KIB, MIB, SECTOR_BYTES, align_down

PARITY_LEGS = {"raid5": 1, "raid6": 2}
NO_SYNC = (None, "idle", "frozen")

# The runtime directories of the unit's instances, by the array's kernel name.
_UNITS = Path("/run/vastsky/sync")

# A window is sized to last two steps, which is about how long a write waits for it.
STEP_S = 0.2
_POLL_S = 0.02
_WIDTH_MIN = 2 * MIB // SECTOR_BYTES
_WIDTH_MAX = 128 * MIB // SECTOR_BYTES

# md enforces `sync_speed_max` by sleeping, for up to 30 s after it was lowered (drivers/md/md.c,
# md_do_sync), while the window's writes would wait. So this is added to the attribute, and the rate
# is applied between windows.
_UNREACHED_KIB_S = 1 << 30


class Pace:
    """Chooses how far a sync may run.

    md reports its position when it has covered half the distance to `sync_max`, and each time
    drains its I/O and writes the superblocks. Extending the window at that point avoids the
    reports at three quarters, seven eighths and so on.
    """

    def __init__(self, done: int, chunk: int) -> None:
        self.done = done
        self._chunk = chunk
        self._width = _WIDTH_MIN
        self._steps = 0
        self._credit = 0

    def step(self, position: int, limit: int, earned: int) -> int:
        """Returns the new limit. `earned` is what the rate allows for the time of this step."""
        self._steps += 1
        if position > self.done:
            width = 2 * (position - self.done) // self._steps
            self._width = max(_WIDTH_MIN, min(width, 2 * self._width, _WIDTH_MAX))
            self.done, self._steps = position, 0
        self._credit = min(self._credit + earned, 2 * earned + self._chunk)
        start = max(limit, align_down(self.done, self._chunk))
        end = align_down(min(self.done + self._width, start + self._credit), self._chunk)
        if end <= start:
            return limit
        self._credit -= end - start
        return end


def unit_name(array: str) -> str:
    return f"vastsky-sync@{array}.service"


def is_moving(array: str) -> bool:
    """Returns whether the array's unit is active, or still ends its window."""
    return (_UNITS / array).exists()


def is_at_rest(md: Path) -> bool:
    """Returns whether no sync can advance and no write is held. `md` is the array's directory in
    sysfs, as in all functions here."""
    return sysfs.attribute(md / "sync_max") == "0" and not _holds_writes(md)


def has_completed(md: Path) -> bool:
    """Returns whether the last sync ran to its end. md shows that by resetting `sync_max`, which
    cannot stay so. `release` therefore leaves `suspend_lo` at the array's end."""
    return sysfs.attribute(md / "sync_max") == "max" or _number(md, "suspend_lo") == _end(md)


def forget_completion(md: Path) -> None:
    if has_completed(md):
        _set(md, "suspend_lo", 0)


def confine(md: Path) -> None:
    """Makes the next sync start paused. Fails with EBUSY if md is syncing."""
    _set(md, "sync_min", 0)
    _set(md, "sync_max", 0)


def _try_to_confine(md: Path) -> bool:
    try:
        confine(md)
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        return False
    return True


def main(array: str, *, release_only: bool) -> None:
    hold_memory()
    md = sysfs.BLOCK / array / "md"
    try:
        release(md)
        if not release_only:
            _advance(md)
            release(md)
    except OSError:
        if _is_running(md):
            raise


def release(md: Path) -> None:
    """Waits until the sync has left the window or has ended, and then resumes the held writes."""
    while _is_running(md):
        limit = sysfs.attribute(md / "sync_max")
        if limit == "max":
            _set(md, "suspend_lo", _end(md))
            _set(md, "suspend_hi", 0)
        if sysfs.attribute(md / "sync_action") in NO_SYNC:
            # md may have completed since `limit` was read.
            safe = limit == sysfs.attribute(md / "sync_max") and _try_to_confine(md)
        else:
            _take_rate(md)
            safe = limit != "max" and _position(md) >= _number(md, "sync_max")
        if safe:
            _set(md, "suspend_hi", 0)
            return
        time.sleep(_POLL_S)


def _advance(md: Path) -> None:
    chunk = _number(md, "chunk_size") // SECTOR_BYTES
    total = _number(md, "component_size") * KIB // SECTOR_BYTES
    if not _is_running(md) or not chunk or not total:
        return
    data_legs = _end(md) // total
    pace = Pace(_position(md), chunk)
    before_s = time.monotonic() - STEP_S
    while sysfs.attribute(md / "sync_action") not in NO_SYNC:
        text = sysfs.attribute(md / "sync_max") or ""
        if not text.isdigit():
            return
        now_s = time.monotonic()
        earned = int(_take_rate(md) * KIB // SECTOR_BYTES * (now_s - before_s)) + 1
        before_s = now_s
        limit = min(total, pace.step(_position(md), int(text), earned))
        _set(md, "suspend_lo", align_down(pace.done, chunk) * data_legs)
        if limit > int(text):
            _set(md, "suspend_hi", limit * data_legs)
            _set(md, "sync_max", limit)
        time.sleep(STEP_S)


def applies_rate(md: Path, rate_kib_s: int) -> bool:
    """Returns whether this maximum rate is already applied between windows."""
    return _number(md, "sync_speed_max") == rate_kib_s + _UNREACHED_KIB_S


def _take_rate(md: Path) -> int:
    """Returns the maximum rate in KiB/s, and keeps md from applying it."""
    rate = _number(md, "sync_speed_max")
    if rate >= _UNREACHED_KIB_S:
        return rate - _UNREACHED_KIB_S
    _set(md, "sync_speed_max", rate + _UNREACHED_KIB_S)
    return rate


def _is_running(md: Path) -> bool:
    state = sysfs.attribute(md / "array_state")
    is_parity = sysfs.attribute(md / "level") in PARITY_LEGS
    return is_parity and state not in (None, "clear", "inactive")


def _holds_writes(md: Path) -> bool:
    return _number(md, "suspend_lo") < _number(md, "suspend_hi")


def _position(md: Path) -> int:
    """Returns how far all of the sync's I/O has completed; 0 while md starts or restarts it."""
    return _number(md, "sync_completed")


def _end(md: Path) -> int:
    return _number(md.parent, "size")


def _number(md: Path, name: str) -> int:
    return sysfs.first_number(sysfs.attribute(md / name))


def _set(md: Path, name: str, value: int) -> None:
    """Skips an unchanged value: each write to `suspend_lo` or `suspend_hi` waits for all of the
    array's I/O (drivers/md/md.c, suspend_lo_store)."""
    if sysfs.attribute(md / name) != str(value):
        sysfs.write_attribute(md / name, str(value))
