"""Slow steps complete, and do not wait for each other."""

from tools.mutants.mutant import mutant

_MIGRATION = "vastskyd/manager/rules/legs/migration.py"
_LEAVING = "tests/sim/test_leaving_legs.py"

MUTANTS = (
    mutant(
        "progress-dropped-leg-is-resynced",
        "with two legs on retired disks, the first is dropped and resynced without end",
        _MIGRATION,
        (
            "if len(in_sync) < volume.copies_of(segment):",
            "if sum(not needs_migration(context, e.extent) for e in in_sync) < volume.copies:",
        ),
        f"{_LEAVING}::test_two_reasons_to_leave[raid1x2-retirement-retirement-attached]",
    ),
    mutant(
        "progress-queued-job-is-stalled",
        "a job is reported as stalled while a slow copy advances for it",
        "vastskyd/manager/rules/stalls.py",
        ("max(last.advanced_s, context.history.moved_s)", "last.advanced_s"),
        "tests/sim/test_liveness.py::test_slow_copy_and_the_job_behind_it_are_no_problem",
    ),
    mutant(
        "progress-first-leg-holds-up-others",
        "a leg stays on its retired disk because another leg of the segment cannot move",
        _MIGRATION,
        ("in failing or in_sync[-1:]", "in failing[:1] or in_sync[-1:]"),
        f"{_LEAVING}::test_leg_that_cannot_move_does_not_hold_up_another",
    ),
    mutant(
        "progress-move-ends-on-one-host",
        "an evacuated leg is dropped although the others share a host",
        _MIGRATION,
        ("        len({each.domain(context.failure_domain) for each in rest}),\n", ""),
        f"{_LEAVING}::test_copies_stay_on_different_hosts_when_another_disk_is_retired_instead",
    ),
    mutant(
        "progress-thin-delta-killed",
        "thin_delta is killed although it makes progress",
        "vastskyd/kernel/devicemapper/pool_changes.py",
        ("if before == (before := _activity(process.pid)):", "if before is not None:"),
        "tests/kernel/test_pool_changes.py::test_tool_that_makes_progress_outlasts_the_timeout",
    ),
    mutant(
        "progress-outdated-changes",
        "a list of changes continues with the result of an earlier comparison",
        "vastskyd/head/changes.py",
        ("self._kept.pop(question, None)\n            task =", "task ="),
        "tests/head/test_changes.py::test_long_comparison_returns_empty_pages_and_is_not_restarted",
    ),
    mutant(
        "progress-freeze-holds-suspend-lock",
        "a file system is frozen with the lock that an extension of its pool needs",
        "vastskyd/kernel/devicemapper/pool_steps.py",
        (" | Flag.SKIP_LOCKFS", ""),
        "tests/kernel/test_thin_pools.py::test_suspend_never_freezes",
    ),
    mutant(
        "progress-snapshot-outlasts-freeze",
        "a snapshot is taken after its freeze has expired",
        "vastskyd/kernel/devicemapper/pool_steps.py",
        ("time.monotonic() > frozen_until_s", "False"),
        "tests/kernel/test_thin_pools.py::test_expired_freeze_is_repeated",
    ),
    mutant(
        "progress-scrubs-displace-each-other",
        "late reports make the scrubs of two heads restart each other",
        "vastskyd/manager/rules/legs/scrub.py",
        ("return is_queued or ", "return "),
        "tests/sim/test_queued_work.py::test_a_late_report_does_not_reorder_scrubs",
    ),
    mutant(
        "progress-hidden-mount-is-not-synced",
        "a snapshot lacks the cached data of a file system that cannot be reached",
        "vastskyd/kernel/devicemapper/freeze.py",
        ("if is_claimed(device):", "if False:"),
        "tests/kernel/test_mount_search.py::test_unreachable_file_system_is_written_back",
    ),
    mutant(
        "progress-freeze-of-covering-mount",
        "a file system that is mounted over the volume's is frozen",
        "vastskyd/kernel/devicemapper/freeze.py",
        ("3<. &&", "3<.;"),
        "tests/kernel/test_freeze.py::test_other_file_system_on_the_mount_point_is_not_frozen",
    ),
    mutant(
        "progress-late-unit-uses-a-reused-pid",
        "a unit that starts after its caller was killed uses the streams of another process",
        "vastskyd/kernel/subprocesses.py",
        (' [ "$t" = "$SINCE" ];', ""),
        "tests/kernel/test_piped.py::test_nothing_runs_without_its_caller",
    ),
    mutant(
        "progress-volume-grows-before-its-segments",
        "a volume gets its new size while a new segment still waits for its legs",
        "vastskyd/head/planning/assembly.py",
        ("size_bytes=volume.size_bytes", "size_bytes=spec.size_bytes"),
        "tests/sim/test_slow_hosts.py::test_waiting_for_a_new_segment_delays_no_rename_or_snapshot",
    ),
    mutant(
        "progress-attach-ignores-resync",
        "an attach times out while a mirror is being resynced",
        "vastskyd/manager/state/leg_status.py",
        ("sum(leg.done_bytes for leg in in_sync)", "0"),
        "tests/sim/test_mirror_faults.py::test_attach_waits_for_a_resync_that_outlasts_its_timeout",
    ),
)
