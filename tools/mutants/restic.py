"""Mutants of the checks on restic's effects, and of its sandbox."""

from tools.mutants.mutant import mutant

_RESTIC = "vastskyd/backups/restic.py"
_FOLDER = "tests/backups/test_folder.py::test_"

MUTANTS = (
    mutant(
        "restic-init-unmounted",
        "a repository is created below the mount point of an unmounted target",
        _RESTIC,
        ('needs_catalog=arguments[0] == "init"', "needs_catalog=False"),
        f"{_FOLDER}unmount_between_two_commands_creates_no_repository",
    ),
    mutant(
        "restic-removal-trusted",
        "a backup that the target has kept counts as deleted",
        "vastskyd/backups/target.py",
        ('if backups and repository.ids("snapshots")', "if set()"),
        f"{_FOLDER}removal_that_the_target_ignores_fails",
    ),
    mutant(
        "restic-unconfined",
        "restic can undo the unit's sandbox",
        _RESTIC,
        ("if not self._limits.confined:", "if True:"),
        "tests/backups/test_restic.py::test_confined_restic_has_only_one_capability",
    ),
    mutant(
        "restore-needs-known-refusal",
        "a restore fails if the target refuses the lock in unknown words",
        _RESTIC,
        ("not may_be_about_locking(error)", "not is_about_locking(error)"),
        "tests/backups/test_restic.py::test_any_refusal_of_the_lock_allows_reading",
    ),
    mutant(
        "prune-mistaken-for-damage",
        "data that another cluster's prune has moved is reported as damaged",
        _RESTIC,
        ("with suppress(DamagedError):", "with suppress():"),
        "tests/backups/test_restic.py::test_damage_without_a_lock_counts_only_if_it_is_found_twice",
    ),
    mutant(
        "restore-trusts-restic",
        "a piece that a backup lacks is restored as zeros",
        "vastskyd/backups/sink.py",
        ("self._received_bytes[index] == self._ends[index]", "length"),
        "tests/backups/test_sink.py::test_other_contents_are_damage",
    ),
)
