"""Mutants of the recovery from a lost majority, and of the return of the lost hosts."""

from tools.mutants.mutant import Mutant, mutant

_MAJORITY = "tests/sim/test_lost_majority.py"
_SPLIT = "tests/sim/test_split_brain.py"
_UNSEEN = "tests/sim/test_unseen_writers.py::test_"
_SUPERVISOR = "vastskyd/manager/leadership/supervisor.py"

MUTANTS = (
    mutant(
        "history-reuses-an-epoch",
        "after a recovery, an attachment gets an epoch with which its head still has devices",
        "vastskyd/manager/rebuild/readmission.py",
        ("max(found, old.foreign_epoch if old else 0)", "old.foreign_epoch if old else 0"),
        _UNSEEN + "a_move_to_a_returning_head_does_not_reuse_its_epoch",
    ),
    mutant(
        "history-reuses-a-legless-epoch",
        "the epoch of a head that returns without a leg of the volume is issued again",
        "vastskyd/manager/rebuild/readmission.py",
        ("self._affected.union(self._found.stacks)", "self._affected"),
        _UNSEEN + "a_move_to_a_returning_head_does_not_reuse_its_epoch",
    ),
    Mutant(
        "history-continues-on-an-unseen-leg",
        "a volume drops an unseen leg with later writes, and continues on another unseen one",
        "vastskyd/manager/rules/legs/redundancy.py",
        (  # either check prevents it
            ("leaving = () if segment.parity else changes", "leaving = ()"),
            ("if may_be_fenced(context, volume):", "if False:"),
        ),
        (_UNSEEN + "a_volume_does_not_leave_one_unseen_leg_for_another",),
    ),
    mutant(
        "history-compares-raised-revisions",
        "settings of a waiting volume make its stale legs prevail over the returning ones",
        "vastskyd/manager/rebuild/histories.py",
        ("_passed(our_forks, ours, theirs)", "set()"),
        "tests/sim/test_waiting_volumes.py::test_settings_do_not_outrank_a_later_in_sync_set",
    ),
    mutant(
        "history-begins-without-a-ca",
        "a host that was only just becoming a manager recovers the cluster",
        "vastskyd/manager/old_records.py",
        ("if known.authority:", "if True:"),
        "tests/sim/test_readmission.py::test_managers_without_the_ca_refuse_to_recover",
    ),
    mutant(
        "history-force-ignores-returned-disk",
        "a forced attach gives up the newest leg although its disk has just returned",
        "vastskyd/manager/rules/attachment/states.py",
        ("if has_returning_disk(context, volume):", "if False:"),
        "tests/sim/test_readmission.py::test_forced_attach_waits_for_a_disk_that_has_just_returned",
    ),
    mutant(
        "history-wipes-awaited-segments",
        "segments that return to a volume are wiped, because a head tries to assemble it",
        "vastskyd/manager/state/lost_legs.py",
        ("status.size_bytes", "status.exposed"),
        "tests/sim/test_readmission.py::test_segments_return_to_a_volume_that_a_head_is_assembling",
    ),
    mutant(
        "history-is-not-searched-first",
        "returning managers let a head assemble stale legs before they look for a recovery",
        _SUPERVISOR,
        ("await self.rivals.search(service.records)", "pass"),
        f"{_MAJORITY}::test_removed_managers_stop_leading",
    ),
    mutant(
        "history-is-not-authenticated",
        "a restricted host stops the managers with an invented history",
        "vastskyd/manager/leadership/rivals.py",
        ("is_trusted = access_of(records).trusts(peer)", "is_trusted = True"),
        f"{_MAJORITY}::test_restricted_host_cannot_invent_a_history",
    ),
    mutant(
        "history-loses-the-ca",
        "a manager that has never led recovers without the CA",
        _SUPERVISOR,
        ("await self._ca.adopt(kept_ca.texts)", "pass"),
        "tests/sim/test_recovery_guide.py::test_lost_hosts_are_replaced",
    ),
    mutant(
        "history-overwrites-the-other",
        "the returning side's writes are discarded",
        "vastskyd/manager/rebuild/histories.py",
        (" or _can_both_write(ours, theirs, diverged)", ""),
        f"{_SPLIT}::test_both_histories_are_kept[three]",
    ),
    mutant(
        "history-of-a-disk-is-ignored",
        "a disk with the writes of a later history is resynchronized",
        "vastskyd/storage/disk_ages.py",
        (" in omitted or _has_diverged(spec, disk):", " in omitted:"),
        f"{_SPLIT}::test_disk_of_a_later_history_is_not_overwritten_by_the_old_cluster",
    ),
    mutant(
        "history-keeps-a-foreign-deletion",
        "a later rebuild deletes a volume that only the other side had deleted",
        "vastskyd/storage/enrolled_disks.py",
        ("if each not in spec.undeleted", "if each"),
        f"{_SPLIT}::test_deletion_on_the_old_side_never_deletes_the_recovered_volume",
    ),
    mutant(
        "history-below-disks",
        "a clock in the past starts an earlier history",
        "vastskyd/manager/leadership/rivals.py",
        ("History(number=d.history)", "History()"),
        "tests/sim/test_wrong_clocks.py::test_new_history_is_later_than_those_on_the_disks",
    ),
)
