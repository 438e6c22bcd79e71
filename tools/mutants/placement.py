"""Mutants of classes, local copies and rebalancing."""

from tools.mutants.mutant import mutant

_MOVES = "vastskyd/manager/rules/legs/moves.py"
_PLANNER = "vastskyd/manager/rules/legs/move_planner.py"
_BALANCE = "vastskyd/manager/rules/legs/balance.py"
_LEG_PLACEMENT = "vastskyd/manager/state/space/leg_placement.py"

_REBALANCE = "tests/sim/test_rebalance.py"
_CLASSES = "tests/sim/test_disk_classes.py"
_PROPERTIES = "tests/manager/test_balance.py"
_ENDS = f"{_PROPERTIES}::test_rebalancing_ends_and_a_second_run_moves_nothing"

MUTANTS = (
    mutant(
        "placement-drops-the-new-leg",
        "the new leg is dropped instead of the marked one",
        "vastskyd/manager/rules/legs/migration.py",
        ("is_evacuated or leg.moving_to is not None,", "is_evacuated,"),
        f"{_REBALANCE}::test_dry_run_predicts_the_moves_and_changes_nothing",
    ),
    mutant(
        "placement-fewer-racks",
        "a move may leave a segment on fewer hosts or racks",
        _PLANNER,
        ("                and keeps_spread(before, [*others, to])\n", ""),
        _ENDS,
    ),
    mutant(
        "placement-overshoots",
        "a move may leave its target fuller than its source",
        _PLANNER,
        ("if levels.of(disk, length_bytes) <= after:", "if after >= 0:"),
        _ENDS,
    ),
    mutant(
        "placement-overloads-disks",
        "moves ignore rebuild.per_disk",
        _BALANCE,
        ("            self._budget.take(disks)\n", ""),
        _ENDS,
    ),
    mutant(
        "placement-exceeds-the-copy-budget",
        "a disk serves one copy more than rebuild.per_disk allows",
        "vastskyd/manager/rules/legs/copy_budget.py",
        ("< self._limit", "<= self._limit"),
        _ENDS,
    ),
    mutant(
        "placement-takes-the-local-copy",
        "rebalancing moves the local copy of a detached volume away",
        _PLANNER,
        ("disk.node in (volume.home, None if", "disk.node in (None, None if"),
        f"{_PROPERTIES}::test_local_copies_and_rebalancing_do_not_undo_each_other",
    ),
    mutant(
        "placement-delays-a-repair",
        "a move within a host continues while the other copy is lost",
        _MOVES,
        ("if is_mirror and is_additional and _delays_repair(", "if False and _delays_repair("),
        f"{_REBALANCE}::test_move_within_a_host_gives_way_to_a_repair",
    ),
    mutant(
        "placement-occupies-the-heads",
        "moves of detached volumes keep repairs from starting",
        "vastskyd/manager/rules/attachment/detached_repair.py",
        ("is_move = has_marks(volume)", "is_move = True"),
        f"{_REBALANCE}::test_moves_do_not_use_up_the_heads_for_repairs",
    ),
    mutant(
        "placement-moves-differing-copies",
        "a move may drop the only correct copy",
        _MOVES,
        ("if segment.undecided_bytes:", "if False:"),
        f"{_REBALANCE}::test_copies_that_differ_without_a_majority_stay",
    ),
    mutant(
        "placement-retries-forever",
        "a move that always fails is repeated forever",
        _MOVES,
        ("    _count_attempt(context, targets_of(segment), new[0])\n", ""),
        f"{_REBALANCE}::test_move_that_always_fails_is_given_up[raid1]",
    ),
    mutant(
        "placement-class-blocks-pools",
        "a full class blocks repairs and the writes to a pool",
        _LEG_PLACEMENT,
        ('return volume, msgspec.structs.replace(volume, disk_class="")', "return (volume,)"),
        f"{_CLASSES}::test_pool_takes_another_class_rather_than_block_writes",
    ),
    mutant(
        "placement-class-is-not-stored",
        "a database rebuild loses the classes that were set",
        "vastskyd/storage/service.py",
        ("await self._enrolled.update(disk)", "pass"),
        f"{_CLASSES}::test_classes_and_settings_survive_a_database_rebuild",
    ),
    mutant(
        "evacuation-ignores-racks",
        "an evacuation puts both replicas in one rack",
        _LEG_PLACEMENT,
        ("free_racks if taken else [],", ""),
        "tests/sim/test_racks.py::test_an_evacuation_keeps_the_racks_apart",
    ),
)
