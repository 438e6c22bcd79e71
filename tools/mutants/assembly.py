"""Mutants of the start of raid1 arrays without mdadm."""

from tools.mutants.mutant import mutant

_START = "vastskyd/kernel/md/plain_start.py"
_TESTS = "tests/kernel/test_md_plain_start.py"

MUTANTS = (
    mutant(
        "plain-legs-may-differ",
        "legs with different histories start without mdadm's choice",
        _START,
        ("len(contents) != 1 or ", ""),
        f"{_TESTS}::test_legs_that_differ_are_left_to_mdadm",
    ),
    mutant(
        "plain-leg-may-be-partial",
        "a leg with a rebuild, a reshape or bad blocks counts as complete",
        "vastskyd/kernel/md/superblock.py",
        (" or _HEAD.unpack_from(block)[2] != _FEATURE_BITMAP:", ":"),
        f"{_TESTS}::test_even_a_lone_leg_must_be_complete",
    ),
    mutant(
        "plain-start-without-a-leg",
        "an array stays running although md has dropped a given leg",
        _START,
        ('if "in_sync" not in attributes.flags(array, sysfs.kernel_name(leg)):', "if False:"),
        f"{_TESTS}::test_array_is_stopped_if_any_leg_fails",
    ),
    mutant(
        "plain-start-reads-another-bitmap",
        "md resyncs by the bitmap of another leg than with mdadm",
        _START,
        ("return (*others, lowest)", "return (lowest, *others)"),
        f"{_TESTS}::test_array_starts_read_only_with_the_lowest_slot_last",
    ),
    mutant(
        "plain-start-is-writable",
        "an array accepts writes before the head has checked its legs",
        _START,
        ('"array_state", "readonly")', '"array_state", "active")'),
        f"{_TESTS}::test_array_starts_read_only_with_the_lowest_slot_last",
    ),
    mutant(
        "plain-start-is-overlapped",
        "superblocks are rewritten while an abandoned start still reads them",
        "vastskyd/kernel/md/arrays.py",
        ("self._plain.require_idle(uuid, name)", "pass"),
        f"{_TESTS}::test_no_superblock_is_rewritten_during_an_earlier_start",
    ),
    mutant(
        "plain-start-keeps-a-hanging-leg",
        "a leg that hangs during a start keeps its volume from starting",
        "vastskyd/head/planning/layouts/md_arrays.py",
        ("            release_failed_legs(draft, segment)\n", ""),
        "tests/sim/test_hanging_assembly.py",
    ),
    mutant(
        "plain-start-is-discarded",
        "the array of a start in progress is stopped as incomplete",
        "vastskyd/kernel/md/mdadm.py",
        ("            and name not in _reserved\n", ""),
        f"{_TESTS}::test_allocated_array_is_incomplete_unless_a_start_has_reserved_it",
    ),
    mutant(
        "plain-start-reuses-a-mapped-name",
        "mdadm refuses an array whose former number another array has",
        "vastskyd/kernel/md/mdadm.py",
        (", *mapped)", ")"),
        f"{_TESTS}::test_names_of_other_starts_and_of_the_map_file_are_avoided",
    ),
    mutant(
        "plain-start-reuses-a-failed-name",
        "an action for an array whose start has failed reaches the array of another volume",
        "vastskyd/kernel/md/mdadm.py",
        (" *_of_failed_starts,", ""),
        f"{_TESTS}::test_name_of_a_failed_start_is_not_reused",
    ),
)
