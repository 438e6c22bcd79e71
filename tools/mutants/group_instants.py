"""The snapshots, backups and standby volumes of a group are of one instant."""

from tools.mutants.mutant import mutant

_SNAPSHOTS = "tests/sim/test_group_snapshots.py"
_BACKUPS = "tests/sim/test_group_backups.py"
_STANDBYS = "tests/sim/test_group_standbys.py"
_MISSING = "tests/sim/test_missing_followers.py"
_FEATURE = "vastskyd/manager/features/backups"

MUTANTS = (
    mutant(
        "instant-matched-by-name",
        "a rollback combines snapshots that only have the same name",
        "vastskyd/manager/state/groups/instants.py",
        (" and found.made_s == snapshot.made_s", ""),
        f"{_SNAPSHOTS}::test_rollback_changes_all_members_or_none",
    ),
    mutant(
        "instant-ignores-protection",
        "a rollback overwrites a protected follower",
        "vastskyd/manager/features/restrictions.py",
        ("if covers_followers(request) or ", "if "),
        f"{_SNAPSHOTS}::test_rollback_changes_all_members_or_none",
    ),
    mutant(
        "instant-expires-in-part",
        "a schedule deletes a snapshot whose instant is in use",
        "vastskyd/manager/rules/pools/thin_pools.py",
        ("if not any(each.attached for _, each in instant):", "if not snapshot.attached:"),
        f"{_SNAPSHOTS}::test_schedule_keeps_the_same_instants",
    ),
    mutant(
        "instant-ignores-failed-snapshot",
        "a group is backed up from snapshots that were created separately",
        f"{_FEATURE}/tasks.py",
        ("if task.failure:", "if False:"),
        f"{_BACKUPS}::test_no_member_is_backed_up_if_one_snapshot_fails[fail-take_step.copy]",
    ),
    mutant(
        "instant-main-stored-first",
        "a main volume has a backup although its follower's has failed",
        f"{_FEATURE}/tasks.py",
        ("if task.work.followers and (", "if False and ("),
        f"{_BACKUPS}::test_one_command_restores_the_group_at_one_instant",
    ),
    mutant(
        "instant-restored-incomplete",
        "a restore omits a follower whose backup is missing",
        "vastskyd/backups/groups.py",
        (" and len(followers_of(main, backups_of)) == len(main.followers)", ""),
        f"{_BACKUPS}::test_restore_takes_the_latest_time_that_all_members_have",
    ),
    mutant(
        "instant-expired-by-follower",
        "a follower's own retention removes a backup that its group needs",
        "vastskyd/backups/retention.py",
        (" and not each.follows", ""),
        "tests/backups/test_groups.py::test_instants_are_found_expired_and_deleted_together",
    ),
    mutant(
        "instant-expired-while-unreadable",
        "followers lose the backups of an instant that is only unreadable",
        "vastskyd/backups/target.py",
        ("if listing.unreadable or keep ==", "if keep =="),
        "tests/backups/test_groups.py::test_unreadable_backup_is_not_taken_for_a_missing_one[db]",
    ),
    mutant(
        "instant-released-singly",
        "a standby volume is updated although the update of its follower fails",
        f"{_FEATURE}/restores.py",
        ("_release_group(context, group_tasks(context, task))", "_release(context, task)"),
        f"{_STANDBYS}::test_failed_update_of_one_member_changes_none[wal]",
    ),
    mutant(
        "instant-promoted-unaligned",
        "standby volumes of different times are promoted as a group",
        f"{_FEATURE}/promotion.py",
        ("if differences and not origin.forced:", "if False:"),
        f"{_STANDBYS}::test_members_of_different_times_need_force",
    ),
    mutant(
        "instant-skips-polkit",
        "the permission for a main volume rolls back its followers",
        "vastskyd/dbus/subjects.py",
        ("found + await _followers(cluster, request)", "found"),
        "tests/dbus/test_polkit.py::test_each_member_of_a_group_needs_the_permission",
    ),
    mutant(
        "instant-replaces-other-follower",
        "a follower is replaced with the data of another volume",
        f"{_FEATURE}/replacement.py",
        ("if source is None:", "if True:"),
        "tests/sim/test_group_replacement.py::test_followers_are_paired_by_identity",
    ),
    mutant(
        "instant-expires-replaced-follower",
        "the backups of a follower expire although a volume without any has taken its name",
        f"{_FEATURE}/tasks.py",
        ("in with_followers(context.records, volume):", "in [volume]:"),
        "tests/sim/test_group_retention.py::test_nothing_expires_for_an_unprotected_successor",
    ),
    mutant(
        "instant-joins-any-group",
        "a rehearsal takes the standby volume of another group",
        f"{_FEATURE}/standby_groups.py",
        ("[] if has_rival else others", "others"),
        "tests/sim/test_group_promotion.py::test_standby_joins_one_of_several_groups_by_its_name",
    ),
    mutant(
        "instant-standby-goes-back",
        "a standby gives up the last complete copy of an instant",
        f"{_FEATURE}/results.py",
        ("if skipped and volume.origin and", "if False and volume.origin and"),
        "tests/sim/test_group_promotion.py::test_standby_keeps_the_last_copy_of_an_incomplete_instant",
    ),
    mutant(
        "instant-orphans-removed-early",
        "the backups that a deletion has left are removed by the next run",
        "vastskyd/backups/groups.py",
        ("if each.made_s in expired or each.made_s < passed_s", "if True"),
        "tests/sim/test_group_retention.py::test_deletion_of_the_main_backup_alone_leaves_the_others",
    ),
    mutant(
        "instant-last-backup-expires",
        "a deleted follower loses its last backup",
        "vastskyd/backups/groups.py",
        ("backups_of(follower)[:-1]", "backups_of(follower)"),
        "tests/sim/test_group_retention.py::test_deleted_follower_keeps_its_last_backup",
    ),
    mutant(
        "instant-matched-by-estimate",
        "a wrong clock makes independent snapshots count as one instant",
        "vastskyd/manager/rules/pools/thin_pools.py",
        ("own_time(volume, made_s, snapshot.made_s)", "made_s"),
        "tests/sim/test_group_schedules.py::test_independent_snapshots_are_no_instant_despite_a_wrong_clock",
    ),
    mutant(
        "instant-without-missing-follower",
        "a main volume is rolled back without its missing follower",
        "vastskyd/manager/features/groups/guards.py",
        ("if volume.missing_followers:", "if False:"),
        f"{_MISSING}::test_commands_for_the_group_are_refused",
    ),
    mutant(
        "instant-rejoined-by-lost-follower",
        "a follower that was given up rejoins with data of another time",
        "vastskyd/manager/rebuild/groups.py",
        ("if volume.repository in main.given_up:", "if False:"),
        f"{_MISSING}::test_follower_that_was_given_up_does_not_rejoin",
    ),
    mutant(
        "instant-replaced-without-missing-follower",
        "a replacement gives up a missing follower of which it has no copy",
        f"{_FEATURE}/replacement.py",
        ("    _check_missing(old, new, followers)\n", ""),
        f"{_MISSING}::test_replacement_without_the_missing_follower_is_refused",
    ),
)
