"""Mutants of the write quorum and the recovery quorum."""

from tools.mutants.mutant import Mutant, mutant

_QUORUM = "vastskyd/model/state/quorum.py"
_LAYOUT = "vastskyd/head/planning/layouts/raid1.py"
_MD_ARRAYS = "vastskyd/head/planning/layouts/md_arrays.py"
_ARRAY = "vastskyd/head/planning/layouts/array_legs.py"
_MIRROR = "vastskyd/head/planning/layouts/dm_mirror.py"
_ASSEMBLY = "vastskyd/head/planning/assembly.py"
_PLAN = "vastskyd/manager/rules/reconcile.py"
_RECOVERY = "vastskyd/manager/rules/legs/redundancy.py"
_MANAGER = "vastskyd/manager/service.py"
_LAYOUTS = "vastskyd/manager/rules/legs/layout_changes.py"

_CHANGES = "tests/manager/test_layout_changes.py"
_KEEPS_WORKING_LEG = (
    "tests/sim/test_last_copy.py::test_reducing_copies_keeps_the_leg_whose_disk_works"
)
_AT_HEAD = "tests/head/test_assembly.py"
_AT_MIRROR = "tests/head/test_dm_mirror.py"
_RULE = "tests/manager/test_quorum.py"
_STEPS = "tests/manager/test_quorum_steps.py"
_TURNS = "tests/manager/test_reconcile.py"
_LAST = "tests/manager/test_last_copy.py"
_MOVING = "tests/manager/test_attachment.py"
_OVERTAKEN = "tests/sim/test_overtaken.py"
_COMMITS = "tests/sim/test_commits.py"

