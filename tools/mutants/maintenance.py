"""Mutants of the safeguards of host maintenance."""

from tools.mutants.mutant import mutant

_RULE = "vastskyd/manager/rules/hosts/switch_off.py"
_COMMAND = "vastskyd/manager/commands/maintenance.py"
_REDUNDANCY = "vastskyd/manager/rules/legs/redundancy.py"
_MOVING = "vastskyd/manager/rules/attachment/moves.py"
_TESTS = "tests/sim/test_maintenance.py"
_STOP = "tests/sim/test_cluster_stop.py"
_HEAD_CHOICE = "vastskyd/manager/rules/attachment/head_choice.py"
_REPLACEMENT = "tests/sim/test_host_replacement.py"
_IN_TURN = f"{_TESTS}::test_each_host_is_switched_off_in_turn_while_a_volume_is_written_to"
_MONITOR = "vastskyd/manager/restart_monitor.py"
_RESTARTS = "tests/sim/test_restarts.py"
_REBOOTS = "tests/sim/test_plain_reboots.py::test_"
_LATE = "tests/sim/test_late_reports.py::test_"
_JOINT = "tests/sim/test_joint_shutdowns.py::test_"
_UPS = "tests/sim/test_ups.py::test_"
_RACES = "tests/sim/test_ups_races.py::test_"
_JOINT_RULE = "vastskyd/manager/rules/hosts/joint_shutdown.py"

