"""Mutants of background zeroing: what it may touch, what it may record, and when it yields."""

from tools.mutants.mutant import mutant

_ZEROING = "vastskyd/storage/background_zeroing.py"
_WIPER = "vastskyd/storage/wiper.py"
_METADATA = "vastskyd/storage/extent_metadata.py"
_IDLE = "vastskyd/kernel/idle_zeroing.py"

_HOST = "tests/sim/test_background_zeroing.py"
_COST = "tests/sim/test_creation_cost.py"
_KERNEL = "tests/udev/test_idle_zeroing.py"
_IN_FLIGHT = f"{_HOST}::test_chunk_in_flight_does_not_reach_a_new_extent"
_NOT_ZEROED = f"{_HOST}::test_disk_is_not_zeroed"
_RELEASED = f"{_HOST}::test_extent_released_while_it_is_prepared_is_not_wiped_further"

MUTANTS = (
    mutant(
        "zeroing-over-extents",
        "extents count as free space",
        _METADATA,
        ("(each.span for each in description.extents)", "()"),
        f"{_HOST}::test_free_space_is_zeroed_once_and_extents_never",
    ),
    mutant(
        "zeroing-late-chunk-lands",
        "a chunk of a killed daemon, or one that timed out, overwrites a new extent",
        _WIPER,
        ("if wipe.done_bytes:  #", "if False:  #"),
        _IN_FLIGHT,
    ),
    mutant(
        "zeroing-does-not-give-way",
        "a new extent is prepared without regard to the zeroing in progress",
        _WIPER,
        ("await self._background.give_way(disk)", "pass"),
        f"{_HOST}::test_extent_is_wiped_only_where_it_is_not_zeroed",
    ),
    mutant(
        "zeroing-recorded-before-done",
        "a chunk counts as zeroed although it has failed",
        _ZEROING,
        (
            "await self._disks.zero_idle(",
            "work.unrecorded += ((start, start + length_bytes),); await self._disks.zero_idle(",
        ),
        f"{_HOST}::test_failure_is_reported_and_retried",
    ),
    mutant(
        "zeroing-not-flushed",
        "zeros are recorded while they are in the disk's cache",
        _IDLE,
        ("        os.fsync(fd)\n", ""),
        f"{_KERNEL}::test_range_is_deallocated_and_flushed",
    ),
    mutant(
        "zeroing-without-lock",
        "a chunk in the kernel cannot be waited for",
        _IDLE,
        ("        direct_io.lock_exclusive(fd, offset_bytes, length_bytes)\n", ""),
        f"{_KERNEL}::test_running_call_is_waited_for",
    ),
    mutant(
        "zeroing-used-range-stays-zeroed",
        "a range that holds data is still listed as zeroed",
        "vastskyd/model/ondisk/disk_metadata.py",
        ("if e.state is not ExtentRecordState.PREPARING]", "if False]"),
        f"{_HOST}::test_used_range_counts_as_zeroed_only_after_its_wipe",
    ),
    mutant(
        "zeroing-any-disk",
        "a failing or draining disk is zeroed",
        _ZEROING,
        (" if d.info.state in _HEALTHY}", "}"),
        _NOT_ZEROED,
    ),
    mutant(
        "zeroing-foreign-disk",
        "a disk whose metadata was replaced is zeroed",
        _ZEROING,
        ("await self._enrolled.verify(work.enrolled)", "pass"),
        _NOT_ZEROED,
    ),
    mutant(
        "zeroing-busy-disk",
        "zeroing competes with applications and rebuilds",
        _ZEROING,
        ("return not pace.is_busy(", "return True or pace.is_busy("),
        f"{_HOST}::test_zeroing_waits_while_the_disk_is_busy",
    ),
    mutant(
        "zeroing-beside-wipes",
        "zeroing competes with the wipe of an extent",
        _ZEROING,
        ("self._healthy[work.disk] <= ready and not is_slow", "not is_slow"),
        f"{_HOST}::test_zeroing_waits_for_a_foreground_wipe",
    ),
    mutant(
        "zeroing-makes-disk-slow",
        "requests at idle priority make a disk count as slow",
        "vastskyd/storage/latency_monitor.py",
        ("self._excused_s[kernel_name] = until_s", "pass"),
        f"{_HOST}::test_requests_held_back_by_the_scheduler_do_not_make_a_disk_slow",
    ),
    mutant(
        "zeroing-cancel-keeps-data",
        "an extent that was ready is released without a wipe",
        _WIPER,
        ("wipe.unused = False", "pass"),
        f"{_HOST}::test_used_extent_is_wiped_even_if_the_manager_never_learnt_that_it_was_ready",
    ),
    mutant(
        "zeroing-cancel-misleads-manager",
        "a range that the manager will take for zeros is not wiped",
        _WIPER,
        ("not is_new and spec.wipe_first and", "not is_new and"),
        _RELEASED,
    ),
    mutant(
        "zeroing-report-is-trusted",
        "a report that may be outdated exempts a range from its wipe",
        "vastskyd/manager/state/space/placement.py",
        (
            "length_bytes, not self._is_clean(start, length_bytes))",
            "length_bytes, self._dirty_bytes(start, length_bytes) > 0)",
        ),
        "tests/sim/test_wiper.py::test_placement_prefers_reported_zeros_but_still_asks_for_a_wipe",
    ),
    mutant(
        "zeroing-average-estimate",
        "space that needs no wipe makes a creation seem fast",
        "vastskyd/manager/derived/job_progress.py",
        ("zeroing or _rate(context, job, done_bytes)", "_rate(context, job, done_bytes)"),
        f"{_COST}::test_expected_end_follows_the_slowest_disk_and_ignores_zeroed_space",
    ),
)
