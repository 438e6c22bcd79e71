"""Mutants of the handling of bad sectors."""

from tools.mutants.mutant import Mutant, mutant

_BLOCKING = "tests/sim/test_blocking_sectors.py"
_LOST = "tests/sim/test_lost_blocks.py::test_"
_LOGS = "tests/kernel/test_md_logs.py::test_"
_RECOVERY = "tests/sim/test_block_recovery.py::test_"
_HOLDERS = "tests/head/test_holders.py::test_each_holding_has_a_leg_with_the_current_data[400]"

MUTANTS = (
    mutant(
        "sectors-displaced-by-a-flood",
        "the errors of another disk hide a bad sector",
        "vastskyd/kernel/bad_sectors/error_trace.py",
        (
            "self._devices[request.device] = self._devices.pop(request.device, {})",
            'self._devices.setdefault("", {})',
        ),
        "tests/kernel/test_error_trace.py::test_a_flood_is_bounded_and_hides_no_other_disk",
    ),
    mutant(
        "sectors-stale-holder",
        "a leg that has missed a write supplies a lost block",
        "vastskyd/head/planning/holders.py",
        ("name not in array.write_errors", "True"),
        _RECOVERY + "legs_that_differ_after_unobserved_write_errors_supply_nothing",
    ),
    mutant(
        "sectors-holder-after-crash",
        "an entry that a crash has brought back hides an overwrite",
        "vastskyd/head/planning/holders.py",
        ("group.union(dict(before.logs), now.logs)", "group"),
        _HOLDERS,
    ),
    mutant(
        "sectors-garbage-of-resync",
        "the garbage that a resync has written is taken for a lost block",
        "vastskyd/head/planning/holders.py",
        ("before.syncing or now.syncing", "False"),
        _HOLDERS,
    ),
    mutant(
        "sectors-rewrite-undoes-write",
        "a recovered block replaces a newer write",
        "vastskyd/head/bad_blocks/block_recovery.py",
        ("intersection(ranges, valid)", "ranges"),
        _RECOVERY + "a_rewrite_never_undoes_a_write[before]",
    ),
    mutant(
        "sectors-cut-while-retrying",
        "a leg falls behind while its disk retries a bad sector",
        "vastskyd/head/planning/leg_wait.py",
        ("not stall.is_blamed", "True"),
        "tests/sim/test_slow_errors.py::test_a_scrub_beside_a_writer[nbd-7-raid1]",
    ),
    mutant(
        "sectors-logged-twice",
        "a rebuilt leg lacks the area around a block that one source had logged",
        "vastskyd/head/planning/leg_faults.py",
        ("_is_doubtful(known, seen, observed)", "False"),
        _LOST + "an_overwrite_does_not_hide_that_a_block_was_logged_twice[False]",
    ),
    mutant(
        "sectors-masked-beside-target",
        "md skips an area of a target, because one source had logged a masked block",
        "vastskyd/head/planning/masks.py",
        ("intersection(unlogged, lacking)", "False"),
        _LOST + "a_target_skips_nothing_where_all_its_sources_fail[3-True]",
    ),
    mutant(
        "sectors-overwrite-missed",
        "a rebuilt leg lacks a block that was overwritten during its rebuild",
        "vastskyd/head/planning/leg_faults.py",
        ("name in array.protected", "False"),
        _LOST + "a_protected_target_ends_up_complete[True]",
    ),
    mutant(
        "sectors-skipped-unnoticed",
        "a leg counts as in sync although md has left an area out",
        "vastskyd/head/planning/leg_faults.py",
        ("has_skipped(seen, observed)", "False"),
        "tests/sim/test_unreadable_sources.py"
        "::test_a_rebuild_that_md_resumes_beyond_the_sector_does_not_count[False]",
    ),
    mutant(
        "sectors-trusted-although-different",
        "a block that was logged again returns stale data",
        "vastskyd/kernel/md/bad_blocks.py",
        ("for each in contents}) == 1", "for each in contents}) >= 1"),
        _LOGS + "a_sector_stays_logged_if_the_legs_differ",
    ),
    mutant(
        "sectors-wiped-after-recovery",
        "a rebuild of the database wipes the last good copy",
        "vastskyd/manager/state/kept_legs.py",
        (" or (volume and volume.lacks_blocks)", ""),
        _LOST + "a_database_rebuild_keeps_the_last_good_copy",
    ),
    mutant(
        "sectors-overwritten-on-return",
        "md writes garbage over the last good copy",
        "vastskyd/head/planning/actions.py",
        ("in self.stops:", "in ():"),
        _LOST + "a_returning_leg_keeps_the_last_good_copy",
    ),
    mutant(
        "sectors-masked-without-redundancy",
        "a bad sector breaks a degraded parity array",
        "vastskyd/head/planning/masks.py",
        ("sources >= needed_members(array)", "True"),
        "tests/sim/test_bad_sectors.py::test_parity_without_redundancy_gets_no_mask",
    ),
    mutant(
        "sectors-logged-by-a-fence",
        "a fence during a rebuild records healthy sectors as bad",
        "vastskyd/head/planning/teardown.py",
        ("[HoldLegIo(leg.name) for leg in used", "[FailLegIo(leg.name) for leg in used"),
        _LOST + "a_teardown_records_no_bad_blocks[True]",
    ),
    mutant(
        "sectors-logged-by-a-detach",
        "a detach releases the source of a rebuild before its target",
        "vastskyd/head/planning/teardown.py",
        ("for array in rebuilds)", "for array in ())"),
        _LOST + "a_teardown_records_no_bad_blocks[False]",
    ),
    mutant(
        "sectors-not-listed",
        "a crash undoes the overwriting of a lost block",
        "vastskyd/head/bad_blocks/joins.py",
        ("if may_read:", "if False:"),
        "tests/sim/test_overwritten_blocks.py"
        "::test_a_returned_leg_shows_an_overwrite_after_a_crash[True]",
    ),
    mutant(
        "sectors-damaged-list",
        "a damaged digest passes for an overwrite",
        "vastskyd/kernel/md/block_lists.py",
        (" and _checksum(block, runs) == checksum", ""),
        _LOGS + "a_damaged_or_foreign_list_shows_no_overwrite[1056796]",
    ),
    mutant(
        "sectors-trusted-without-marker",
        "a lost block returns whatever the disk holds",
        "vastskyd/kernel/md/bad_blocks.py",
        ("intersection(found.marked, found.logged)", "found.logged"),
        _LOGS + "only_a_marked_sector_can_count_as_overwritten",
    ),
    mutant(
        "sectors-log-under-bitmap",
        "a head with large pages overwrites the log",
        "vastskyd/kernel/md/bad_blocks.py",
        ("if mmap.PAGESIZE == BLOCK_BYTES:", "if True:"),
        "tests/kernel/test_md_large_pages.py::test_a_bitmap_write_spares_the_log",
    ),
    mutant(
        "sectors-log-cut-off",
        "a head with large pages stores only a part of the log",
        "vastskyd/kernel/md/bad_blocks.py",
        ("(_PAGE_LOG_AT, mmap.PAGESIZE)", "(_PAGE_LOG_AT, BLOCK_BYTES)"),
        "tests/kernel/test_md_large_pages.py::test_no_entry_is_cut_off",
    ),
    mutant(
        "sectors-stay-damaged",
        "a block keeps one copy too few",
        "vastskyd/manager/state/leg_status.py",
        ("found and found.damaged", "False"),
        _LOST + "legs_whose_sectors_stay_bad_are_moved",
    ),
    Mutant(
        "sectors-spread-by-a-scrub",
        "a scrub overwrites the only good copy with a logged block",
        "vastskyd/head/scrubber.py",
        (("in scrub.gaps]", "in ()]"), ("_without_logged(found, offset, array)", "found")),
        (_LOST + "a_scrub_never_spreads_a_logged_block",),
    ),
    mutant(
        "blocking-sector-stays",
        "a sector is named although it is readable again",
        "vastskyd/head/legs/blocking_sectors.py",
        ("known.found, await self._search(", "known.found, known.found or await self._search("),
        f"{_BLOCKING}::test_a_parity_sector_is_named_until_it_is_readable",
    ),
    mutant(
        "blocking-sector-with-redundancy",
        "the advice destroys a block that other legs can supply",
        "vastskyd/manager/derived/blocking_sectors.py",
        ("if is_last and is_data and", "if is_data and"),
        f"{_BLOCKING}::test_a_block_that_parity_still_covers_is_not_to_be_given_up",
    ),
    mutant(
        "mirror-rebuilds-from-a-mask",
        "a mirror's rebuild turns a prompt read error into a hang",
        "vastskyd/head/planning/layouts/dm_mirror.py",
        (" and not any(leg.masked for leg in whole)", ""),
        f"{_BLOCKING}::test_a_head_starts_no_rebuild_from_a_mask",
    ),
    mutant(
        "mirror-with-a-mask-takes-the-budget",
        "a rebuild that cannot start blocks all others on its disks",
        "vastskyd/manager/rules/legs/redundancy.py",
        ("        and not mirror_obstacle(context, volume, segment)\n", ""),
        f"{_BLOCKING}::test_a_mirror_with_lost_blocks_delays_no_other_rebuild",
    ),
    mutant(
        "mirror-source-is-masked",
        "a mirror with several legs gets a mask, which fails the leg",
        "vastskyd/head/planning/masks.py",
        ("mirror.legs == (kernel_name(seen.device),)", "True"),
        f"{_BLOCKING}::test_the_source_of_a_mirrors_rebuild_is_named_and_not_masked",
    ),
)
