"""Mutants of leader election and changes of managers."""

from tools.mutants.mutant import mutant

_RECORDS = "vastskyd/store/etcd/records.py"
_HOSTS = "vastskyd/node/managers.py"
_CLIENT = "vastskyd/node/manager_client.py"
_CERTIFIER = "vastskyd/manager/certificates.py"
_ETCD = "tests/store/test_etcd.py"
_MANAGERS = "tests/sim/test_managers.py"
_DEFAULT = "tests/sim/test_default_managers.py"
_CHANGES = "tests/sim/test_manager_changes.py"
_RACKS = "tests/sim/test_manager_racks.py"
_MEMBERS = "tests/sim/test_manager_members.py"
_SLOW = "tests/sim/test_slow_managers.py"
_NEW = "tests/sim/test_new_manager.py"

MUTANTS = (
    mutant(
        "new-leader-does-not-probe",
        "a new leader fences a head that only it cannot reach",
        "vastskyd/manager/probes.py",
        ("status.is_tracked", "status.seen"),
        f"{_NEW}::test_new_leader_does_not_fence_a_head_that_another_host_reaches",
    ),
    mutant(
        "new-leader-has-just-started",
        "a leader that has just started fences a head that has yet to connect",
        "vastskyd/manager/leadership/contacts.py",
        ("self._clock.monotonic_s() >= self._settled_s", "True"),
        f"{_NEW}::test_leader_that_has_just_started_gives_a_head_time_to_connect",
    ),
    mutant(
        "new-leader-forces-an-attach",
        "a forced attach gives up the legs of a host that has yet to connect",
        "vastskyd/manager/rules/attachment/states.py",
        (".intersection(awaited_hosts(context)):", ".intersection(()):"),
        f"{_NEW}::test_legs_of_a_late_host_are_kept",
    ),
    mutant(
        "members-dead-one-counts",
        "maintenance releases the majority while a member is dead",
        "vastskyd/manager/state/node_status.py",
        (" and not self.is_member_down", ""),
        f"{_MEMBERS}::test_maintenance_waits_for_a_member_before_status_warns",
    ),
    mutant(
        "members-intact-one-is-deleted",
        "a member that is only stopped loses its data",
        "vastskyd/manager/leadership/manager_changes.py",
        ("member.condition is MemberCondition.DAMAGED", "member.has_failed"),
        f"{_MEMBERS}::test_dead_member_is_reported_and_keeps_its_data",
    ),
    mutant(
        "members-rebuilt-without-majority",
        "a damaged member is removed while the others need its vote",
        "vastskyd/manager/leadership/manager_changes.py",
        (" if not self._supervisor.status_of(node).is_member_down]", "]"),
        f"{_MEMBERS}::test_nothing_is_deleted_unless_the_others_have_a_majority",
    ),
    mutant(
        "members-first-one-founds-again",
        "the first member founds an empty cluster after losing its data",
        "vastskyd/store/etcd/members.py",
        ('"INITIAL_CLUSTER_STATE": "existing", ', ""),
        f"{_ETCD}::test_first_member_does_not_found_again_without_its_data",
    ),
    mutant(
        "managers-empty-etcd-is-led",
        "a new manager leads before the records were moved to etcd",
        "vastskyd/manager/leadership/manager_changes.py",
        ("        await self._members.reserve()\n        if await", "        if await"),
        f"{_CHANGES}::test_nobody_leads_before_the_records_are_in_etcd",
    ),
    mutant(
        "managers-cancellation-loses-majority",
        "hosts delete their voting members when a change is cancelled",
        "vastskyd/manager/managers.py",
        ("*cluster.abandoned_managers, ", ""),
        f"{_CHANGES}::test_late_cancellation_keeps_the_majority",
    ),
    mutant(
        "managers-maintenance-leaves-one",
        "maintenance reduces the cluster to one manager instead of waiting for an absent one",
        "vastskyd/manager/commands/maintenance.py",
        (" and has_substitute(context, node.id)", ""),
        "tests/sim/test_default_maintenance.py::test_maintenance_waits_for_an_absent_manager",
    ),
    mutant(
        "managers-ignore-racks",
        "the cluster chooses a majority of managers in one rack",
        "vastskyd/manager/state/space/racks.py",
        ("sorted(turns, key=turns.__getitem__)", "list(turns)"),
        f"{_RACKS}::test_writes_continue_without_the_first_rack",
    ),
    mutant(
        "managers-failed-move-leaves-one",
        "a failed move to another rack reduces the cluster to one manager",
        "vastskyd/manager/rules/hosts/managers.py",
        ("*fallback)", "cluster.manager)"),
        f"{_RACKS}::test_a_failed_move_keeps_three_managers",
    ),
    mutant(
        "probes-ignore-legs",
        "a head is fenced although the host of its leg reaches it",
        "vastskyd/manager/rules/hosts/witnesses.py",
        ("(each not in stores, each)", "each"),
        f"{_RACKS}::test_a_head_that_one_host_reaches_keeps_its_volume",
    ),
    mutant(
        "managers-failed-default-repeats",
        "a failed automatic change of managers is started again and again",
        "vastskyd/manager/rules/hosts/managers.py",
        ("cluster.managers_failures + 1", "1"),
        f"{_DEFAULT}::test_attempts_become_rare_if_no_check_finds_the_obstacle",
    ),
    mutant(
        "managers-retry-ignores-obstacle",
        "a change of managers is repeated although a port is still closed",
        "vastskyd/manager/commands/managers.py",
        ("if request.obstacle:", "if False:"),
        f"{_DEFAULT}::test_a_failed_change_is_repeated_once_its_obstacle_has_ended",
    ),
    mutant(
        "managers-check-deletes-member",
        "the check before a retry replaces an etcd member that is in use",
        "vastskyd/manager/leadership/manager_retries.py",
        (" or self._supervisor.shares_records", ""),
        f"{_RACKS}::test_a_failed_move_keeps_three_managers",
    ),
    mutant(
        "managers-stalled-leader-ignores-successor",
        "a leader with a hung disk keeps answering after it was replaced",
        "vastskyd/manager/leadership/lease.py",
        ("not is_unopposed()", "False"),
        f"{_SLOW}::test_failed_leader_is_replaced_after_one_lease",
    ),
    mutant(
        "managers-slow-leadership-circles",
        "a slow leader hands over to managers that are as slow",
        "vastskyd/manager/leadership/manager_changes.py",
        ("member_delay_s < self._limits.election_s", "member_delay_s < math.inf"),
        f"{_SLOW}::test_slow_leader_yields_only_to_fast_managers",
    ),
    mutant(
        "managers-slow-standby-never-leads",
        "slow standbys wait forever for a leader with a hung disk",
        "vastskyd/manager/leadership/standby.py",
        ("self._vacant_s + self._shared.limits.lease_s", "math.inf"),
        f"{_SLOW}::test_slow_standbys_wait_for_a_hung_leader_only_briefly",
    ),
    mutant(
        "managers-reinstalled-host-keeps-its-vote",
        "a reinstalled host counts as a manager, although its etcd member is gone",
        "vastskyd/manager/commands/join.py",
        ("not make_way(context, name) and ", ""),
        "tests/sim/test_displaced_managers.py::test_a_reinstalled_manager_joins_without_the_role",
    ),
    mutant(
        "managers-removed-node-has-no-vote",
        "a needed member is removed while a dead host still counts towards the majority",
        "vastskyd/manager/leadership/manager_changes.py",
        ("for each in listed if listed[each]}", "for each in listed if each in nodes}"),
        "tests/sim/test_displaced_managers.py::test_a_dead_manager_is_removed_with_its_disks",
    ),
    mutant(
        "managers-default-trusts-storage",
        "a storage host becomes a manager automatically, and gets the CA",
        "vastskyd/manager/rules/hosts/managers.py",
        (" if {*node.roles} != STORAGE_ONLY", ""),
        f"{_DEFAULT}::test_the_only_manager_stays",
    ),
    mutant(
        "managers-standby-mixes-clusters",
        "a standby keeps the records of an abandoned etcd cluster",
        "vastskyd/store/etcd/followed_records.py",
        (' or answer["header"]["cluster_id"] != self._cluster', ""),
        f"{_ETCD}::test_standby_forgets_an_abandoned_etcd_cluster",
    ),
    mutant(
        "managers-write-in-turn",
        "a former leader's commits are accepted",
        _RECORDS,
        ('return {"compare": [compare], "success"', 'return {"compare": [], "success"'),
        f"{_ETCD}::test_members_come_and_go_while_records_are_written",
    ),
    mutant(
        "managers-former-leader-is-obeyed",
        "hosts obey an earlier leader after a later one",
        _HOSTS,
        ("if self.are_several and generation < self._generation:", "if generation < 0:"),
        "tests/node/test_managers.py::test_stale_leader_is_rejected",
    ),
    mutant(
        "managers-requests-done-twice",
        "a request whose answer was lost with the leader is done again by the next one",
        _CLIENT,
        ("        request = with_key(request, self._clock)\n", ""),
        f"{_MANAGERS}::test_request_during_a_leader_failure_runs_once",
    ),
    mutant(
        "managers-ca-step-is-shared-late",
        "a step of a CA renewal is lost with the leader's term",
        _CERTIFIER,
        (
            "cas = await self._replace_ca(records)\n",
            "cas = await self._replace_ca(records)\n"
            "        await self._report(records, cas)\n"
            "        await apply(_current_trust(records, cas))\n",
        ),
        "tests/sim/test_certificates.py::test_ca_renewal_survives_changes_of_the_leader",
    ),
    mutant(
        "managers-ca-of-an-earlier-term",
        "a leader replaces the shared CA with the one that it loaded in an earlier term",
        _CERTIFIER,
        (" or records.term != self._generation:", ":"),
        "tests/sim/test_certificates.py::test_step_of_an_earlier_term_does_not_replace_the_shared_ca",
    ),
    mutant(
        "managers-needed-vote-is-removed",
        "a manager that only restarts is removed, and the others have no majority",
        "vastskyd/manager/leadership/manager_changes.py",
        ("if not await self._is_majority_alive([voters", "if not bool([voters"),
        "tests/sim/test_manager_changes.py"
        "::test_restarting_manager_is_not_removed_while_another_is_down[three-0]",
    ),
    mutant(
        "managers-failed-member-is-chosen",
        "a host whose etcd member has failed is chosen again, and blocks the change",
        "vastskyd/manager/rules/hosts/managers.py",
        ("return is_follower and member", "return False and member"),
        f"{_MEMBERS}::test_automatic_choice_omits_a_dead_member",
    ),
)
