"""Mutants of recovery after an unclean stop, and of the waits for slow legs."""

from tools.mutants.mutant import mutant

_ATTACHMENT = "vastskyd/manager/rules/attachment/attach.py"
_STATES = "vastskyd/manager/rules/attachment/states.py"
_DESIRED = "vastskyd/manager/derived/desired_state.py"
_LEGS = "vastskyd/head/planning/layouts/array_legs.py"
_WAITS = "vastskyd/head/legs/start_waits.py"
_UNCLEAN = "tests/sim/test_unclean_recovery.py"
_MIRROR = "tests/sim/test_mirror_faults.py"
_SLOW = "tests/sim/test_slow_hosts.py"
_ALONE = f"{_UNCLEAN}::test_the_former_heads_leg_alone_does_not_start_the_volume"
_CLONE = f"{_UNCLEAN}::test_the_head_of_a_clone_source_is_suspect_too"

MUTANTS = (
    mutant(
        "recovery-keeps-write-mostly",
        "md reads one leg ahead of the resync, and then copies another over it",
        "vastskyd/head/planning/layouts/raid1.py",
        ("names = sorted(array.write_mostly)", "names = []"),
        f"{_UNCLEAN}::test_a_block_reads_the_same_before_and_after_the_resync",
    ),
    mutant(
        "recovery-head-trusts-suspect-legs",
        "a rebooted head starts from its own leg alone",
        _LEGS,
        ("for leg in committed if leg.suspect}", "for leg in committed if False}"),
        f"{_ALONE}[same-head]",
    ),
    mutant(
        "recovery-manager-trusts-suspect-legs",
        "a head that does not know the rule is allowed to start from a suspect leg alone",
        _STATES,
        ("missing or _only_suspect_legs(context, volume, attachment):", "missing:"),
        f"{_UNCLEAN}::test_the_manager_gives_no_head_only_a_suspect_leg",
    ),
    mutant(
        "recovery-detach-forgets-the-reboot",
        "detaching a volume that its rebooted head cannot assemble counts as orderly",
        _ATTACHMENT,
        ("        if is_interrupted(context, volume):\n", "        if False:\n"),
        f"{_UNCLEAN}::test_a_detach_after_the_reboot_does_not_make_the_leg_trusted",
    ),
    mutant(
        "recovery-ignores-a-reboot-while-detaching",
        "a power cut during a detach counts as its completion",
        _ATTACHMENT,
        (" and not has_rebooted(context, on):", ":"),
        f"{_UNCLEAN}::test_a_power_cut_during_the_detach_leaves_the_leg_suspect",
    ),
    mutant(
        "recovery-ignores-a-reboot-while-attaching",
        "writes are lost that were acknowledged before the manager recorded the attach",
        _DESIRED,
        ("is_unknown or has_rebooted(context, attachment)", "is_unknown"),
        f"{_UNCLEAN}::test_a_power_cut_before_the_attach_is_recorded_leaves_the_leg_suspect",
    ),
    mutant(
        "recovery-trusts-a-rebooted-clone-source",
        "the head of a clone source restarts from its own leg alone",
        _DESIRED,
        ("(not attachment.mending or has_readers(volume))", "not attachment.mending"),
        f"{_CLONE}[same-head]",
    ),
    mutant(
        "recovery-trusts-a-fenced-clone-source",
        "another head starts a clone source from its last head's leg alone",
        _ATTACHMENT,
        ("(on.mending and not has_readers(volume))", "on.mending"),
        f"{_CLONE}[other-head]",
    ),
    mutant(
        "recovery-removes-the-trusted-leg",
        "removing a dead host makes the suspect leg the whole in-sync set",
        "vastskyd/manager/rules/hosts/nodes.py",
        (" or others <= suspect.keys()", ""),
        f"{_UNCLEAN}::test_the_host_of_the_only_trusted_leg_is_removed_only_after_a_forced_attach",
    ),
    mutant(
        "recovery-answers-initiators",
        "a fenced head acknowledges writes to its iSCSI clients",
        "vastskyd/head/planning/teardown.py",
        ("released.append(DisconnectInitiators(volume))", "pass"),
        "tests/sim/test_served_volumes.py"
        "::test_a_fenced_head_disconnects_its_clients_before_their_writes_complete",
    ),
    mutant(
        "recovery-serves-after-the-fence",
        "a start that was in progress admits clients after the head was fenced",
        "vastskyd/head/volume_services.py",
        ("ends = old.served is not None and goal.served is None", "ends = False"),
        "tests/sim/test_served_failures.py::test_a_start_in_progress_does_not_undo_the_fence",
    ),
    mutant(
        "recovery-export-leaves-its-initiators",
        "an export without a floating address moves away from a logged-in initiator",
        "vastskyd/head/planning/serving.py",
        (" is not None and spec.serving.address:", " is not None:"),
        "tests/sim/test_served_volumes.py::test_an_export_stays_if_its_initiator_cannot_follow",
    ),
    mutant(
        "recovery-export-trims-without-a-pool",
        "initiators may trim a volume whose legs would then differ",
        "vastskyd/head/planning/serving.py",
        ("discards=_is_thin(spec.id, observed)", "discards=True"),
        "tests/sim/test_served_volumes.py::test_trimming_begins_with_the_pool",
    ),
    mutant(
        "recovery-serves-by-observation",
        "services stop when a device seems unusable for a moment",
        "vastskyd/head/planning/serving.py",
        ("usable:\n        return None", "usable:\n        return ServiceGoal()"),
        "tests/sim/test_served_failures.py::test_a_transient_observation_stops_nothing",
    ),
    mutant(
        "recovery-serves-before-mkfs-is-recorded",
        "clients write to a file system that the next head may still create again",
        "vastskyd/head/planning/serving.py",
        ("if refusal or serving.mount.create:", "if refusal:"),
        "tests/sim/test_served_mounts.py"
        "::test_clients_are_admitted_only_after_the_file_system_is_recorded",
    ),
    mutant(
        "recovery-uses-a-mirror-before-its-resync",
        "a mirror that loses a leg during its resync is used while its legs differ",
        "vastskyd/head/planning/layouts/dm_mirror.py",
        ("(resyncs and not status.filled)", "(copying and not status.filled)"),
        "tests/head/test_dm_mirror.py"
        "::test_a_mirror_is_not_used_while_a_failed_leg_interrupts_its_resync",
    ),
    mutant(
        "recovery-mirror-uses-own-disks-directly",
        "a failed flush of the head's own disk reaches dm-mirror",
        "vastskyd/head/planning/leg_paths.py",
        (" and (not leg.looped_back or local[0] in used):", ":"),
        f"{_MIRROR}::test_a_head_reaches_its_own_disk_through_nbd",
    ),
    mutant(
        "recovery-mirror-is-not-exported",
        "the manager lets a mirror use the head's own disk directly",
        "vastskyd/manager/state/caches.py",
        ("if traits.needs_export or ", "if "),
        f"{_MIRROR}::test_a_head_reaches_its_own_disk_through_nbd",
    ),
    mutant(
        "recovery-does-not-wait-for-legs",
        "a new segment starts with its first leg, and the others are rebuilt",
        _LEGS,
        ("elif late or (patient and comes):", "elif patient and comes:"),
        f"{_SLOW}::test_a_new_segment_starts_with_all_legs",
    ),
    mutant(
        "recovery-does-not-wait-for-slow-hosts",
        "a slow host gets no more time than one that does not answer",
        _WAITS,
        ("(slow_s if is_slow else leg_timeout_s)", "leg_timeout_s"),
        f"{_SLOW}::test_attach_and_growth_wait_for_a_slow_leg",
    ),
    mutant(
        "recovery-does-not-wait-for-returning-hosts",
        "the wait for a host has expired before it returns",
        _WAITS,
        ("if self.changes[leg.extent] <= _CHANGES_MAX:", "if False:"),
        f"{_SLOW}::test_a_slow_host_is_waited_for_after_a_long_outage",
    ),
    mutant(
        "recovery-omits-a-written-segment",
        "a database rebuild wipes a segment that only a missing disk has counted",
        "vastskyd/manager/rebuild/growth.py",
        ("if _has_used_array(each)", "if False"),
        "tests/manager/test_rebuild.py::"
        "test_uncounted_segment_with_a_missing_extent_is_omitted_only_if_unwritten[True]",
    ),
    mutant(
        "recovery-counts-only-copied-clones",
        "a clone's pool cannot grow before its first segment is copied",
        "vastskyd/manager/rules/legs/redundancy.py",
        ("if first.change and is_uncopied else", "if False else"),
        "tests/sim/test_thin_clones.py::"
        "test_pool_of_a_clone_grows_before_its_first_segment_is_copied[False]",
    ),
)
