"""Mutants of the safeguards against destroying or leaking data on disks."""

from tools.mutants.mutant import mutant

_STORAGE = "vastskyd/storage/service.py"
_WIPING = "vastskyd/storage/wiper.py"
_WISHES = "vastskyd/storage/extent_metadata.py"
_TURN = "vastskyd/manager/state/context.py"
_DISKS = "vastskyd/udev/discovery.py"
_PLACEMENT = "vastskyd/manager/state/space/placement.py"
_PLACED = "tests/manager/test_placement.py"

_ROLE = "tests/sim/test_storage_service.py"
_FOREIGN = "tests/sim/test_foreign_disks.py"
_WIPES = "tests/sim/test_wiper.py"
_AUTO = "tests/sim/test_auto_enroll.py"
_MEMBERS = "vastskyd/storage/enrolled_disks.py"
_ODD = "tests/sim/test_odd_errors.py"
_OFFERS = "vastskyd/manager/rules/hosts/disk_discovery.py"
_FINDINGS = "tests/sim/test_findings.py"
_LIFE = "tests/sim/test_cluster.py"
_SINGLE = "tests/sim/test_single.py"
_GUARDS = (
    "tests/head/test_segment_layout.py::test_volume_signatures_are_not_visible_on_lower_devices"
)

_KEEPING = "vastskyd/manager/state/kept_legs.py"
_KEPT = "tests/sim/test_kept_legs.py"
_HUNG = "tests/sim/test_hung_disks.py"

