"""A listed backup has the volume's data, and its verification can fail."""

from tools.mutants.mutant import mutant

_CONTENTS = "tests/sim/test_backup_contents.py"
_COVERAGE = "tests/sim/test_backup_coverage.py"
_IDENTITIES = "tests/sim/test_identities.py"
_STANDBYS = "tests/sim/test_standby_volumes.py"
_TASKS = "vastskyd/manager/features/backups/tasks.py"

MUTANTS = (
    mutant(
        "standby-written-in-place",
        "a promoted volume has a part of an interrupted update",
        "vastskyd/manager/features/backups/standbys.py",
        ("*volume.pool.backups)[-1]", "*volume.pool.backups)[0]"),
        "tests/sim/test_standby_volumes.py::test_an_interrupted_update_never_shows[none]",
    ),
    mutant(
        "unknown-range-skipped",
        "a backup omits a changed range that thin_delta prints in an unknown form",
        "vastskyd/kernel/devicemapper/pool_changes.py",
        ('if line.endswith(b"\\n"):', "if False:"),
        "tests/kernel/test_pool_changes.py::test_range_in_an_unknown_form_is_not_skipped",
    ),
    mutant(
        "standby-misses-older-version",
        "an update keeps a piece that has returned to an older version",
        "vastskyd/backups/target.py",
        ("if before != after}", "if before < after}"),
        "tests/backups/test_update.py::test_a_piece_returns_to_an_older_version",
    ),
    mutant(
        "standby-joins-older-update",
        "a takeover misses the backup that was created during an update",
        "vastskyd/manager/features/backups/standbys.py",
        ("again=has_chosen", "again=False"),
        f"{_STANDBYS}::test_a_request_during_an_update_gets_a_later_backup[promote-copying]",
    ),
    mutant(
        "standby-ignores-successor",
        "an update succeeds although another volume has taken its original's place",
        "vastskyd/manager/features/backups/results.py",
        ("elif successors:", "elif False:"),
        f"{_IDENTITIES}::test_update_fails_after_a_volume_has_taken_the_name[created]",
    ),
    mutant(
        "standby-trusts-discard",
        "an update keeps the data that a read-only pool has not unmapped",
        "vastskyd/backups/update.py",
        ("if start >= end:", "if True:"),
        "tests/backups/test_update.py::test_a_discard_without_effect_is_noticed",
    ),
    mutant(
        "backup-of-other-site-ignored",
        "a failback restores the first site's outdated volume",
        "vastskyd/backups/selection.py",
        ("if last_s(each) > own_s", "if False"),
        f"{_IDENTITIES}::test_name_of_two_sites_is_ambiguous",
    ),
    mutant(
        "backup-identity-shared",
        "after a database rebuild, a replaced volume expires its successor's backups",
        "vastskyd/manager/rebuild/settings.py",
        ("rivals[1:] and", "False and"),
        f"{_IDENTITIES}::test_rebuild_leaves_an_identity_to_one_volume",
    ),
    mutant(
        "backup-ignores-repair",
        "later backups inherit data that a scrub has repaired",
        "vastskyd/manager/rules/legs/scrub.py",
        ("(status.repaired_bytes or status.undecided_bytes)", "False"),
        f"{_CONTENTS}::test_backup_after_a_repair_has_the_repaired_data",
    ),
    mutant(
        "backup-ignores-replaced-leg",
        "later backups inherit the data of a corrupt leg that was replaced",
        "vastskyd/manager/features/backups/bases.py",
        ("return plan.legs == ", "return True or "),
        f"{_CONTENTS}::test_causes_of_a_full_read[replaced-leg]",
    ),
    mutant(
        "backup-of-replaced-volume-expires",
        "the schedule of a replaced volume deletes its successor's only backups",
        _TASKS,
        (
            "if unprotected_successor(context, member, own):",
            "if False:",
        ),
        f"{_COVERAGE}::test_replaced_volume_keeps_its_backups[backup]",
    ),
    mutant(
        "backup-to-former-location",
        "a backup to a target's former URL counts for the new one",
        _TASKS,
        ("elif _has_target_moved(context, task):", "elif False:"),
        f"{_COVERAGE}::test_running_backup_follows_its_target",
    ),
    mutant(
        "backup-of-set-in-next-period",
        "retention keeps a store's index and sets of different days",
        _TASKS,
        ("if index is not None and plan.schedule is not None:", "if False:"),
        f"{_COVERAGE}::test_retention_keeps_matching_backups_of_a_store",
    ),
)
