"""Mutants of the salvage of lost blocks."""

from tools.mutants.mutant import mutant

_SIM = "tests/sim/test_salvage.py::test_"

MUTANTS = (
    mutant(
        "salvage-garbage",
        "a salvage copies what md has left on the target of a rebuild",
        "vastskyd/head/planning/salvage.py",
        ("(is_chosen and not log.marked)", "is_chosen"),
        _SIM + "the_target_of_the_rebuild_is_no_source",
    ),
    mutant(
        "salvage-doubtful",
        "a salvage copies blocks that a kept leg logs, without being asked to",
        "vastskyd/head/planning/salvage.py",
        ("(is_chosen and not log.marked)", "not log.marked"),
        _SIM + "a_loss_without_holders_is_copied_from_a_chosen_leg[True]",
    ),
    mutant(
        "salvage-overwritten-block",
        "a salvage undoes a write whose entry has stayed in the log",
        "vastskyd/head/bad_blocks/salvages.py",
        ("partial(self._fetch_logged, ", "partial(self._fetch, "),
        "tests/sim/test_overwritten_blocks.py"
        "::test_a_salvage_keeps_an_overwrite_that_a_full_log_hides[16]",
    ),
    mutant(
        "salvage-newer-write",
        "a salvage overwrites a readable sector",
        "vastskyd/kernel/devicemapper/rewrites.py",
        ("if _is_bad(path, base + at, unit):", "if _is_bad(path, base + at, unit) or at:"),
        "tests/kernel/test_rewrites.py::test_newer_sectors_stay",
    ),
    mutant(
        "salvage-offline-leg",
        "a salvage undoes a write that an offline leg still has",
        "vastskyd/head/planning/salvage.py",
        (" if each in behind or not behind", ""),
        _SIM + "a_block_that_an_offline_leg_has_is_spared",
    ),
    mutant(
        "salvage-brief-error",
        "a salvage overwrites a block whose error ends within seconds",
        "vastskyd/head/bad_blocks/salvages.py",
        ("CONFIRM_S = 10.0", "CONFIRM_S = 0.0"),
        _SIM + "a_stopped_rebuild_continues[mirror]",
    ),
    mutant(
        "salvage-left-suspended",
        "an extent stays suspended after vastskyd was killed in a rewrite",
        "vastskyd/storage/service.py",
        ("await self.reads.resume(before.devices)", "pass"),
        _SIM + "a_restart_resumes_a_suspended_extent",
    ),
    mutant(
        "salvage-any-reader",
        "any host reads a kept leg",
        "vastskyd/storage/extent_reads.py",
        (" or (grant.head, grant.epoch) != (head, epoch)", ""),
        "tests/sim/test_extent_reads.py::test_only_the_current_head_reads_legs_and_kept_legs",
    ),
)
