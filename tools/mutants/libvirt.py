"""The libvirt hook never runs a guest twice, and disturbs nothing that is in use."""

from tools.mutants.mutant import mutant

_TESTS = "tests/sim/test_libvirt_hook.py"
_MISTAKEN = f"{_TESTS}::test_start_is_not_mistaken_for_a_migration"
_CLAIMS = "vastskyd/drivers/claims.py"
_NOTES = "vastskyd/drivers/libvirt/migrations.py"

MUTANTS = (
    mutant(
        "libvirt-start-joins-a-running-guest",
        "a second start attaches a shared volume beside the first",
        _CLAIMS,
        ("(beside and view.shared)", "view.shared"),
        f"{_TESTS}::test_second_start_is_refused[shared]",
    ),
    mutant(
        "libvirt-fences-a-restarting-host",
        "a second start kills a guest whose host is unreachable for a moment",
        _CLAIMS,
        ("found.unreachable_s < takeover.dead_after_s and", "False and"),
        f"{_TESTS}::test_restart_of_a_daemon_does_not_let_a_second_start_through[h1-shared]",
    ),
    mutant(
        "libvirt-waits-for-a-dead-host",
        "a start right after a crash waits for a detach on the dead host",
        _CLAIMS,
        ("deadline_s, needs=node)", "deadline_s)"),
        f"{_TESTS}::test_guest_migrates_back_and_forth_and_survives_a_power_cut[two-hosts]",
    ),
    mutant(
        "libvirt-takes-any-idle-volume",
        "a start takes a volume that is not a guest disk from another host",
        _CLAIMS,
        ("if not (view.for_guest and takeover.if_idle):", "if not takeover.if_idle:"),
        f"{_TESTS}::test_other_volumes_are_not_taken",
    ),
    mutant(
        "libvirt-stops-a-share",
        "the release after a refused start detaches a served volume",
        _CLAIMS,
        ("if view.service is None and me in", "if me in"),
        f"{_TESTS}::test_other_volumes_are_not_taken",
    ),
    mutant(
        "libvirt-trusts-an-offline-migration",
        "a start after an offline migration is prepared like a live one",
        _NOTES,
        (" or definition != self._definition(domain)", ""),
        f"{_MISTAKEN}[offline]",
    ),
    mutant(
        "libvirt-keeps-a-mistaken-start",
        "a guest that was started after a failed migration runs twice",
        _NOTES,
        ("if not self._mark(domain).exists():", "if True:"),
        f"{_MISTAKEN}[failed-early]",
    ),
)
