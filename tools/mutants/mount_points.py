"""Mutants of the checks of a served volume's mount point and accounts."""

from tools.mutants.mutant import mutant

_TESTS = "tests/sim/test_mount_points.py::test_"

MUTANTS = (
    mutant(
        "mount-point-unlisted",
        "a head covers a directory that its settings do not list",
        "vastskyd/head/planning/serving.py",
        ('serving.path if serving.path in allowed.mount_points else ""', "serving.path"),
        _TESTS + "a_head_mounts_only_at_the_paths_that_it_lists",
    ),
    mutant(
        "mount-point-link",
        "a path through a symbolic link is accepted",
        "vastskyd/manager/commands/mount_points.py",
        ("if state.fault:", "if False:"),
        _TESTS + "a_refusal_changes_nothing",
    ),
    mutant(
        "mount-point-nested",
        "one volume is mounted inside another",
        "vastskyd/manager/commands/mount_points.py",
        ("overlap(path, taken)", "path == taken"),
        _TESTS + "a_refusal_changes_nothing",
    ),
    mutant(
        "mount-point-failure-stays",
        "options that the file system rejects keep the service down on every head",
        "vastskyd/manager/commands/mounts.py",
        ("remount=_remount(context, volume, serving)", "remount=None"),
        _TESTS + "a_change_that_fails_is_undone",
    ),
    mutant(
        "accounts-not-compared",
        "a head with other ids is chosen, although another has the right ones",
        "vastskyd/manager/rules/readiness.py",
        ("return report.readiness.accounts if", "return () if"),
        "tests/sim/test_account_ids.py::test_a_head_with_other_ids_is_reported_and_chosen_last",
    ),
)
