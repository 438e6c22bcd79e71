"""Mutants of the watchdog, startup, shutdown and incremental reconciliation."""

from tools.mutants.mutant import mutant

_LETTING_GO = "vastskyd/head/shutdown.py"
_HERE = "vastskyd/cli/commands/volume/local_attach.py"

_STUCK = "tests/sim/test_watchdog.py"
_SHUTDOWN = "tests/sim/test_shutdown.py"
_TAKEN = "tests/cli/test_local_attach.py"

MUTANTS = (
    mutant(
        "running-stuck-unseen",
        "the systemd watchdog is notified although a role hangs",
        "vastskyd/program.py",
        ("        if stuck:\n            notify(f", "        if not host:\n            notify(f"),
        f"{_STUCK}::test_stuck_host_stops_notifying_systemd",
    ),
    mutant(
        "running-all-at-rest",
        "the manager skips volumes with pending work",
        "vastskyd/manager/state/pending_volumes.py",
        ("                restless[volume.id] = volume\n", "                pass\n"),
        "tests/sim/test_full_pass.py::test_incremental_pass_matches_under_random_faults",
    ),
    mutant(
        "running-told-too-early",
        "a new manager sends desired states before it has examined all volumes",
        "vastskyd/manager/service.py",
        (" and self._knows_all)", ")"),
        "tests/manager/test_scale.py"
        "::test_no_desired_state_is_sent_before_all_volumes_are_examined",
    ),
    mutant(
        "running-stale-states",
        "a host does not receive the new states of a volume's other legs",
        "vastskyd/manager/derived/dependents.py",
        ("is_due=_of_volume(old) != _of_volume(new)", "is_due=not (old and new)"),
        "tests/sim/test_full_pass.py::test_incremental_pass_matches_under_random_faults",
    ),
    mutant(
        "running-slow-is-stuck",
        "a storage host that stops one export server after the other counts as one that hangs",
        "vastskyd/ports/watchdog.py",
        ("            finally:\n                self._alive()\n",
         "            finally:\n                pass\n"),
        f"{_STUCK}::test_slow_steps_count_as_progress",
    ),
    mutant(
        "running-shutdown-holds",
        "queued I/O is not released at shutdown",
        _LETTING_GO,
        ("force = is_blocked and (used or forced)", "force = False"),
        f"{_SHUTDOWN}::test_stuck_write_ends_without_being_acknowledged",
    ),
    mutant(
        "running-shutdown-breaks",
        "a shutdown removes working volumes that are in use",
        _LETTING_GO,
        ("if used and not is_blocked:", "if False:"),
        f"{_SHUTDOWN}::test_a_volume_in_use_that_works_is_left_alone",
    ),
    mutant(
        "running-takes-anothers",
        "a booting host takes a volume from an unreachable one",
        _HERE,
        ("if attached and view.head != me:", "if not me:"),
        f"{_TAKEN}::test_the_volume_of_another_host_is_left_alone",
    ),
    mutant(
        "running-leaves-anothers",
        "a host that goes down detaches a volume from the host that took it over",
        _HERE,
        ("else view.head == me):", "else view.head):"),
        f"{_TAKEN}::test_the_volume_of_another_host_is_left_alone",
    ),
    mutant(
        "running-reports-secrets",
        "a bug report has the secrets that logs quote",
        "vastskyd/cli/report.py",
        ('_SECRET.sub("REDACTED", text)', "text"),
        "tests/live/test_report.py::test_logs_are_redacted_and_failed_sources_are_listed",
    ),
)  # fmt: skip
