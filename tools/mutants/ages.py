"""Mutants of the detection of reverted disks, copies and rolled-back databases."""

from tools.mutants.mutant import mutant

_DISKS = "tests/sim/test_reverted_disks.py"
_DATABASE = "tests/sim/test_reverted_database.py"
_RECENT = "tests/sim/test_recent_reversions.py"
_MANAGER = "tests/manager/test_ages.py"

MUTANTS = (
    mutant(
        "age-disk-is-not-compared",
        "a reverted leg counts as in sync",
        "vastskyd/storage/disk_ages.py",
        ("known = max(spec.generation, age.generation)", "known = 0"),
        f"{_DISKS}::test_reverted_leg_is_rebuilt[-n2-1]",
    ),
    mutant(
        "age-end-of-use-is-not-recorded",
        "the last writes before a detach are reverted unnoticed",
        "vastskyd/storage/disk_ages.py",
        ("(age := self._ages.get(disk)) and age.advances_left:", "False:"),
        f"{_DISKS}::test_outdated_leg_does_not_stand_in_for_an_offline_one",
    ),
    mutant(
        "age-reverted-space-counts-as-zeroed",
        "a new volume shows the data of a deleted one",
        "vastskyd/storage/disk_ages.py",
        ("replace(spec, wipe_first=True)", "spec"),
        f"{_DISKS}::test_reused_space_neither_fails_the_disk_nor_shows_old_data",
    ),
    mutant(
        "age-advance-counts-as-a-write",
        "an idle cluster keeps writing and committing",
        "vastskyd/storage/disk_ages.py",
        ("age.written_bytes = own.written_bytes", "pass"),
        f"{_DISKS}::test_volume_that_is_only_read_causes_no_commit_and_no_write",
    ),
    mutant(
        "age-metadata-writes-catch-up",
        "a disk that was reverted with its manager regains its generation",
        "vastskyd/storage/disk_ages.py",
        ("DATA_STEP if age.has_new_data else 1", "1"),
        f"{_DATABASE}::test_only_manager_is_reverted_with_its_data_disk",
    ),
    mutant(
        "age-lost-slot-is-a-reversion",
        "one damaged slot costs all legs of a disk",
        "vastskyd/model/ages.py",
        (" + DATA_STEP * has_lost_slot", ""),
        f"{_DISKS}::test_loss_of_the_newest_slot_is_no_reversion",
    ),
    mutant(
        "age-damaged-slot-gets-every-advance",
        "the intact slot falls behind until the disk counts as reverted",
        "vastskyd/storage/disk_ages.py",
        ("if enrolled.unsure:", "if False:"),
        f"{_DISKS}::test_slot_that_stays_damaged_is_no_reversion[0]",
    ),
    mutant(
        "age-images-are-not-ranked",
        "an earlier image overwrites a later one",
        "vastskyd/manager/state/older_legs.py",
        ('key=attrgetter("age"), reverse=True', 'key=attrgetter("age")'),
        f"{_DISKS}::test_later_of_two_images_is_accepted",
    ),
    mutant(
        "age-idle-host-stores-nothing",
        "a manager that is reverted with its disk serves old data",
        "vastskyd/storage/disk_ages.py",
        ("self._store_witnessed()", "pass"),
        f"{_DATABASE}::test_idle_host_notices_a_reverted_manager",
    ),
    mutant(
        "age-copy-keeps-up",
        "the copy of an idle disk replaces it",
        "vastskyd/manager/rules/hosts/disks.py",
        ("outdate_copy(context, disk, status)", "pass"),
        f"{_DISKS}::test_copy_never_replaces_its_original[False]",
    ),
    mutant(
        "age-copy-is-moved",
        "an older copy replaces an offline disk",
        "vastskyd/manager/rules/hosts/disks.py",
        ("or is_copy(context, disk, status)", ""),
        f"{_DISKS}::test_copy_never_replaces_its_original[False]",
    ),
    mutant(
        "age-database-is-not-compared",
        "hosts follow a database that was rolled back",
        "vastskyd/model/ages.py",
        ("return not any(first <= stamp <= last for first, last in terms)", "return False"),
        f"{_DATABASE}::test_running_head_keeps_its_volume",
    ),
    mutant(
        "age-head-is-not-checked",
        "a rebooted head attaches a volume without its thin pool",
        "vastskyd/node/cluster_node.py",
        ("self._storage.database.check_head(request.terms)", "pass"),
        f"{_DATABASE}::test_head_without_disks_does_not_follow_it[True]",
    ),
    mutant(
        "age-report-outlasts-a-rebuild",
        "a volume is assembled from a leg that is just being marked",
        "vastskyd/node/agent.py",
        ("self._first_revision = desired.revision", "pass"),
        f"{_DATABASE}::test_only_manager_is_reverted_with_its_data_disk",
    ),
    mutant(
        "age-stamp-needs-no-proof",
        "a restricted storage host stops the manager",
        "vastskyd/manager/rules/hosts/ages.py",
        ("return is_true and ", "return "),
        f"{_MANAGER}::test_only_a_real_and_unknown_stamp_proves_a_rollback",
    ),
    mutant(
        "age-needs-a-writable-database",
        "a disk that is reverted while the database is full serves old data",
        "vastskyd/manager/rules/hosts/ages.py",
        ("context.unrecorded_generations.get(disk.id, 0)", "0"),
        f"{_DISKS}::test_manager_that_cannot_record_generations_still_sends_them[True]",
    ),
    mutant(
        "age-rebuild-trusts-a-moved-disk",
        "a rebuild serves the old data of a copy",
        "vastskyd/manager/rebuild/hosts.py",
        ("if disk in self._doubted:", "if False:"),
        f"{_DISKS}::test_rebuild_does_not_trust_a_copy_in_another_host[False]",
    ),
    mutant(
        "age-survivor-is-not-asked",
        "a returning leg lacks the writes before its failure",
        "vastskyd/head/planning/actions.py",
        ("if self.survivor:", "if False:"),
        f"{_RECENT}::test_reverted_host_gets_the_latest_data[storage-2-12]",
    ),
    mutant(
        "age-reverted-head-is-the-source",
        "a resync copies the old data of a reverted head",
        "vastskyd/head/planning/layouts/raid1.py",
        ("doubtful_last(segment.spec, there)", "()"),
        f"{_RECENT}::test_reverted_host_gets_the_latest_data[head-2-12]",
    ),
    mutant(
        "age-restart-is-ignored",
        "a host that reboots quickly is trusted with its latest writes",
        "vastskyd/head/legs/restarts.py",
        ('if start_id in ("", known.start_id):', "if True:"),
        f"{_RECENT}::test_host_that_returns_within_the_leg_timeout[]",
    ),
    mutant(
        "age-bits-always-expire",
        "the bitmap forgets writes that no generation has recorded",
        "vastskyd/head/legs/bitmap_delays.py",
        ("return KEEPING_S if", "return USUAL_S if"),
        f"{_RECENT}::test_only_manager_is_reverted_after_a_long_stop[True]",
    ),
    mutant(
        "age-boots-are-not-ranked",
        "a resync copies from a host that was reverted while the head crashed",
        "vastskyd/manager/derived/desired_state.py",
        ("booted_s=node.booted_s", "booted_s=0.0"),
        f"{_RECENT}::test_storage_host_is_reverted_while_the_head_crashes",
    ),
    mutant(
        "age-boots-are-always-ranked",
        "an unfinished resync continues from the reverted leg after a clean detach",
        "vastskyd/manager/derived/desired_state.py",
        ("if volume.unclean_heads or _may_have_rebooted(on) else", "if True else"),
        f"{_RECENT}::test_unfinished_resync_keeps_its_source_after_a_clean_detach",
    ),
)
