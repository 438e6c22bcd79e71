"""Mutants of the handling of slow errors, and of errors that end."""

from tools.mutants.mutant import mutant

_ERRORS = "tests/sim/test_slow_errors.py::test_"
_FAULTS = "tests/sim/test_transient_faults.py::test_"
_OWN = "tests/sim/test_own_disk_errors.py::test_"
_PASSES = "tests/sim/test_slow_passes.py::test_"
_SEARCH = "tests/kernel/test_bad_sectors.py::test_"

MUTANTS = (
    mutant(
        "adapter-not-adopted",
        "a leg that the previous release has set up never gets an adapter",
        "vastskyd/head/planning/assembly.py",
        ("or needs_other_adapter(leg, path, seen, observed)", ""),
        _OWN + "an_attached_volume_gets_adapters_after_an_upgrade",
    ),
    mutant(
        "adapter-fixed-cache",
        "a disk whose cache stays enabled is mapped directly",
        "vastskyd/manager/state/caches.py",
        ("disk.integrity or disk.flush.is_fixed", "disk.integrity"),
        _OWN + "an_own_disk_whose_cache_stays_on_is_not_mapped_directly",
    ),
    mutant(
        "transient-cut-during-search",
        "a stall cancels the search for a bad sector",
        "vastskyd/head/planning/leg_wait.py",
        ("(facts.path is Path.ERROR and facts.queues_io))", "False)"),
        "tests/head/test_leg_wait.py::test_every_wait_ends_within_the_documented_bound[False-3]",
    ),
    mutant(
        "transient-head-timer",
        "a head misses a timeout that expires during its pass",
        "vastskyd/head/service.py",
        ("next_s(self._began_s)", "next_s(now_s)"),
        _PASSES + "a_head_drops_a_leg_in_time[10.3]",
    ),
    mutant(
        "transient-manager-timer",
        "the manager misses a timeout that expires during its pass",
        "vastskyd/manager/service.py",
        ("next_timeout_s(then) - took_s", "next_timeout_s(context)"),
        _PASSES + "the_manager_ends_a_maintenance_in_time",
    ),
    mutant(
        "transient-scrub-while-cached",
        "a scrub meets a bad sector before write-back has ended",
        "vastskyd/head/scrubber.py",
        ("_is_leaving_write_back(segment, observed)", "False"),
        _ERRORS + "a_scrub_suspends_write_back",
    ),
    mutant(
        "transient-no-control-read",
        "an outage counts as bad sectors",
        "vastskyd/kernel/bad_sectors/search.py",
        ("if self._disk_fails():", "if False:"),
        _SEARCH + "an_outage_of_the_whole_disk_is_no_bad_sector",
    ),
    mutant(
        "transient-no-confirmation",
        "errors that have ended count as bad sectors",
        "vastskyd/kernel/bad_sectors/search.py",
        ("probe.confirm()", "pass"),
        _SEARCH + "errors_of_an_area_that_end_during_the_search_do_not_count",
    ),
    mutant(
        "transient-disk-stays-failed",
        "temporary write errors cost the last copy",
        "vastskyd/storage/disk_probes.py",
        ('enrolled.failed = ""', "pass"),
        _FAULTS + "failed_disks_return_if_they_are_needed[raid1-2]",
    ),
    mutant(
        "transient-legs-not-retried",
        "a volume stalls for good after errors of all its legs",
        "vastskyd/head/planning/leg_needs.py",
        ("working.isdisjoint(held)", "False"),
        _FAULTS + "a_write_outlasts_errors_of_all_legs[raid1-2-apart]",
    ),
    mutant(
        "transient-target-withheld",
        "a parity array that has failed in a rebuild does not start",
        "vastskyd/manager/derived/desired_state.py",
        ("status.error_code == ConflictError.code", "False"),
        _FAULTS + "parity_starts_again_after_a_read_error_in_its_rebuild[False]",
    ),
    mutant(
        "transient-replacement-loop",
        "a full disk gets one new leg after another",
        "vastskyd/manager/rules/legs/redundancy.py",
        ("unstable_disks(context, volume, segment)", "set()"),
        _FAULTS + "a_full_disk_gets_one_new_leg_a_minute",
    ),
    mutant(
        "transient-mirror-target-holds",
        "a mirror hangs if a leg fails as its rebuild ends",
        "vastskyd/head/planning/layouts/dm_mirror.py",
        (" - {mirror.status.filled}", ""),
        _FAULTS + "a_mirror_leg_fails_as_its_rebuild_ends",
    ),
    mutant(
        "transient-last-member",
        "a failed array cannot be detached",
        "vastskyd/head/planning/layouts/md_arrays.py",
        (" and not is_kept", ""),
        _FAULTS + "a_volume_whose_journal_has_failed_can_be_attached_again[233]",
    ),
    mutant(
        "transient-failed-array-holds",
        "I/O waits for ever in a failed parity array",
        "vastskyd/head/planning/leg_needs.py",
        ("() if array.broken else used", "used"),
        _FAULTS + "a_volume_whose_journal_has_failed_can_be_attached_again[357]",
    ),
    mutant(
        "transient-faulty-leg-counts",
        "a parity leg that md has failed counts as working",
        "vastskyd/head/planning/leg_needs.py",
        ("set(() if array.broken else used)", "set(() if array.broken else legs)"),
        _FAULTS + "a_parity_leg_is_retried_after_md_has_failed_another",
    ),
    mutant(
        "transient-faulty-leg-holds",
        "a failed parity array holds requests",
        "vastskyd/head/planning/layouts/parity.py",
        ("            and leg.queues_io\n", "            and False\n"),
        _FAULTS + "a_failed_parity_array_holds_no_request",
    ),
    mutant(
        "transient-restart-gives-up",
        "a restarted volume is detached at the attach timeout",
        "vastskyd/manager/rules/attachment/attach.py",
        ("volume, head, after=volume.attachment)", "volume, head)"),
        _FAULTS + "a_restart_outlasts_the_attach_timeout",
    ),
    mutant(
        "transient-torn-row-stays",
        "the write that has failed a parity array is not replayed",
        "vastskyd/kernel/md/parity_members.py",
        ("broken and replays and not whole", "False"),
        "tests/contract/test_md_parity.py::test_a_broken_array_replays_released_records",
    ),
)
