"""Mutants of the repair of detached volumes, and of the evacuation of disks."""

from tools.mutants.mutant import mutant

_MENDING = "vastskyd/manager/rules/attachment/detached_repair.py"

_RULE = "tests/manager/test_detached_repair.py"
_MENDED = "tests/sim/test_detached_repair.py"
_DRAINED = "tests/sim/test_draining.py"

MUTANTS = (
    mutant(
        "mending-exposes",
        "a volume attached for repair gets a device, which an fstab entry mounts",
        "vastskyd/manager/derived/desired_state.py",
        ("        exposed=not attachment.mending,\n", "        exposed=True,\n"),
        f"{_RULE}::test_repair_exposes_no_device",
    ),
    mutant(
        "mending-exposed-by-its-head",
        "a head gives a volume a device although it is not told to",
        "vastskyd/head/planning/assembly.py",
        ("if is_plain and spec.exposed:", "if is_plain:"),
        f"{_RULE}::test_repaired_volume_runs_without_a_device",
    ),
    mutant(
        "mending-exposed-after-a-loss",
        "a database rebuild turns an attachment for repair into an ordinary one",
        "vastskyd/manager/rebuild/inventory_index.py",
        ("        return bool(mending) and all(mending)\n", "        return False\n"),
        f"{_MENDED}::test_records_lost_during_a_repair",
    ),
    mutant(
        "mending-not-after-a-fence",
        "what a fenced head left behind is not looked for",
        "vastskyd/manager/rules/attachment/attach.py",
        ("volume, unclean=True, unclean_heads=heads", "volume, unclean_heads=heads"),
        "tests/sim/test_failover.py::test_legs_left_unequal_by_a_fenced_head_are_repaired",
    ),
    mutant(
        "mending-with-too-few",
        "a volume is repaired without a recovery quorum",
        _MENDING,
        ("            and len(ready_legs) >= need\n", ""),
        f"{_RULE}::test_started_repairs_are_safe_and_useful",
    ),
    mutant(
        "mending-leaves-behind",
        "a repair drops another leg whose host is briefly unreachable",
        _MENDING,
        ("all(extent in ready_legs or is_gone(self.context, extent) for extent in committed)",
         "True"),
        f"{_RULE}::test_no_repair_while_a_leg_is_briefly_unreachable",
    ),
    mutant(
        "mending-for-nothing",
        "a volume is attached for repair although there is no space",
        _MENDING,
        (
            "return can_replace(self.context, volume, segment, lost, self._spaces)",
            "return bool(self._spaces)",
        ),
        f"{_RULE}::test_no_repair_without_space",
    ),
    mutant(
        "mending-attached-without-a-device",
        "a repaired volume is reported as attached before it has its device",
        "vastskyd/manager/rules/attachment/states.py",
        (" and (status.exposed or attachment.mending):", ":"),
        f"{_RULE}::test_attach_on_the_repairing_head_only_adds_the_device",
    ),
    mutant(
        "mending-fails-over",
        "a standby head is given a volume that nobody had attached",
        "vastskyd/manager/rules/attachment/moves.py",
        ("on is None or on.mending or", "on is None or"),
        f"{_RULE}::test_repair_does_not_fail_over_to_a_standby",
    ),
    mutant(
        "draining-forgets",
        "a retiring disk is removed while it has legs",
        "vastskyd/manager/rules/hosts/disk_retirement.py",
        ("if legs_on(context, disk) or _is_being_wiped(context, disk):", "if not disk.id:"),
        f"{_DRAINED}::test_a_disk_in_use_is_emptied_and_then_retired",
    ),
    mutant(
        "removing-without-doubt",
        "an in-sync leg is removed with its host, and another is assumed to be current",
        "vastskyd/manager/rules/hosts/nodes.py",
        ("segment.in_doubt or (segment.initialised and leg.state is LegState.IN_SYNC)",
         "segment.in_doubt"),
        "tests/manager/test_node_removal.py::test_losing_an_in_sync_leg_requires_all_other_legs",
    ),
    mutant(
        "removing-without-a-fence",
        "a dead head that is removed keeps its epoch",
        "vastskyd/manager/rules/hosts/nodes.py",
        ("            fence_dead_head(context, volume)\n", ""),
        "tests/manager/test_node_removal.py::test_volumes_of_a_dead_head_are_fenced_and_detached",
    ),
    mutant(
        "unreadable-source-is-retried",
        "a rebuild that breaks the array is repeated for ever",
        "vastskyd/manager/rules/legs/redundancy.py",
        (" and not segment.unreadable", ""),
        "tests/sim/test_unreadable_sources.py::test_the_rebuild_waits_for_the_administrator[True]",
    ),
    mutant(
        "unfiltered-after-a-probe-error",
        "an affected head maps volumes without alignment filters if its probe times out",
        "vastskyd/kernel/devicemapper/device_mapper.py",
        ("self.uses_filters = True", "pass"),
        "tests/kernel/test_alignment_probe.py",
    ),
    mutant(
        "copying-without-alignment-check",
        "a layout change continues under programs that can crash dm-mirror",
        "vastskyd/manager/rules/legs/layout_changes.py",
        ("(copy_obstacle(context, volume) and ", "(False and "),
        "tests/sim/test_alignment.py::test_a_layout_change_runs_only_while_the_volume_is_detached",
    ),
)  # fmt: skip
