"""Mutants of the evidence that rules need before they delete or overwrite data."""

from tools.mutants.mutant import Mutant, mutant

_TESTS = "tests/sim/test_automatic_deletion.py::test_"


def _mutant(name: str, off: str, file: str, change: tuple[str, str], test: str) -> Mutant:
    return mutant(f"deletion-{name}", off, f"vastskyd/manager/{file}", change, _TESTS + test)


MUTANTS = (
    mutant(
        "set-of-a-protected-store",
        "a set is removed by force although its store's index is protected",
        "vastskyd/manager/features/restrictions.py",
        ("if is_named and row.destroys(request, store.index):", "if False:"),
        "tests/sim/test_protection_flag.py::test_protected_index_protects_the_whole_store",
    ),
    mutant(
        "deletion-under-cut-off-head",
        "a volume is deleted although its head may only be cut off with the legs",
        "vastskyd/manager/commands/volumes.py",
        ("is not None and not node.lost:", "is not None and False:"),
        "tests/sim/test_lost_legs.py::test_volume_that_is_lost_with_its_head_can_be_deleted",
    ),
    mutant(
        "deletion-policy-fails-silently",
        "a setting that was refused is shown as applied",
        "vastskyd/manager/features/policies.py",
        ("        result = replace(result, error=error.message)\n", ""),
        "tests/sim/test_policies.py::test_removed_target_and_head_are_reported",
    ),
    mutant(
        "deletion-of-a-protected-share",
        "a share's volume is deleted although it was protected while it was detaching",
        "vastskyd/manager/rules/deletion.py",
        ("volume)\n    check_deletion(context, volume)", "volume)"),
        "tests/sim/test_protection_flag.py::test_protection_stops_a_deletion_in_progress",
    ),
    mutant(
        "deletion-of-a-protected-volume",
        "a protected volume is deleted or rolled back",
        "vastskyd/manager/features/restrictions.py",
        ("return volume.protected and not volume.is_spare", "return False"),
        "tests/sim/test_protection_flag.py::test_destructive_requests_are_refused_until_cleared",
    ),
    _mutant(
        "after-failed-snapshot",
        "a volume is deleted although the snapshot that was to remain has failed",
        "rules/pools/growth.py",
        ("if volume.deleting and not has_metadata(volume):", "if False:"),
        "data_survives[first-snapshot-and-delete-outage]",
    ),
    _mutant(
        "of-the-last-snapshot",
        "a schedule deletes its only snapshot before the next exists",
        "rules/pools/snapshot_schedule.py",
        ("max(1, schedule.keep - 1))", "schedule.keep - 1 or -1)"),
        "last_scheduled_snapshot_remains_until_its_successor_exists",
    ),
    _mutant(
        "of-a-used-compaction",
        "a stale disk makes a rebuild drop the clone that has replaced a volume",
        "features/reclaim/compaction.py",
        ("if may_be_outdated(records, source):", "if False:"),
        "data_survives[compact-stale-midway-alone]",
    ),
    _mutant(
        "by-an-older-pool-record",
        "a volume is deleted by a pool record that predates its last snapshot",
        "rebuild/pools.py",
        ("volume.name in names or ", "True or "),
        "deleted_volume_is_kept_if_no_disk_has_recorded_its_snapshot",
    ),
    _mutant(
        "by-skipped-steps",
        "the pool record of an incomplete rebuild hides the snapshots of a returning host",
        "rebuild/pools.py",
        ("pool.last - pool.skipped", "pool.last"),
        "data_survives[snapshot-stale-alone]",
    ),
    _mutant(
        "of-backup-devices",
        "a stale pool record decides which thin devices are unused",
        "features/backups/snapshots.py",
        (" or may_be_outdated(context.records, volume)", ""),
        "data_survives[snapshot-stale-alone]",
    ),
    _mutant(
        "of-a-clone-source",
        "the contents of a clone are deleted while its hosts are unseen",
        "rules/pools/clones.py",
        (" and not _may_return(context, source)", ""),
        "source_keeps_the_contents_of_an_unseen_clone",
    ),
    _mutant(
        "of-a-clone-record",
        "a rebuild wipes the only extents that record a clone, and places no others",
        "rules/legs/layout_changes.py",
        ("any(is_on_source(context, leg) for leg in segment.legs)", "False"),
        "disks_record_a_waiting_clone_again_after_a_rebuild",
    ),
    _mutant(
        "of-an-unseen-segment",
        "empty legs replace those of a segment whose hosts are all unseen",
        "rules/legs/redundancy.py",
        ("reported is None or not segment.legs:", "reported is None:"),
        "data_survives[clone-and-delete-pool-unseen]",
    ),
    mutant(
        "deletion-by-a-copied-majority",
        "a wrong leg and its copy outvote the right one",
        "vastskyd/head/scrubber.py",
        ("scrub.vote = not spec.undecided", "scrub.vote = True"),
        "tests/sim/test_scrub.py::test_copy_of_an_undecided_leg_has_no_vote[lost]",
    ),
    mutant(
        "protected-replacement-is-formatted",
        "a protected volume inherits the pending --mkfs of the volume that it replaces",
        "vastskyd/manager/features/restrictions.py",
        ("inherits_mkfs or ", ""),
        "tests/sim/test_protection_flag.py::test_a_replacement_inherits_no_pending_mkfs",
    ),
    mutant(
        "older-steps-format-protected-data",
        "after an upgrade, --mkfs runs steps that do not check a protected volume",
        "vastskyd/services/target.py",
        ("remounts=needs_steps", "remounts=False"),
        "tests/services/test_served.py"
        "::test_steps_of_an_older_release_do_not_format_a_protected_volume",
    ),
    mutant(
        "script-is-not-warned-of-lost-data",
        "a script gives up a possible last copy without a warning",
        "vastskyd/cli/notices.py",
        ("if important or state.always_warns:", "if state.always_warns:"),
        "tests/cli/test_warnings.py::test_only_marked_warnings_reach_standard_error",
    ),
    mutant(
        "warning-follows-data",
        "a warning is appended to a password that a script reads",
        "vastskyd/cli/notices.py",
        ("(state.has_data or state.as_json)", "state.as_json"),
        "tests/cli/test_warnings.py::test_a_warning_follows_only_a_summary",
    ),
    mutant(
        "protected-data-is-formatted",
        "--mkfs overwrites a protected volume that has no signature",
        "vastskyd/manager/commands/mounts.py",
        ("if_blank=if_blank", "if_blank=False"),
        "tests/sim/test_protection_flag.py::test_only_a_new_or_blank_volume_is_formatted",
    ),
)
