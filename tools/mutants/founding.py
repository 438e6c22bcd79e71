"""Mutants of founding a cluster again from its disks."""

from tools.mutants.mutant import mutant

_SIMULATED = "tests/sim/test_reinstallation.py"
_REAL = "tests/node/test_reinstallation.py"
_STALE = "tests/sim/test_stale_resumes.py"

MUTANTS = (
    mutant(
        "founding-ignores-old-manager",
        "a cluster is founded again while its manager runs",
        "vastskyd/node/daemon.py",
        ("raise from_disks.still_running_error(chosen, manager)", "pass"),
        f"{_REAL}::test_an_old_manager_is_found_by_name_or_address",
    ),
    mutant(
        "founding-takes-managed-host",
        "a host leaves its working cluster for one with the same id",
        "vastskyd/node/daemon.py",
        ("await from_disks.refuse_if_managed(self._member)", "pass"),
        f"{_REAL}::test_an_old_manager_is_found_by_name_or_address",
    ),
    mutant(
        "founding-trusts-storage-hosts",
        "a restricted host creates a token for a head",
        "vastskyd/manager/leadership/supervisor.py",
        ("case FoundingMode():", "case FoundingMode() if False:"),
        f"{_SIMULATED}::test_sealed_settings_and_keys_are_named",
    ),
    mutant(
        "founding-stops-late-survivor",
        "a host that joins after the recovery loses its attached volumes",
        "vastskyd/manager/commands/join.py",
        ("unseen = request.survivor and", "unseen = False and"),
        f"{_SIMULATED}::test_a_late_survivor_keeps_its_volume_attached",
    ),
    mutant(
        "founding-takes-old-manager",
        "the last old manager joins, and deletes the only copy of the records",
        "vastskyd/manager/founding.py",
        ("if request.survivor and Role.MANAGER in request.roles:", "if False:"),
        f"{_REAL}::test_a_surviving_manager_keeps_the_last_records",
    ),
    mutant(
        "fenced-head-resumes",
        "after a recovery, a fenced head acknowledges writes on top of stale data",
        "vastskyd/manager/rules/legs/redundancy.py",
        ("if may_be_fenced(context, volume):", "if False:"),
        f"{_STALE}::test_majority_is_lost_after_a_failover",
    ),
    mutant(
        "fenced-head-counts-dropped-leg",
        "a leg that the head has dropped vouches that it was not fenced",
        "vastskyd/manager/state/lost_legs.py",
        (
            "has_unseen_quorum(context.records, volume, dropped)",
            "has_unseen_quorum(context.records, volume)",
        ),
        f"{_STALE}::test_head_returns_that_had_dropped_one_of_three_legs",
    ),
    mutant(
        "founding-invites-old-manager",
        "after a founding, status advises to start the old manager",
        "vastskyd/manager/rebuild/hosts.py",
        ("outsider=is_unlisted if before is None else before.outsider,", "outsider=False,"),
        "tests/sim/test_old_manager_advice.py::test_advice_during_and_after_the_founding",
    ),
    mutant(
        "founding-shares-history-with-old-cluster",
        "a later recovery misses old managers without a new history, so their writes are discarded",
        "vastskyd/manager/recovery_mode.py",
        ("self._left_behind() or outsiders(records) or", "self._left_behind() or"),
        "tests/sim/test_old_cluster_writes.py::test_old_hosts_join_the_new_cluster",
    ),
)
