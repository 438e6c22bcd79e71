"""Mutants of the guards of volumes that have lost blocks."""

from tools.mutants.mutant import mutant

_KEPT = "tests/sim/test_last_copies.py::test_"
_COPIES = "tests/sim/test_unreadable_copies.py::test_"

MUTANTS = (
    mutant(
        "last-copy-retired",
        "a disk that keeps the last copy of a block is retired when it is unplugged",
        "vastskyd/manager/rules/hosts/disk_retirement.py",
        ("if forgetting_error(context, disk):", "if False:"),
        _KEPT + "its_disk_is_in_use_until_it_is_discarded",
    ),
    mutant(
        "last-copy-host-removed",
        "a kept leg is forgotten with its host",
        "vastskyd/manager/rules/hosts/nodes.py",
        ("check_kept_legs(context, disk, ConflictError)", "pass"),
        _KEPT + "its_dead_host_is_neither_removed_nor_replaced",
    ),
    mutant(
        "second-copy-forgotten",
        "a kept leg is forgotten before the rebuild has read the only other replica",
        "vastskyd/manager/state/kept_legs.py",
        ("if _has_one_replica(v, extent.segment)}", "if False}"),
        _KEPT + "it_is_not_forgotten_before_the_rebuild_has_found_the_loss",
    ),
    mutant(
        "last-copy-stale-leg-removed",
        "a stale leg with the last copy of a block is forgotten with its host",
        "vastskyd/manager/rules/hosts/nodes.py",
        ("_check_last_copies(context, disk)", "pass"),
        _KEPT + "a_leg_without_a_replacement_is_not_forgotten",
    ),
    mutant(
        "last-copy-fewer-copies",
        "reducing the copies wipes the last copy of a block",
        "vastskyd/manager/rules/legs/layout_changes.py",
        ("keep_last_copies(context, volume, segment, change.legs)", "pass"),
        _KEPT + "fewer_copies_keep_the_removed_legs[2]",
    ),
    mutant(
        "last-copy-stopped-rebuild",
        "a kept leg is wiped or forgotten although the rebuild has stopped at a bad sector",
        "vastskyd/manager/state/kept_legs.py",
        ("return segment.unreadable or fails", "return False"),
        _KEPT + "a_stopped_rebuild_needs_it[mirror]",
    ),
    mutant(
        "last-copy-readmitted",
        "a kept leg is wiped when the newer legs return after a recovery",
        "vastskyd/manager/rebuild/readmission.py",
        ("keep_last_copies(context, rebuilt, segment, [leg])", "pass"),
        _KEPT + "it_outlasts_a_readmission",
    ),
    mutant(
        "last-copy-compacted",
        "a volume is replaced by a clone that cannot finish",
        "vastskyd/manager/features/reclaim/compaction.py",
        ("status and status.lost and source.lost_ranges", "False"),
        _COPIES + "compaction_keeps_a_volume_with_a_loss",
    ),
)
