"""Pools hide the old contents of their data space, and scrubs compare what they map."""

from tools.mutants.mutant import mutant

_TESTS = "tests/sim/test_unzeroed_pools.py"
_SPECS = "vastskyd/manager/derived/desired_state.py"
_COMPACTION = "vastskyd/manager/features/reclaim/compaction.py"
_LAGGING = "tests/sim/test_compaction.py::test_database_is_lost_while_the_disks_of_one_volume_lag"
_GROUPS = "tests/sim/test_snapshot_groups.py"
_POOLS = "vastskyd/manager/rules/pools/thin_pools.py"

MUTANTS = (
    mutant(
        "full-pool-is-judged-early",
        "a new manager gives up a snapshot before the hosts with free space have reported",
        "vastskyd/manager/state/space/pool_growth.py",
        ("if error is None or awaited_hosts(context) else", "if error is None else"),
        "tests/sim/test_pending_snapshots.py"
        "::test_full_pool_waits_for_the_first_reports_to_a_manager[snapshot]",
    ),
    mutant(
        "group-members-do-not-wait",
        "a volume gets its snapshot and resumes while another of its group is still written to",
        "vastskyd/head/snapshot_groups.py",
        ("await attempt.stages[stage].wait()", "await asyncio.sleep(0)"),
        f"{_GROUPS}::test_snapshots_are_consistent_although_one_volume_is_slow",
    ),
    mutant(
        "group-uses-earlier-snapshot",
        "a snapshot from before a crash joins the later ones of its group",
        "vastskyd/kernel/devicemapper/thin_pools.py",
        ("if not created_s:", "if False:"),
        "tests/kernel/test_thin_pools.py::test_member_of_a_group_refuses_an_earlier_snapshot",
    ),
    mutant(
        "group-ignores-attachments",
        "a detached member of a group is written to before the others get their snapshots",
        _POOLS,
        ("if group_epoch(volume) != member.epoch:", "if False:"),
        f"{_GROUPS}::test_change_of_a_member_fails_the_group",
    ),
    mutant(
        "snapshot-leaves-volume-suspended",
        "a restarted daemon waits for a manager before it resumes a volume",
        "vastskyd/head/planning/assembly.py",
        ("*connects, *resumes)", "*connects)"),
        f"{_GROUPS}::test_restarted_daemon_resumes_volumes_without_a_manager",
    ),
    mutant(
        "compaction-trusts-a-small-clone",
        "a volume is replaced by a clone that is then deleted for lack of space",
        _COMPACTION,
        ("is_mapped(context, clone) and ", ""),
        "tests/sim/test_compaction.py::test_failed_compaction_leaves_the_volume_unchanged[NoSpace]",
    ),
    mutant(
        "compaction-with-unrecorded-clone",
        "a volume is replaced by a clone that no disk records",
        _COMPACTION,
        (" and own <= recorded_legs(context, segment)", ""),
        f"{_LAGGING}[clone]",
    ),
    mutant(
        "compaction-with-unrecorded-deletion",
        "a clone is used while a database rebuild would still drop it",
        _COMPACTION,
        ("is_recorded(context, source.segments[0])", "True"),
        f"{_LAGGING}[source]",
    ),
    mutant(
        "pool-maps-unzeroed-space",
        "the initial metadata of a volume that has grown maps old disk contents",
        "vastskyd/head/planning/pools.py",
        ("align_up(plain_bytes(spec))", "spec.size_bytes"),
        f"{_TESTS}::test_change_before_the_pool_is_first_used_exposes_nothing[growth]",
    ),
    mutant(
        "pool-leaves-plain-segments-unzeroed",
        "new legs of a segment from before the pool are not zeroed",
        _SPECS,
        ("pool_segments(volume.all_segments())", "volume.all_segments()"),
        f"{_TESTS}::test_new_legs_of_segments_from_before_the_pool_are_zeroed",
    ),
    mutant(
        "pool-unzeroed-without-record",
        "a database rebuild turns a pool's unzeroed segment into part of a thick volume",
        _SPECS,
        ("if volume.epoch == 0 and not holds_pool(volume, segment):", "if volume.epoch < 0:"),
        f"{_TESTS}::test_volume_that_is_rebuilt_without_its_pool_exposes_nothing",
    ),
    mutant(
        "pool-leaves-parity-unzeroed",
        "a parity array is created on legs that are not zeroed",
        _SPECS,
        ("if segment.parity or leg not in", "if leg not in"),
        f"{_TESTS}::test_segments_with_parity_are_zeroed",
    ),
    mutant(
        "pool-scrub-rereads-mappings",
        "a scrub reads all mappings again for each segment",
        "vastskyd/head/scrubber.py",
        ("segment.scrub - segment.index", "segment.scrub"),
        f"{_TESTS}::test_scrub_reads_the_mappings_once_and_no_unmapped_region",
    ),
    mutant(
        "pool-scrub-misplaces-mappings",
        "a scrub looks up a segment's blocks at the wrong offset of the pool",
        "vastskyd/head/pool_scrub.py",
        ("s.length_bytes - s.map_bytes for", "s.length_bytes for"),
        f"{_TESTS}::test_scrub_repairs_mapped_blocks_and_ignores_the_others",
    ),
    mutant(
        "pool-frees-reserve-early",
        "a waiting write takes the reserved block before the suspend has begun",
        "vastskyd/kernel/devicemapper/pool_reserve.py",
        ("now is not None and now == before", "now == before"),
        "tests/kernel/test_pool_reserve.py",
    ),
)