MUTANTS = (
    mutant(
        "ups-hosts-leave-before-the-detach",
        "the hosts of a UPS leave before the manager has detached their volumes",
        "vastskyd/node/shutdown/departure.py",
        ("await self._joint.wait(closed_s)", "pass"),
        f"{_UPS}simultaneous_signals_keep_all_legs_of_every_layout[n2-None]",
    ),
    mutant(
        "ups-first-host-leaves-at-once",
        "a host that powers off is gone before the others get their signal",
        "vastskyd/node/shutdown/joint_stop.py",
        ("not await self._is_powering_off()", "True"),
        f"{_UPS}mounted_and_served_volumes_start_without_a_host[123-5-n3-False]",
    ),
    mutant(
        "ups-drops-the-first-legs",
        "heads drop the legs of a host that still waits for the other signals",
        "vastskyd/node/shutdown/joint_stop.py",
        ("self._keep(KeptLegs.ALL)", "self._keep(KeptLegs.PARITY)"),
        f"{_RACES}a_volume_that_is_detached_between_two_signals_keeps_its_legs[1]",
    ),
    mutant(
        "ups-counts-only-notices",
        "a host whose attach units delay its notice is taken for one that keeps running",
        _JOINT_RULE,
        (" or _reported_stage(context, node) is not Stage.RUNNING", ""),
        f"{_RACES}a_host_that_holds_its_notice_back_counts_as_signalled[n3-20]",
    ),
    mutant(
        "ups-stops-a-moving-volume",
        "a volume that lacks a leg is stopped between two heads",
        _JOINT_RULE,
        ("and _awaits_moves(context, live)", "and False"),
        f"{_RACES}a_volume_that_moves_at_the_last_signal_keeps_its_legs[0.2-True]",
    ),
    mutant(
        "ups-detaches-before-the-first-report",
        "a new leader counts an orderly detach as unclean",
        "vastskyd/manager/commands/volumes.py",
        ("if status.online and status.report is None:", "if False:"),
        f"{_RACES}random_signals_and_delays[1]",
    ),
    mutant(
        "rebuild-without-a-head",
        "legs that no head can copy use up the copy budget",
        "vastskyd/manager/rules/legs/redundancy.py",
        (" or context.is_gone(on.head)", ""),
        f"{_RACES}volumes_without_a_head_leave_the_copy_budget_to_others",
    ),
    mutant(
        "ups-ignores-a-cancellation",
        "a host whose shutdown was cancelled has its volumes detached",
        "vastskyd/node/shutdown/departure.py",
        ("self._joint.has_all_hosts and await self._is_cancelled()", "False"),
        f"{_UPS}a_host_keeps_its_closed_volumes_if_its_shutdown_is_cancelled[0.5]",
    ),
    mutant(
        "shutdown-leaves-too-early",
        "a host leaves while the programs of another one are still stopping",
        "vastskyd/model/state/reliance.py",
        ("return CLOSING_HEAD_S if", "return 0.0 if"),
        f"{_JOINT}separate_storage_hosts_wait_and_need_no_resync[raid5]",
    ),
    mutant(
        "shutdown-ignores-stopping-units",
        "a program is killed within its own stop timeout",
        "vastskyd/head/closing.py",
        ("self.phase is ShutdownPhase.WAITING", "self.phase is not ShutdownPhase.NONE"),
        "tests/sim/test_shutdown.py::test_a_program_that_never_exits_is_killed_at_the_limit",
    ),
    mutant(
        "shutdown-outruns-a-slow-head",
        "a host leaves while a head still writes to its dropped leg",
        "vastskyd/node/shutdown/departure.py",
        ("await self._dependents.await_programs()", "pass"),
        f"{_JOINT}a_reboot_waits_for_a_slow_heads_pass",
    ),
    mutant(
        "shutdown-looks-like-a-detach",
        "a volume that was removed by force counts as cleanly detached",
        "vastskyd/head/blocked_volumes.py",
        ("(*report.volumes, *volumes)", "report.volumes"),
        f"{_REBOOTS}a_volume_that_was_given_up_is_neither_assembled_nor_detached_cleanly",
    ),
    mutant(
        "shutdown-adds-outages-up",
        "a short outage during a shutdown kills a volume's writers",
        "vastskyd/head/blocked_volumes.py",
        ("since_s = {wait:", "since_s |= {wait:"),
        f"{_REBOOTS}short_outages_during_a_shutdown_fail_no_write",
    ),
    mutant(
        "shutdown-notice-is-forgotten",
        "a host's first report to a new leader ends the maintenance of its shutdown",
        _COMMAND,
        ("return request.shutting_down and status.online", "return False"),
        f"{_REBOOTS}a_first_report_to_a_new_leader_is_no_return",
    ),
    mutant(
        "shutdown-notice-records-former-daemon",
        "a restarted daemon's first report ends the maintenance of its shutdown",
        _COMMAND,
        ("until_back and (status.fresh or not request.shutting_down)", "until_back"),
        f"{_LATE}the_first_report_after_an_upgrade_is_no_return[shutting_down]",
    ),
    mutant(
        "maintenance-records-former-daemon",
        "a restarted daemon's first report ends a maintenance with --until-online",
        _COMMAND,
        ("return request.until_back and is_about_to_report(context, node.id)", "return False"),
        f"{_LATE}the_first_report_after_an_upgrade_is_no_return[until_back]",
    ),
    mutant(
        "stop-records-former-boot",
        "a stopped cluster starts although one host has not rebooted",
        _COMMAND,
        ("raise NotYetError  # with a former boot id", "pass  # with a former boot id"),
        f"{_LATE}a_reboot_before_a_stop_does_not_count",
    ),
    mutant(
        "shutdown-delays-assembly",
        "a new head waits for legs that a departing host has yet to export",
        "vastskyd/manager/rules/attachment/states.py",
        ("if is_leaving and", "if False and"),
        f"{_REBOOTS}idle_volumes_have_moved_when_the_daemon_exits[4]",
    ),
    mutant(
        "restart-fails-over",
        "an upgrade kills the programs that use a head's volumes",
        _MOVING,
        ("context.awaits_restart(attachment.head)", "False"),
        f"{_RESTARTS}::test_slow_restarts_move_nothing",
    ),
    mutant(
        "any-refusal-is-a-restart",
        "a crashed head that boots quickly delays its failover by a minute",
        _MONITOR,
        ("self._peers.fell_silent(node.id)", "False"),
        f"{_RESTARTS}::test_new_leader_knows_that_its_predecessor_crashed",
    ),
    mutant(
        "restart-hides-a-crash",
        "a head that crashes during a restart keeps its volumes for a minute",
        _MONITOR,
        ("await self._peers.is_silent(node.addresses, node.port, _SILENT_S)", "False"),
        f"{_RESTARTS}::test_failure_is_not_taken_for_a_restart",
    ),
    mutant(
        "stop-ignores-open-shared-volumes",
        "the I/O of a virtual machine blocks after a successful stop",
        "vastskyd/manager/rules/hosts/cluster_stop.py",
        ("status is None or status.condition is not UseCondition.GONE", "False"),
        f"{_STOP}::test_open_shared_volume_undoes_the_stop",
    ),
    mutant(
        "failed-stop-interrupts-services",
        "shares stop although a volume in use prevents the stop",
        "vastskyd/manager/rules/hosts/cluster_stop.py",
        ("[each for each in due if each.serving is None] or due", "due"),
        f"{_STOP}::test_volume_in_use_undoes_the_stop",
    ),
    mutant(
        "a-role-in-use-is-removed",
        "a host stops maintaining its disks or attached volumes",
        "vastskyd/manager/commands/nodes.py",
        ("for role in sorted(old - new):", "for role in sorted(old - old):"),
        "tests/sim/test_node_settings.py::test_a_role_is_added_used_and_removed",
    ),
    mutant(
        "maintenance-of-two-hosts-at-once",
        "a host is released for shutdown while the previous one is about to stop",
        _RULE,
        (
            "not released.isdisjoint(context.node_of(leg.extent) for leg in segment.all_legs())",
            "False",
        ),
        f"{_TESTS}::test_a_script_that_reboots_all_hosts_does_not_take_the_next_one_too_early",
    ),
    mutant(
        "maintenance-does-not-hold-rebuilds",
        "replicas are rebuilt elsewhere although their host is in maintenance",
        _REDUNDANCY,
        ("return math.inf", "return context.policy.rebuild_delay_s"),
        _IN_TURN,
    ),
    mutant(
        "maintenance-ends-before-the-host-is-back",
        "a host that is resumed while it boots loses its copies",
        _COMMAND,
        ("if context.node_status[node.id].online:", "if node.maintenance.until_s:"),
        _IN_TURN,
    ),
    mutant(
        "maintenance-trusts-a-wrong-clock",
        "a maintenance outlasts its duration, so the host's legs are not rebuilt",
        "vastskyd/manager/state/absences.py",
        ("plan.for_s - lasted_s", "plan.for_s"),
        "tests/sim/test_wrong_clocks.py::test_maintenance_keeps_its_duration",
    ),
    mutant(
        "maintenance-keeps-a-volume-on-a-dead-head",
        "a head dies while its volume is about to move, and no standby takes it over",
        _MOVING,
        ("is_ending(on) or", "is_ending(on) or on.then or"),
        f"{_TESTS}::test_a_head_that_dies_while_its_volume_moves_is_replaced",
    ),
    mutant(
        "maintenance-host-keeps-the-only-copy",
        "fewer copies leave the last one on a host that may be switched off",
        "vastskyd/manager/rules/legs/migration.py",
        ("bool(in_maintenance(context, [leg])),", ""),
        "tests/sim/test_protection.py::test_copies_in_maintenance_are_removed_first[s3-False]",
    ),
    mutant(
        "the-only-standby-head-is-removed",
        "volumes lose their failover without a word",
        "vastskyd/manager/rules/hosts/nodes.py",
        ("exposed = _only_standby_for(context, node.id)", "exposed = {}"),
        "tests/sim/test_failover_status.py::test_removing_the_only_standby_head",
    ),
    mutant(
        "a-clone-displaces-a-session",
        "two machines with one identity take turns as the node",
        "vastskyd/peers/hello.py",
        ("await check(peer)", "pass"),
        "tests/peers/test_hub.py::test_a_second_machine_does_not_displace_a_working_session[another]",
    ),
    mutant(
        "stopped-volumes-are-attached",
        "volumes run while the hosts of a stopped cluster go down and come up",
        "vastskyd/manager/rules/attachment/states.py",
        ("if stopped_nodes(context) or ", "if "),
        f"{_STOP}::test_stop_survives_the_manager[1]",
    ),
    mutant(
        "cluster-starts-with-its-first-host",
        "volumes start without the legs of the hosts that boot later",
        "vastskyd/manager/rules/hosts/maintenance.py",
        ("if all(has_rebooted(", "if any(has_rebooted("),
        f"{_STOP}::test_hosts_start_in_any_order_without_a_resync[1-123-123]",
    ),
    mutant(
        "replaced-host-loses-a-volume-in-use",
        "a short outage of a host that is being replaced kills its programs",
        _HEAD_CHOICE,
        ("old and (old.lost or context.node_status[old.id].online)", "old"),
        f"{_REPLACEMENT}::test_short_outage_does_not_take_a_volume_from_its_programs",
    ),
    mutant(
        "volume-stays-with-a-dead-standby",
        "a volume is unavailable although the head that it has left still runs",
        _HEAD_CHOICE,
        ("move.source if _may_return(context, volume, move, why) else None", "None"),
        f"{_TESTS}::test_volume_returns_until_its_standby_head_is_back",
    ),
    mutant(
        "volume-returns-to-a-departing-head",
        "a volume is attached on a host that is shutting down",
        _HEAD_CHOICE,
        (" or is_departing(node.maintenance)", ""),
        f"{_TESTS}::test_volume_does_not_return_to_a_head_that_shuts_down",
    ),
    mutant(
        "volume-returns-to-a-dead-head",
        "a volume is attached on a host that is switched off",
        _HEAD_CHOICE,
        ("    return _can_run(context, volume, node)", "    return True"),
        f"{_TESTS}::test_volume_does_not_return_to_a_dead_head",
    ),
    mutant(
        "hand-over-fences-the-only-user",
        "a restart during a hand-over takes the device from the only user",
        _HEAD_CHOICE,
        ("has_other_users or successor.maintenance is not None", "True"),
        f"{_TESTS}::test_hand_over_does_not_fence_the_only_user",
    ),
    mutant(
        "shared-volume-cannot-fall-back",
        "a shared volume waits forever for a dead head",
        _HEAD_CHOICE,
        ("node) and not is_awaited)", "node))"),
        f"{_TESTS}::test_shared_volume_falls_back_from_a_dead_head",
    ),
    mutant(
        "only-manager-leaves-a-leg-without-a-path",
        "a head's own leg falls behind after the end of write-back",
        _RULE,
        (" or is_leaving_loopback(context, volume)", ""),
        "tests/sim/test_cross.py::test_only_manager_waits_until_a_head_uses_its_own_legs_directly",
    ),
    mutant(
        "only-manager-leaves-an-offline-host",
        "a host that was offline knows none of the managers",
        "vastskyd/manager/commands/replacement.py",
        ("if all(context.node_status[each].online", "if any(context.node_status[each].online"),
        f"{_REPLACEMENT}::test_only_manager_stays_until_all_hosts_know_its_successor",
    ),
)
