"""Mutants of the safeguards of host maintenance."""

from tools.mutants.mutant import mutant

_RULE = "vastskyd/manager/rules/hosts/switch_off.py"
_COMMAND = "vastskyd/manager/commands/maintenance.py"
_REDUNDANCY = "vastskyd/manager/rules/legs/redundancy.py"
_MOVING = "vastskyd/manager/rules/attachment/attach.py"
_TESTS = "tests/sim/test_maintenance.py"
_IN_TURN = f"{_TESTS}::test_each_host_is_switched_off_in_turn_while_a_volume_is_written_to"

MUTANTS = (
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
        "maintenance-keeps-a-volume-on-a-dead-head",
        "a head dies while its volume is about to move, and no standby takes it over",
        _MOVING,
        (
            "is AttachmentState.DETACHING and attachment.then is None:",
            "is AttachmentState.DETACHING:",
        ),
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
)
