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
        "stale-resume-is-silent",
        "a recovery resumes a fenced head's volume without a warning",
        "vastskyd/manager/recovery_mode.py",
        ("yield from self._stale_volumes(rebuilt)", "pass"),
        f"{_STALE}::test_founding_warns_and_the_writes_return_as_a_second_volume",
    ),
    mutant(
        "stale-resume-trusts-old-records",
        "outdated records vouch for an attachment that has failed over since",
        "vastskyd/manager/recovery_mode.py",
        ("if is_overtaken or not self._are_recent:", "if False:"),
        f"{_STALE}::test_majority_is_lost_after_a_failover",
    ),
    mutant(
        "stale-readmission-is-silent",
        "a fenced head returns after a recovery, and resumes without a warning",
        "vastskyd/manager/rebuild/readmission.py",
        ("if note := stale_note(self._all, volume, self._hosts):", 'if note := "":'),
        f"{_STALE}::test_fenced_head_returns_after_the_recovery",
    ),
    mutant(
        "stale-head-without-leg-is-silent",
        "a fenced head without a leg returns after a recovery, and resumes without a warning",
        "vastskyd/manager/rebuild/readmission.py",
        ("set(filter(self._resumes, self._found.stacks))", "set()"),
        f"{_STALE}::test_fenced_head_without_a_leg_returns",
    ),
    mutant(
        "stale-missing-head-is-silent",
        "a recovery does not say that a missing head may resume stale data",
        "vastskyd/manager/recovery_mode.py",
        ("note or missing_head_note(found, volume, self._hosts)", "note"),
        f"{_STALE}::test_missing_head_without_a_leg_is_warned_of",
    ),
    mutant(
        "stale-unfound-volume-is-silent",
        "a recovery warns only of volumes of which it has found a leg",
        "vastskyd/manager/recovery_mode.py",
        ("if heads := self._absent_heads(rebuilt):", "if heads := []:"),
        f"{_STALE}::test_head_of_a_volume_that_was_not_found_is_warned_of",
    ),
    mutant(
        "founding-invites-old-manager",
        "after a founding, status advises to start the old manager",
        "vastskyd/manager/rebuild/hosts.py",
        ("outsider=is_unlisted if before is None else before.outsider,", "outsider=False,"),
        "tests/sim/test_old_manager_advice.py::test_advice_during_and_after_the_founding",
    ),
)