MUTANTS = (
    # --- at the head -----------------------------------------------------------------------
    mutant(
        "quorum-head-drops-any-leg",
        "a head drops legs below the write quorum without the manager's commit",
        _LAYOUT,
        ("return may_acknowledge(in_sync, joining, rest)", "return True"),
        f"{_AT_HEAD}::test_head_drops_a_leg_on_its_own_only_with_a_write_quorum_left",
    ),
    mutant(
        "quorum-head-releases-what-waits",
        "a leg's queued I/O is released before the head may drop it",
        _MD_ARRAYS,
        (
            "if unwanted and not is_kept and self.may_drop(segment, extent):",
            "if segment.statuses[extent].message:\n"
            "                draft.actions.append(StopQueueing(seen.name))\n"
            "            if unwanted and not is_kept and self.may_drop(segment, extent):",
        ),
        f"{_AT_HEAD}::test_queued_io_is_not_failed_below_the_write_quorum",
    ),
    mutant(
        "quorum-head-fails-a-committed-leg-early",
        "held writes are acknowledged before anything records that a leg lacks them",
        _MD_ARRAYS,
        ("stale=leg.name.extent not in committed", "stale=True"),
        f"{_AT_HEAD}::test_only_a_leg_outside_the_set_is_failed_before_its_release",
    ),
    mutant(
        "quorum-last-leg-is-failed-early",
        "the last in-sync leg is failed before its release, which breaks the array",
        "vastskyd/kernel/md/held_io.py",
        ("if set(attributes.in_sync(array)) - {member}:", "if True:"),
        "tests/kernel/test_md_fail.py::test_last_leg_is_not_failed_before_its_release",
    ),
    mutant(
        "quorum-working-leg-gets-a-full-log",
        "a leg that md still uses gets failfast and a full bad block log",
        "vastskyd/kernel/md/held_io.py",
        ("            return []", "            break"),
        "tests/kernel/test_md_fail.py::test_repairs_are_skipped_only_for_a_faulty_leg",
    ),
    mutant(
        "quorum-head-lets-go-too-soon",
        "a head drops a leg that is being replaced while another is failing",
        _ARRAY,
        ("return sum(other in rest for other in in_sync) >= copies and", "return"),
        "tests/head/test_assembly_sequences.py::test_leaving_leg_stays_while_another_copy_has_failed",
    ),
    mutant(
        "quorum-cut-off-leg-gets-a-path",
        "a dropped leg is reconnected before md has marked it faulty",
        _ASSEMBLY,
        ("return faulty or device in observed.members_without_io(array)", "return faulty"),
        f"{_AT_HEAD}::test_dropped_leg_gets_no_path_before_md_has_failed_it",
    ),
    mutant(
        "quorum-let-go-of-and-still-counted",
        "a dropped leg counts for the quorum until md marks it faulty",
        _ARRAY,
        ("or kernel_name(leg.device) in members_without_io", ""),
        f"{_AT_HEAD}::test_md_does_not_fail_a_leg_while_it_waits_for_another",
    ),
    mutant(
        "quorum-let-go-of-and-still-used",
        "a working leg is dropped, but receives writes until md marks it faulty",
        _MD_ARRAYS,
        ("elif observed.works(seen):", "elif False:"),
        f"{_AT_HEAD}::test_working_leg_gets_errors_if_md_cannot_fail_it",
    ),
    mutant(
        "quorum-joining-does-not-count",
        "a head ignores joining legs when it computes the quorum",
        _LAYOUT,
        (
            "joining = segment.in_state(LegState.JOINING)\n        if extent not in in_sync",
            "joining = ()\n        if extent not in in_sync",
        ),
        f"{_AT_HEAD}::test_a_leg_that_joins_counts_for_writes",
    ),
    mutant(
        "quorum-acknowledge-without-joining",
        "writes need a quorum of the set only, not of the set with those that join it",
        _QUORUM,
        (
            "used for leg in both\n    ) >= write_quorum(len(both))",
            "used for leg in both\n    ) >= 0",
        ),
        f"{_STEPS}::test_write_needs_a_quorum_with_and_without_joining_legs",
        f"{_RULE}::test_event_orders_from_every_set",
    ),
    Mutant(
        "quorum-assemble-from-one",
        "a head assembles an array from fewer legs than the recovery quorum",
        _ARRAY,
        (
            ("need = recovery_quorum(len(committed), parity, in_doubt=in_doubt)", "need = 1"),
            ("parity or has_all_writes(len(committed), found, suspect)", "True"),
        ),
        (f"{_AT_HEAD}::test_an_array_is_assembled_from_a_recovery_quorum",),
    ),
    mutant(
        "quorum-assemble-at-once",
        "a head assembles an array without waiting for connecting legs",
        _ARRAY,
        ("elif late or (patient and comes):", "elif patient and comes:"),
        f"{_AT_HEAD}::test_legs_that_may_still_come_are_waited_for",
    ),
    mutant(
        "quorum-assemble-what-is-behind",
        "legs out of the set are given to md when it assembles",
        _ARRAY,
        ("if leg.state in segment.assembled_states()]", "if leg.state]"),
        f"{_AT_HEAD}::test_an_array_is_assembled_from_a_recovery_quorum",
    ),
    mutant(
        "quorum-mirror-drops-any-leg",
        "a head gives a mirror other legs without the manager's commit",
        _MIRROR,
        ("if extent in segment.in_state(LegState.IN_SYNC, LegState.JOINING):", "if False:"),
        f"{_AT_MIRROR}::test_a_leg_of_the_set_is_never_dropped_by_the_head",
    ),
    mutant(
        "quorum-mirror-used-too-soon",
        "programs get a volume whose copies may differ",
        _MIRROR,
        (
            "if segment.array is None or segment.array.read_only else",
            "if segment.array is None else",
        ),
        f"{_AT_MIRROR}::test_a_mirror_is_used_when_its_legs_are_equal",
    ),
    mutant(
        "quorum-expose-without-the-set",
        "a volume is written before the manager has recorded its active legs",
        _ARRAY,
        ("if len(there) < len(committed):", "if not there:"),
        f"{_AT_HEAD}::test_no_writes_until_the_set_matches_the_array",
    ),
    mutant(
        "quorum-expose-before-recorded",
        "a new segment is written to before its creation is on record",
        _ARRAY,
        ("if not segment.spec.initialised:", "if not segment.spec.legs:"),
        f"{_AT_HEAD}::test_no_writes_until_the_creation_is_recorded",
    ),
    mutant(
        "quorum-create-anew",
        "an array that was written to is created again, its legs taken for equal",
        _LAYOUT,
        ("    if segment.spec.initialised:\n", "    if not segment.spec.legs:\n"),
        f"{_AT_HEAD}::test_initialised_array_is_never_created_again",
    ),
    mutant(
        "quorum-two-releases-at-once",
        "two legs of a segment are dropped, each in reliance on the other",
        "vastskyd/head/planning/leg_paths.py",
        (" if release.name.segment not in segments]", "]"),
        "tests/head/test_leg_paths.py::test_release_waits_for_a_batch_that_changes_a_leg_of_its_segment",
    ),
    mutant(
        "quorum-outdated-state-remembered",
        "a restarted head drops legs by an in-sync set that a later daemon has replaced",
        "vastskyd/node/head_memory.py",
        ("state if installed_ns == self._installed_ns else None", "state"),
        "tests/node/test_desired_state_file.py::test_state_of_another_installation_is_ignored",
    ),
    mutant(
        "quorum-stale-steps-unsaid",
        "a head reports the newest revision while steps of an older one are running",
        "vastskyd/head/service.py",
        (
            "report, min([revision, *(act.revision for act in busy.values())])",
            "report, revision",
        ),
        "tests/sim/test_head_service.py::test_running_actions_use_the_desired_state_that_planned_them",
    ),
    # --- the committed set -----------------------------------------------------------------
    mutant(
        "quorum-recover-from-fewer",
        "the recovery quorum is one leg short",
        _QUORUM,
        (
            "else legs - write_quorum(legs) + 1",
            "else max(1, legs - write_quorum(legs))",
        ),
        f"{_RULE}::test_write_and_recovery_quorums_intersect",
        f"{_RULE}::test_event_orders_from_every_set",
    ),
    mutant(
        "quorum-manager-drops-held-legs",
        "held legs leave the set while the head may still choose others",
        _QUORUM,
        ("leaving(out if free_to_choose else [*out, *held])", "leaving([*out, *held])"),
        f"{_TURNS}::test_a_held_leg_leaves_when_there_is_no_other_choice",
        f"{_RULE}::test_event_orders_from_every_set",
    ),
    mutant(
        "quorum-manager-commits-nothing",
        "a set without a leg that works is committed",
        _QUORUM,
        ("if not active or not (out or held):", "if not (out or held):"),
        f"{_STEPS}::test_the_last_leg_stays_in_the_set",
        f"{_RULE}::test_event_orders_from_every_set",
    ),
    mutant(
        "quorum-head-gives-up-joining-legs",
        "a head drops joining legs of a new layout without the manager's commit",
        "vastskyd/head/planning/layout_changes.py",
        ("if not joining and (replaced or failed):", "if replaced or failed:"),
        "tests/head/test_layout_changes.py"
        "::test_new_leg_is_dropped_only_while_the_manager_does_not_count_it",
    ),
    mutant(
        "quorum-fewer-copies-untested-disks",
        "a reduction of copies relies on disk writes from before the request",
        "vastskyd/manager/rules/legs/copy_changes.py",
        ("segment.revision + (copies < legs)", "segment.revision"),
        _KEEPS_WORKING_LEG,
    ),
    mutant(
        "quorum-manager-keeps-untested-leg",
        "the manager removes a leg in favour of one whose disk may be dead",
        "vastskyd/manager/rules/legs/copy_changes.py",
        ("answering & recorded_legs(context, segment)", "answering"),
        _KEEPS_WORKING_LEG,
    ),
    mutant(
        "quorum-head-keeps-untested-legs",
        "a head drops a leg in favour of others whose disks may be dead",
        "vastskyd/manager/rules/legs/migration.py",
        ("rest & at_work & recorded_legs(context, segment)", "rest & at_work"),
        _KEEPS_WORKING_LEG,
    ),
    mutant(
        "quorum-new-layout-on-untested-disks",
        "a segment switches to new legs whose disks may have died after the copy",
        _LAYOUTS,
        ("revision=segment.revision + 1", "revision=segment.revision"),
        f"{_CHANGES}::test_switch_waits_until_the_new_disks_are_written_after_the_copy",
    ),
    mutant(
        "quorum-new-layout-without-joining",
        "a segment takes legs of a new layout that its head may still give up",
        _LAYOUTS,
        ("if complete and state_of(change) is LegState.JOINING:", "if complete:"),
        f"{_CHANGES}::test_switch_waits_until_the_head_has_seen_the_legs_join",
    ),
    mutant(
        "quorum-former-legs-go-too-soon",
        "the former legs go before a disk has recorded which ones took their places",
        _LAYOUTS,
        ("bool(in_sync) and recorded_legs(context, segment).issuperset(in_sync)", "bool(in_sync)"),
        f"{_CHANGES}::test_former_legs_are_released_once_the_disks_record_the_new_ones",
    ),
    mutant(
        "quorum-joining-leaves-with-the-others",
        "a leg of the set leaves before one that joins it",
        _QUORUM,
        ("    if joining:\n        return leaving(joining)\n", ""),
        f"{_STEPS}::test_a_leg_that_joins_may_leave_first",
    ),
    mutant(
        "quorum-manager-drops-what-is-not-created",
        "the report of a head without an array shrinks the in-sync set",
        _QUORUM,
        (
            ("    if not status.created:\n        return {}\n    by_extent"),
            "    by_extent",
        ),
        f"{_STEPS}::test_report_without_an_array_does_not_change_the_set",
    ),
    mutant(
        "quorum-grow-without-joining",
        "a leg that returned enters the set in one step",
        _QUORUM,
        ("LegState.BEHIND: LegState.JOINING,", "LegState.BEHIND: LegState.IN_SYNC,"),
        f"{_RULE}::test_leg_enters_the_set_one_state_at_a_time",
    ),
    mutant(
        "quorum-grow-new-without-joining",
        "a leg that was rebuilt enters the set in one step",
        _QUORUM,
        ("LegState.REBUILDING: LegState.JOINING,", "LegState.REBUILDING: LegState.IN_SYNC,"),
        f"{_STEPS}::test_a_rebuilt_leg_joins_before_it_is_in_the_set",
    ),
    mutant(
        "quorum-grow-two-steps-a-report",
        "a leg advances several states with one report",
        _PLAN,
        ("    fail_over,\n", "    fail_over,\n        follow_head,\n"),
        f"{_TURNS}::test_one_report_advances_a_leg_by_one_state",
    ),
    mutant(
        "quorum-grow-by-an-older-document",
        "a report for an outdated desired state enlarges the in-sync set",
        _RECOVERY,
        ("if not changes and current:", "if not changes:"),
        f"{_TURNS}::test_outdated_report_adds_no_leg_to_the_set",
    ),
    mutant(
        "quorum-report-of-an-earlier-session",
        "a report from before a daemon's or host's restart is used",
        _RECOVERY,
        (
            "if not node_status.online or not node_status.fresh or status is None:",
            "if not node_status.online or status is None:",
        ),
        f"{_TURNS}::test_a_report_of_an_earlier_session_changes_nothing",
    ),
    mutant(
        "quorum-report-of-an-older-epoch",
        "a report for an older epoch changes the in-sync set",
        _RECOVERY,
        ("if status.epoch != attachment.epoch:", "if status.epoch > attachment.epoch:"),
        f"{_MOVING}::test_a_report_of_the_epoch_before_changes_nothing",
    ),
    mutant(
        "quorum-unfilled-leg-is-whole",
        "a rebuilding leg counts as in sync",
        _QUORUM,
        (
            "active = {leg.extent for leg in status.legs if leg.condition is LegCondition.ACTIVE}",
            "active = {leg.extent for leg in status.legs if leg.condition is not LegCondition.OUT}",
        ),
        f"{_STEPS}::test_leg_is_complete_once_md_has_resynced_it",
        f"{_RULE}::test_event_orders_from_every_set",
    ),
    mutant(
        "quorum-empty-leg-in-the-set",
        "an empty replacement leg enters the in-sync set at once",
        _RECOVERY,
        (
            "state = LegState.REBUILDING if segment.initialised else LegState.IN_SYNC",
            "state = LegState.IN_SYNC",
        ),
        f"{_MOVING}::test_lost_leg_is_replaced_by_an_empty_one",
    ),
    mutant(
        "quorum-detached-legs-given-up",
        "the legs of a detached volume are dropped after a long outage of their hosts",
        _RECOVERY,
        (
            "segment.initialised or volume.attachment is not None",
            "volume.attachment is not None",
        ),
        f"{_MOVING}::test_detached_volume_keeps_its_legs_while_their_hosts_are_offline",
    ),
    mutant(
        "quorum-leg-replaced-under-its-head",
        "a leg of the set is replaced while its head may still acknowledge by it",
        _RECOVERY,
        (
            "if leg.state in (LegState.IN_SYNC, LegState.JOINING) and (",
            "if leg.state is LegState.JOINING and (",
        ),
        f"{_MOVING}::test_a_leg_of_the_set_is_replaced_only_after_its_head_has_dropped_it",
    ),
    # --- attaching after a crash -----------------------------------------------------------
    mutant(
        "quorum-attach-with-one",
        "a volume is attached with fewer legs than the recovery quorum, unasked",
        "vastskyd/manager/rules/attachment/fencing.py",
        (
            "need = recovery_quorum(committed, segment.parity, in_doubt=segment.in_doubt)",
            "need = 1",
        ),
        f"{_MOVING}::test_a_move_waits_until_a_recovery_quorum_is_fenced",
    ),
    mutant(
        "quorum-forced-legs-return",
        "legs that a forced attach omitted return with their old data",
        "vastskyd/manager/rules/attachment/states.py",
        (
            "        volume = _fail_unfenced_legs(context, volume, attachment)\n",
            "        pass\n",
        ),
        f"{_MOVING}::test_forced_move_fails_the_legs_that_it_did_not_fence",
    ),
    # --- commits and revisions -------------------------------------------------------------
    mutant(
        "quorum-shrinks-to-the-dead",
        "the set shrinks to a copy whose host has not answered since",
        _QUORUM,
        (
            "return sum(extent in answering for extent in left) >=",
            "return len(left) >=",
        ),
        f"{_LAST}::test_remaining_legs_must_have_just_answered",
        "tests/sim/test_last_copy.py::test_writes_continue_on_the_host_that_only_paused",
    ),
    mutant(
        "quorum-an-old-answer-counts",
        "a node counts as alive that answered before it was asked",
        "vastskyd/manager/state/context.py",
        (
            "if node in self.answered and self.answered[node] >= since_s:",
            "if node in self.answered:",
        ),
        f"{_LAST}::test_reply_must_be_newer_than_the_ping",
    ),
    mutant(
        "commit-after-the-answer",
        "the manager's answer is used before its commit is durable",
        _MANAGER,
        (
            "            await self._store.commit(context.records)\n",
            (
                "            late = self._store.commit(context.records)\n"
                "            loop = asyncio.get_running_loop()\n"
                "            loop.call_later(0.3, asyncio.create_task, late)\n"
            ),
        ),
        f"{_COMMITS}::test_answers_reflect_committed_records",
        f"{_COMMITS}::test_acknowledged_change_survives_a_manager_crash",
    ),
    mutant(
        "commit-after-use",
        "the manager keeps changes whose commit failed",
        _MANAGER,
        (
            (
                "            await self._store.commit(context.records)\n"
                "            known, self._state = self._state.events, context.records\n"
            ),
            (
                "            known, self._state = self._state.events, context.records\n"
                "            await self._store.commit(context.records)\n"
            ),
        ),
        f"{_COMMITS}::test_a_change_that_is_not_durable_has_not_happened",
    ),
    mutant(
        "overtaken-document",
        "a node applies an outdated desired state",
        "vastskyd/node/agent.py",
        ("desired.revision > self._desired.revision", "desired.revision > 0"),
        f"{_OVERTAKEN}::test_node_keeps_the_newest_desired_state",
    ),
    mutant(
        "overtaken-report",
        "the manager applies an outdated report",
        _MANAGER,
        ("and report.sequence <= number:", "and report.sequence < 0:"),
        f"{_OVERTAKEN}::test_a_report_that_a_later_one_overtook_is_dropped",
    ),
    mutant(
        "overtaken-session",
        "a report for a desired state of an earlier session counts as current",
        _MANAGER,
        ("or report.revision < node_status.session_revision:", "or report.revision < 0:"),
        f"{_OVERTAKEN}::test_report_for_an_earlier_sessions_desired_state_is_dropped",
    ),
    mutant(
        "commit-generation-not-kept",
        "a restarted manager reuses revision numbers",
        "vastskyd/manager/managers.py",
        ("number = before.number + 1", "number = 1"),
        f"{_COMMITS}::test_revisions_increase_across_manager_restarts",
    ),
    mutant(
        "detach-forgets-dropped-leg",
        "a detach ends before the manager has recorded a dropped leg",
        _ASSEMBLY,
        (" and not awaits_commit:", ":"),
        "tests/sim/test_head_without_manager.py::test_detach_waits_until_a_dropped_leg_is_recorded",
    ),
)