MUTANTS = (
    mutant(
        "last-copy-enrolled-as-replacement",
        "a disk with damaged metadata is overwritten although it has a last copy",
        "vastskyd/manager/commands/disks.py",
        ("if is_needed or ", "if "),
        "tests/sim/test_disk_paths.py::test_a_last_copy_without_metadata_is_no_replacement",
    ),
    mutant(
        "hung-disk-fenced",
        "a disk records a new epoch while old requests are in flight",
        "vastskyd/storage/service.py",
        (" and disk_id not in self._blocked:", ":"),
        f"{_HUNG}::test_a_leg_with_requests_in_flight_is_not_fenced",
    ),
    mutant(
        "hung-failover-without-quorum",
        "a volume is taken from the only head that can run it",
        "vastskyd/manager/rules/legs/hung_disks.py",
        ("is_overdue and can_leave_head(context, volume)", "is_overdue"),
        f"{_HUNG}::test_a_head_keeps_a_volume_that_no_other_could_start",
    ),
    mutant(
        "hung-without-test-read",
        "one long request makes a disk count as hung",
        "vastskyd/storage/latency_monitor.py",
        ("(latency.idle or latency.stalled_s > 0)", "latency.idle"),
        f"{_HUNG}::test_a_disk_that_answers_other_requests_does_not_hang",
    ),
    mutant(
        "hung-without-own-counters",
        "a hang goes unnoticed with native NVMe multipath",
        "vastskyd/udev/activity.py",
        ("max(counted.waiting, above)", "counted.waiting"),
        "tests/udev/test_activity.py",
    ),
    mutant(
        "stuck-leg-stays",
        "a leg on a very slow disk is never replaced",
        "vastskyd/manager/rules/reconcile.py",
        ("        replace_stuck_legs,\n", ""),
        f"{_HUNG}::test_a_leg_is_replaced_after_the_rebuild_delay",
    ),
    mutant(
        "stuck-leg-was-queued",
        "a leg is replaced although it only waits for its turn",
        "vastskyd/manager/rules/legs/stuck_legs.py",
        (" if each.leg.extent in admitted}", "}"),
        f"{_HUNG}::test_a_leg_that_waits_for_the_copy_budget_stays",
    ),
    mutant(
        "wear-hides-damage",
        "a worn SSD passes although it has become read-only",
        "vastskyd/udev/smartctl_json.py",
        (" and len(severe) == 1:", ":"),
        "tests/udev/test_wear.py",
    ),
    mutant(
        "smart-override-clears-report",
        "ignoring SMART also withdraws an administrator's report",
        "vastskyd/manager/rules/hosts/disk_health.py",
        ("elif is_marked and disk.smart_ignored:", "elif disk.smart_ignored:"),
        "tests/sim/test_failing_disks.py::test_smart_is_overruled_for_enrolled_disks",
    ),
    mutant(
        "wipe-path-from-another-host",
        "a disk in service is wiped through another host",
        "vastskyd/manager/commands/disks.py",
        ("    _check_not_enrolled(context, candidate, request)\n", ""),
        "tests/sim/test_disk_paths.py::test_a_path_from_another_host_is_not_wiped",
    ),
    mutant(
        "wipe-unchecked",
        "a host wipes a device that is in use under another name",
        _MEMBERS,
        ("await self._identity.check_wipe(spec, block, present)", "pass"),
        "tests/sim/test_disk_paths.py",
    ),
    mutant(
        "kept-leg-wiped",
        "a replaced leg is wiped before its replacement is in sync",
        _KEEPING,
        ("kept_at=segment.revision + 1", "kept_at=0"),
        f"{_KEPT}::test_a_scrub_keeps_the_only_good_copy",
    ),
    mutant(
        "kept-leg-not-recovered",
        "a database rebuild wipes the kept legs",
        _KEEPING,
        ("if has_data and is_needed", "if False"),
        f"{_KEPT}::test_a_database_rebuild_keeps_the_leg",
    ),
    mutant(
        "kept-leg-unbounded",
        "failed replacements are kept too, and fill the disks",
        _KEEPING,
        ("if has_data and (_lacks_legs", "if (_lacks_legs"),
        f"{_KEPT}::test_failed_replacements_are_not_kept",
    ),
    mutant(
        "disks-refused-for-ever",
        "a rebuild is retried indefinitely on a disk that rejects the same write",
        "vastskyd/head/planning/leg_faults.py",
        ("not known.aborted or now_s - known.refused_s >= _VERDICT_S", "False"),
        "tests/sim/test_cluster.py::test_bad_block_fails_only_its_extent",
    ),
    # --- events that cause a scan ----------------------------------------------------------
    mutant(
        "scans-own-start",
        "each new device of a volume causes a scan of the disks",
        "vastskyd/udev/disk_events.py",
        (" or _precedes_start(properties))", ")"),
        "tests/sim/test_control_cost.py::test_the_devices_of_a_volume_cause_no_disk_scan",
    ),
    mutant(
        "scans-own-removal",
        "each removed device of a volume causes a scan of the disks",
        "vastskyd/udev/disk_events.py",
        ("return not was_removed", "return True"),
        "tests/sim/test_control_cost.py::test_the_devices_of_a_volume_cause_no_disk_scan",
    ),
    mutant(
        "scans-foreign-removal",
        "another program's device releases a disk unnoticed",
        "vastskyd/udev/disk_events.py",
        ("return not was_removed", "return False"),
        "tests/udev/test_disk_events.py",
    ),
    # --- volumes that a pass skips ---------------------------------------------------------
    mutant(
        "rest-timers",
        "a volume is skipped while the timer of a leg runs",
        "vastskyd/head/service.py",
        ("self._monitor.restless, ", ""),
        "tests/sim/test_host_work.py::test_a_leg_that_has_recovered_gets_its_whole_timeout_again",
    ),
    mutant(
        "rest-stuck-io",
        "a volume is skipped although its I/O waits",
        "vastskyd/head/observer.py",
        ("if now.in_flight:", "if False:"),
        "tests/sim/test_host_work.py::test_a_change_without_an_event_is_found_once_io_waits",
    ),
    mutant(
        "rest-stuck-after-progress",
        "a busy volume is skipped although its I/O has stopped",
        "vastskyd/head/observer.py",
        ("        marked.update(self._busy - changed.keys())\n", ""),
        "tests/head/test_busy_devices.py",
    ),
    mutant(
        "rest-array-refuses-writes",
        "an array turns out to refuse writes, and no event says so",
        "vastskyd/node/kernel_events.py",
        ('state == b"write-pending"', "False"),
        "tests/kernel/test_device_reads.py::test_only_a_broken_array_state_is_an_event",
    ),
    mutant(
        "rest-pool-usage",
        "a pool is skipped although it was written to",
        "vastskyd/head/observer.py",
        ("if device in self._pool_parts and has_written:", "if False:"),
        "tests/sim/test_host_work.py::test_a_pool_is_read_after_writes",
    ),
    mutant(
        "rest-full-check",
        "a change without an event is never found",
        "vastskyd/ports/device_changes.py",
        (" and now_s < self._check_s:", ":"),
        "tests/sim/test_host_work.py::test_a_change_without_an_event_is_found_by_the_full_check",
    ),
    # --- disk metadata ---------------------------------------------------------------------
    mutant(
        "disk-late-is-refusal",
        "two timeouts mark a disk as failed",
        _MEMBERS,
        ("InvalidError, LateError):", "InvalidError):"),
        f"{_FINDINGS}::test_disk_too_slow_for_its_metadata_is_used_again_once_it_recovers",
    ),
    mutant(
        "disk-late-write-is-forgotten",
        "disk metadata from a delayed write is not overwritten",
        _MEMBERS,
        (
            "if description == enrolled.description and not (enrolled.unsure or step):",
            "if description == enrolled.description and not step:",
        ),
        f"{_FINDINGS}::test_write_of_a_timed_out_call_does_not_persist",
    ),
    # --- wipes -----------------------------------------------------------------------------
    mutant(
        "wipe-not-before-use",
        "an extent is allocated without being wiped",
        _WIPING,
        ("    if not spec.wipe_first:\n", "    if spec.id:\n"),
        f"{_ROLE}::test_an_extent_is_ready_and_served_once_it_is_wiped",
    ),
    mutant(
        "wipe-not-after-release",
        "a released extent is not wiped",
        _WIPING,
        (
            "is ExtentRecordState.WIPING:\n        return record.length_bytes",
            "is ExtentRecordState.WIPING:\n        return 0",
        ),
        f"{_ROLE}::test_a_released_extent_is_wiped_before_it_is_gone",
    ),
    mutant(
        "wipe-not-to-its-end",
        "an extent is ready after the first part of its wipe",
        _WIPING,
        (
            "for at in range(start, end, self.chunk_bytes):",
            "for at in (start,):",
        ),
        f"{_WIPES}::test_a_long_extent_is_wiped_to_its_end",
    ),
    mutant(
        "wipe-nothing-of-a-rebuilt-copy",
        "a new leg keeps another array's superblock",
        _WIPING,
        ("return min(MD_DATA_OFFSET_BYTES, record.length_bytes)", "return 0"),
        f"{_WIPES}::test_rebuilt_copy_is_wiped_only_where_metadata_is",
    ),
    mutant(
        "wipe-ready-too-soon",
        "an extent that is being wiped is reported ready",
        "vastskyd/storage/extents.py",
        (
            "ExtentRecordState.PREPARING: ExtentCondition.PREPARING,",
            "ExtentRecordState.PREPARING: ExtentCondition.READY,",
        ),
        f"{_ROLE}::test_an_extent_is_ready_and_served_once_it_is_wiped",
    ),
    mutant(
        "wipe-described-ready-too-soon",
        "the disk says that an extent is ready before it is wiped",
        _WISHES,
        (
            "state = ExtentRecordState.PREPARING if record is None else record.state",
            "state = ExtentRecordState.READY if record is None else record.state",
        ),
        f"{_ROLE}::test_an_extent_is_ready_and_served_once_it_is_wiped",
    ),
    mutant(
        "wipe-gone-too-soon",
        "an extent that is being wiped is reported gone",
        "vastskyd/storage/extents.py",
        (
            "ExtentRecordState.WIPING: ExtentCondition.WIPING,",
            "ExtentRecordState.WIPING: ExtentCondition.GONE,",
        ),
        f"{_ROLE}::test_a_released_extent_is_wiped_before_it_is_gone",
    ),
    mutant(
        "wipe-used-range-stays-clean",
        "a used range is still recorded as zeroed",
        _TURN,
        (
            "disk.area_end_bytes), disk.clean, [span])",
            "disk.area_end_bytes), disk.clean, [])",
        ),
        f"{_WIPES}::test_allocated_range_is_no_longer_clean",
    ),
    mutant(
        "wipe-all-is-clean",
        "ranges with unknown contents count as zeroed",
        "vastskyd/manager/state/space/placement.py",
        ("length_bytes, not self._is_clean(start, length_bytes))", "length_bytes, False)"),
        f"{_WIPES}::test_a_new_volume_reads_as_zeros_whatever_was_on_the_disk",
    ),
    mutant(
        "wipe-unheard-is-clean",
        "the range of an extent that its host never received counts as zeroed",
        "vastskyd/manager/rules/hosts/disks.py",
        ("    if not extent.wipe_first:\n", "    if extent.length_bytes:\n"),
        f"{_LIFE}::test_only_wiped_ranges_count_as_zeroed",
    ),
    mutant(
        "foreign-loop-device-goes-on",
        "another file is used as an enrolled disk because it has the same device name",
        "vastskyd/storage/enrolled_disks.py",
        ("if block is not None and is_unchanged(block, enrolled.block):", "if block is not None:"),
        f"{_SINGLE}::test_reassigned_loop_device_is_not_written_to",
    ),
    mutant(
        "unlisted-disks-are-missing",
        "a host that cannot list its disks says that they are missing",
        _MEMBERS,
        (
            "if not spec.enrol and self.scanned and (settled or spec.id in self._removed):",
            "if not spec.enrol and (settled or spec.id in self._removed):",
        ),
        f"{_ODD}::test_disks_that_cannot_be_listed_are_not_missing",
    ),
    mutant(
        "serial-numbers-are-unique",
        "an empty disk is skipped because a disk of another host has its serial number",
        _OFFERS,
        ("if known.node != seen.node or (", "if ("),
        "tests/manager/test_same_serials.py::test_same_serial_on_another_host_is_ignored",
    ),
    mutant(
        "slow-disks-are-no-room",
        "an allocation is refused although slow disks have space",
        _PLACEMENT,
        (
            "for spaces in chain([self.spaces], _ignoring_slowness(self.spaces)):",
            "for spaces in (self.spaces,):",
        ),
        f"{_PLACED}::test_slow_disks_are_a_last_resort",
    ),
    # --- copies apart ----------------------------------------------------------------------
    mutant(
        "apart-hosts-are-shared",
        "two replicas share a host although the failure domain is the host",
        _PLACEMENT,
        (
            "            return self.node != other.node\n",
            "            return self.disk != other.disk\n",
        ),
        "tests/manager/test_placement.py::test_refusal_suggests_the_disk_failure_domain",
    ),
    mutant(
        "apart-partitions-are-disks",
        "two copies are placed on two partitions of one drive",
        _PLACEMENT,
        ("excused = self.is_file or other.is_file", "excused = self.disk != other.disk"),
        "tests/manager/test_placement.py::test_two_partitions_of_one_drive_do_not_hold_two_copies",
    ),
    mutant(
        "apart-any-leg-leaves",
        "separating replicas removes one that did not share a host",
        "vastskyd/manager/rules/legs/migration.py",
        ("max(legs, key=lambda leg: _rank(context, legs, leg))", "legs[-1]"),
        f"{_SINGLE}::test_adding_hosts_separates_the_copies_so_that_one_may_fail",
    ),
    mutant(
        "apart-moves-for-nothing",
        "copies move though they are no further apart afterwards",
        "vastskyd/manager/rules/legs/migration.py",
        ("default=(0, 0)) > separation", "default=(0, 0)) >= separation"),
        f"{_SINGLE}::test_copies_never_move_twice",
    ),
    # --- guards ----------------------------------------------------------------------------
    mutant(
        "guard-none",
        "volume data has no guards",
        "vastskyd/model/segment_layout.py",
        ("GUARD_BYTES = MIB", "GUARD_BYTES = 0"),
        _GUARDS,
    ),
    mutant(
        "guard-only-behind",
        "volume data has no leading guard",
        "vastskyd/head/planning/pools.py",
        ("GUARD_BYTES + segment.map_bytes, data_bytes", "segment.map_bytes, data_bytes"),
        _GUARDS,
    ),
    mutant(
        "guard-only-before",
        "volume data has no trailing guard",
        "vastskyd/model/segment_layout.py",
        ("return GUARD_BYTES + data_bytes + GUARD_BYTES", "return GUARD_BYTES + data_bytes"),
        _GUARDS,
    ),
    # --- foreign disks ---------------------------------------------------------------------
    mutant(
        "foreign-manager-asks-nothing",
        "the manager enrols a disk that contains data",
        "vastskyd/manager/commands/disks.py",
        ("if candidate.found and not request.wipe:", "if candidate.found and request.wipe:"),
        f"{_FOREIGN}::test_a_disk_with_something_on_it_is_refused_by_the_manager",
    ),
    mutant(
        "foreign-host-asks-nothing",
        "a storage host enrols a disk that contains data",
        "vastskyd/storage/enrolled_disks.py",
        ("if block.found and not spec.wipe:", "if block.found and spec.path == spec.serial:"),
        f"{_ROLE}::test_a_disk_with_something_on_it_is_refused_unless_told_to_wipe",
    ),
    mutant(
        "foreign-looked-at-long-ago",
        "a storage host enrols a disk based on an outdated scan",
        "vastskyd/storage/enrolled_disks.py",
        (
            "        await self.scan(reread=(spec.path,))  # the disk may be in use by now\n",
            "",
        ),
        f"{_FOREIGN}::test_data_written_after_the_managers_check_is_kept",
    ),
    mutant(
        "foreign-always-wipe",
        "every enrolment allows the host to wipe",
        "vastskyd/manager/derived/disk_specs.py",
        ("wipe=disk.wipe,", "wipe=True,"),
        f"{_FOREIGN}::test_data_written_after_the_managers_check_is_kept",
    ),
    mutant(
        "foreign-signature-unseen",
        "what wipefs finds on a disk is ignored",
        _DISKS,
        ("return False, describe_signatures(outcome.output)", 'return False, ""'),
        "tests/udev/test_flushes.py::test_signatures_are_found_and_erased_on_request",
    ),
    mutant(
        "foreign-cluster-taken",
        "a disk of another cluster is taken for one of ours",
        "vastskyd/storage/enrolled_disks.py",
        (
            "case Current() if found.description.cluster == self._cluster:",
            "case Current() if found.description.cluster:",
        ),
        f"{_ROLE}::test_a_disk_of_another_cluster_is_refused",
    ),
    # --- automatic enrolment ---------------------------------------------------------------
    mutant(
        "auto-not-looked-at",
        "a disk with data but no signature is enrolled automatically",
        _MEMBERS,
        ("if spec.automatic and (left :=", "if False and (left :="),
        f"{_AUTO}::test_disk_with_data_but_no_signature_is_not_touched",
    ),
    mutant(
        "auto-not-said",
        "an automatic enrolment is sent to the host as a manual one",
        "vastskyd/manager/derived/disk_specs.py",
        ("automatic=disk.automatic,", "automatic=False,"),
        f"{_AUTO}::test_disk_with_data_but_no_signature_is_not_touched",
    ),
    mutant(
        "auto-retired",
        "a retired disk is enrolled again automatically",
        _OFFERS,
        (
            ("for retired in context.records.retired.values():\n        if _is_same_disk("),
            ("for retired in ():\n        if _is_same_disk("),
        ),
        f"{_AUTO}::test_retired_disk_is_not_enrolled_again",
    ),
    mutant(
        "auto-for-ever",
        "a refused disk is retried indefinitely",
        _OFFERS,
        (
            "if known is not None and known.tries >= TRIES_MAX:",
            "if known is not None and known.tries < 0:",
        ),
        f"{_AUTO}::test_disk_with_data_but_no_signature_is_not_touched",
    ),
)
