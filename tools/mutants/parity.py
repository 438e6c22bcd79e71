"""Mutants of raid5 and raid6: the journal, the windows, and the quorum's safeguards."""

from tools.mutants.mutant import Mutant, mutant

_MEMBERS = "vastskyd/kernel/md/parity_members.py"
_LAYOUT = "vastskyd/head/planning/layouts/parity.py"
_ATTACH = "vastskyd/manager/rules/attachment/states.py"
_WINDOWS = (
    "contract/test_md_windows.py::test_a_rebuild_stays_in_its_windows_and_writes_wait_briefly"
)
_ROWS = "tests/sim/test_parity_invariants.py"
_HEAD = "tests/sim/test_parity_head.py"
_FAULTS = "tests/sim/test_parity_faults.py"

MUTANTS = (
    mutant(
        "parity-no-journal",
        "an array starts without a replay, so a power cut leaves the write hole open",
        _MEMBERS,
        ("replays = journal is not None and", "replays = False and"),
        f"{_ROWS}::test_a_torn_row_does_not_change_the_block_beside_the_write",
    ),
    mutant(
        "parity-no-windows",
        "a row that is being rebuilt accepts writes, which bypass the journal",
        "vastskyd/simulator/kernel/parity.py",
        ("return grain in self.window or ", "return "),
        f"{_ROWS}::test_a_write_to_a_row_that_is_being_rebuilt_survives_a_replay",
    ),
    Mutant(
        "parity-no-windows-real",
        "a sync advances without suspending the writes to its rows",
        "vastskyd/kernel/md/windows.py",
        (('            _set(md, "suspend_hi", limit * data_legs)\n', ""),),
        ("tests/contract/test_on_real_kernel.py::test_on_a_real_kernel",),
        lab=True,
        narrow=_WINDOWS,
    ),
    mutant(
        "parity-stale-leg",
        "an array starts with a leg that the previous head had dropped",
        _MEMBERS,
        ("key=lambda one: (-one.state.events,", "key=lambda one: (one.state.events,"),
        f"{_HEAD}::test_a_stale_leg_makes_the_new_head_wait_for_another[0]",
    ),
    Mutant(
        "parity-partly-rebuilt-leg",
        "a leg counts as complete as soon as it has a slot",
        _MEMBERS,
        (
            ("in legs.items() if one.is_complete}", "in legs.items()}"),
            ("for one in later if not one.is_complete}", "for one in later if False}"),
        ),
        ("tests/sim/test_parity_fake.py::test_stale_and_partly_rebuilt_legs_are_left_out",),
    ),
    mutant(
        "parity-drop-below-quorum",
        "a head drops a leg although the others do not work",
        _LAYOUT,
        (
            "rest = [other for other in segment.working()",
            "rest = [other for other in segment.active()",
        ),
        f"{_HEAD}::test_io_waits_while_too_many_hosts_are_down[-1-raid5-order8-0]",
    ),
    mutant(
        "parity-failed-replay",
        "an array is used although a leg has missed a part of the replay",
        _LAYOUT,
        ("            if failed:\n", "            if False:\n"),
        f"{_HEAD}::test_a_leg_fails_during_the_replay[1-False]",
    ),
    mutant(
        "parity-teardown-holds-first",
        "a forced teardown fails legs while others can still record that",
        "vastskyd/head/planning/teardown.py",
        ("[HoldLegIo(leg.name) for leg in used", "[FailLegIo(leg.name) for leg in used"),
        "tests/head/test_parity.py::test_a_forced_teardown_holds_all_legs_before_it_fails_any",
    ),
    mutant(
        "parity-used-legs",
        "a copy that restarts trusts the parity of its first attempt",
        "vastskyd/head/planning/parity_actions.py",
        ("zeroed=zeroed", "zeroed=True"),
        f"{_HEAD}::test_a_copy_that_restarts_on_torn_rows_gets_right_parity[0]",
    ),
    Mutant(
        "parity-set-below-quorum",
        "the manager commits fewer legs than the data needs",
        "vastskyd/model/state/quorum.py",
        (
            ("if len(committed) - len(out) >= segment.parity.data_legs else {}", ""),
            ("recovery_quorum(len(left), segment.parity)", "recovery_quorum(len(left))"),
        ),
        (f"{_HEAD}::test_own_disk_refuses_a_write_without_redundancy[raid5]",),
    ),
    mutant(
        "parity-forced-attach",
        "a forced attach fences a single leg, as for a mirror",
        "vastskyd/manager/rules/attachment/fencing.py",
        ("if segment.parity is None and (attachment.forced", "if (attachment.forced"),
        f"{_FAULTS}::test_attach_waits_for_the_data_legs_even_by_force[True]",
    ),
    mutant(
        "parity-journal-is-fenced",
        "an attach does not wait for a quorum of the journal",
        "vastskyd/manager/state/leg_status.py",
        ("    if not volume.journals:\n", "    if True:\n"),
        f"{_FAULTS}::test_lost_journal_needs_force_and_the_parity_is_rewritten",
    ),
    mutant(
        "parity-stale-journal",
        "a forced attach replays a copy of the journal that may be stale",
        _ATTACH,
        ("len(fenced) >= recovery_quorum(max(1, len(recovery_set(journal))))", "fenced"),
        f"{_FAULTS}::test_forced_attach_does_not_replay_a_journal_that_may_be_stale",
    ),
    mutant(
        "parity-journal-copies",
        "two failed hosts can leave the journal of a raid6 without a quorum",
        "vastskyd/model/cluster/parity.py",
        ("return 2 * parity_legs", "return parity_legs + 1"),
        f"{_FAULTS}::test_raid6_fails_over_without_two_hosts_of_its_journal[pair0]",
    ),
    mutant(
        "parity-needed-leg-is-kept",
        "a leg is replaced while the others cannot restore its data",
        "vastskyd/manager/rules/legs/redundancy.py",
        ("return is_member or not is_readable(context, segment)", "return False"),
        f"{_FAULTS}::test_stale_leg_is_kept_while_nothing_can_be_rebuilt",
    ),
    mutant(
        "parity-switching-off",
        "a host is released although the others have too few legs",
        "vastskyd/manager/rules/hosts/switch_off.py",
        ("for extent in others))\n", "for extent in others)) + 1\n"),
        f"{_FAULTS}::test_host_is_not_released_while_another_leg_is_lost",
    ),
)
