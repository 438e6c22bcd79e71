"""Mutants of what makes a takeover by the standby manager safe."""

from tools.mutants.mutant import mutant

_PAIR = "vastskyd/manager/leadership/pair/"
_FENCED = "tests/sim/pair/test_fenced_takeover.py::test_"
_FINDINGS = "tests/sim/pair/test_storm_findings.py::test_"
_RETURNING = "tests/sim/pair/test_returning_histories.py::test_"
_STORAGE = "tests/sim/pair/test_storage_hosts.py::test_a_storage_host_that_"

MUTANTS = (
    mutant(
        "pair-confirmation",
        "the manager acts on a commit that its standby has not stored",
        _PAIR + "replication.py",
        ("while self.is_paired and self._feed.confirmed < number:", "while False:"),
        _FINDINGS + "a_change_is_answered_only_when_the_standby_has_stored_it",
    ),
    mutant(
        "pair-boot",
        "a manager that has booted leads although its standby may have taken over",
        _PAIR + "replication.py",
        ("self._lead.alone or self._lead.boot_id == self._boot_id", "True"),
        "tests/sim/pair/test_takeover.py::test_a_former_manager_that_boots_behind_a_cut_cable_waits",
    ),
    mutant(
        "pair-hold",
        "the manager continues alone while its standby may still take over automatically",
        _PAIR + "replication.py",
        ("HOLD_S if self._lead.may_fence else PATIENCE_S", "PATIENCE_S"),
        _FENCED + "the_manager_holds_its_commits_if_the_standby_cannot_be_fenced",
    ),
    mutant(
        "pair-window",
        "the standby takes over automatically after the manager's hold has ended",
        _PAIR + "record_copy.py",
        ("return WINDOW_S - self.silence_s", "return WINDOW_S if self._contact else 0.0"),
        _FENCED + "no_takeover_follows_if_the_manager_dies_after_the_window",
    ),
    mutant(
        "pair-witness-reaches",
        "the standby takes over from a manager that a storage host still reaches",
        _PAIR + "witnesses.py",
        ("if not each.is_silent)", "if False)"),
        _STORAGE + "reaches_the_manager_prevents_the_command",
    ),
    mutant(
        "pair-witness-knows",
        "the standby takes over with a copy that a storage host knows to be outdated",
        _PAIR + "witnesses.py",
        ("if each.knows_later)", "if False)"),
        _STORAGE + "knows_later_commits_prevents_a_wrong_answer",
    ),
    mutant(
        "pair-last-commits",
        "a write that the former manager has permitted just before its end is lost unreported",
        "vastskyd/manager/rebuild/takeover.py",
        ("return replace(disk, extents=tuple(map(updated, disk.extents)))", "return disk"),
        "tests/sim/pair/test_wrong_answers.py::test_the_former_managers_writes_end_in_a_second_"
        "volume[slow metadata-both wrote]",
    ),
    mutant(
        "pair-absent-hosts",
        "a storage host that could not be asked before a takeover is not readmitted",
        "vastskyd/manager/rebuild/takeover.py",
        ("for node in (former.id, *testimony.absent):", "for node in (former.id,):"),
        _STORAGE + "was_absent_is_readmitted",
    ),
    mutant(
        "pair-stray-witness",
        "a storage host that has followed the former manager after a takeover is not readmitted",
        "vastskyd/model/cluster/manager_records.py",
        ("self.all_terms if node in self.witnesses else self.terms", "self.terms"),
        _FINDINGS + "a_witness_that_follows_the_former_manager_further_is_readmitted",
    ),
    mutant(
        "pair-unseen-leg",
        "a volume continues alone on a disk that counts as the former manager's",
        "vastskyd/manager/rules/legs/redundancy.py",
        ("if awaits_readmission(context, leg.extent, leaving):", "if False:"),
        _FINDINGS + "a_volume_does_not_continue_on_an_unseen_disk_alone",
    ),
    mutant(
        "pair-clone-legs",
        "a clone is still copied to legs that hold its second volume",
        "vastskyd/manager/rebuild/readmission.py",
        ("if len(own) < len(known):", "if False:"),
        _FINDINGS + "a_clone_gives_up_the_new_legs_that_its_second_volume_has_taken",
    ),
    mutant(
        "pair-foreign-epoch",
        "an attachment gets an epoch with which the former manager's head still has devices",
        "vastskyd/model/cluster/records.py",
        ("max(self.epoch, self.foreign_epoch) + 1", "self.epoch + 1"),
        _RETURNING + "a_move_to_the_former_manager_does_not_reuse_its_epoch",
    ),
    mutant(
        "pair-extended",
        "a readmission forgets the snapshot that the former manager has added to a volume",
        "vastskyd/manager/rebuild/readmission.py",
        ("if self._is_paired and self._was_extended(volume, rebuilt):", "if False:"),
        _RETURNING + "a_snapshot_is_kept_that_the_former_manager_took_with_all_legs_in_sync",
    ),
    mutant(
        "pair-outlets-together",
        "outlets that were switched off at different times confirm a power-off",
        _PAIR + "fence_devices.py",
        ("if len(step) > 1 and not", "if False and not"),
        "tests/sim/pair/test_fence_devices.py::test_outlets_that_were_never_off_together_confirm_"
        "nothing",
    ),
    mutant(
        "pair-turns",
        "both hosts send their orders at the same time",
        _PAIR + "fence_decision.py",
        ("start_s <= standing.quiet_s < end_s", "start_s <= standing.quiet_s"),
        "tests/manager/test_fence_decision.py",
    ),
    mutant(
        "pair-restarted-turns",
        "a manager that has restarted counts its turns from its own start",
        _PAIR + "active_manager.py",
        ("has_restarted=not replication.lives", "has_restarted=False"),
        "tests/sim/pair/test_outages.py::test_orders_do_not_cross_if_the_manager_restarts_during_"
        "an_outage[7.5]",
    ),
    mutant(
        "pair-release",
        "a standby that shuts down keeps its hold, so that the manager fences it",
        _PAIR + "standby_manager.py",
        ("await self.copy.release()", "pass"),
        _FENCED + "a_planned_shutdown_costs_no_fence[standby]",
    ),
)
