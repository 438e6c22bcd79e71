"""Mutants of the safeguards of write-back caching."""

from tools.mutants.mutant import Mutant, mutant

_ACTIONS = "vastskyd/head/planning/actions.py"
_STORAGE = "vastskyd/storage/service.py"
_RULES = "vastskyd/manager/rules/attachment/caches.py"
_STATE = "vastskyd/manager/state/caches.py"
_BITMAPS = "vastskyd/kernel/md/lost_writes.py"
_SHARED = "tests/sim/test_shared_write_back.py::test_"
_DIRECT = "tests/sim/test_direct_reads.py::test_"
_ON_FILES = "tests/kernel/test_lost_writes.py"


def _simulated(name: str, off: str, file: str, change: tuple[str, str], test: str) -> Mutant:
    return mutant(f"cache-{name}", off, file, change, f"tests/sim/test_write_back.py::test_{test}")


MUTANTS = (
    mutant(
        "cache-second-use",
        "a second user reaches a volume whose legs are still write-back",
        "vastskyd/head/use_servers.py",
        ("if grant.is_cached:", "if False:"),
        f"{_SHARED}change_waits_for_a_leg_that_cannot_switch",
    ),
    mutant(
        "cache-hand-over",
        "a hand-over begins while legs are still write-back",
        "vastskyd/manager/rules/attachment/hand_over_checks.py",
        ("if leg.write_back}", "if False}"),
        f"{_SHARED}change_waits_for_a_leg_that_cannot_switch",
    ),
    mutant(
        "cache-undoes-detach",
        "lost caches attach a shared volume that is being detached",
        _RULES,
        ("if volume.uses and not staying_users(volume):", "if False:"),
        f"{_SHARED}lost_caches_do_not_undo_a_detach",
    ),
    _simulated(
        "loss-unnoticed",
        "a leg whose disk has lost its cache is reconnected and read",
        "vastskyd/head/legs/connections.py",
        ("if path.cache != cache}:", "if False}:"),
        "flush_fails_if_all_legs_have_lost_their_caches",
    ),
    _simulated(
        "reboot-unnoticed",
        "the id of a disk's cache never changes",
        _STORAGE,
        ('f"{self._kernel.boot_id()} {sequence}"', '""'),
        "flush_fails_if_all_legs_have_lost_their_caches",
    ),
    _simulated(
        "replug-unnoticed",
        "a connection continues on a disk that was plugged in again",
        _STORAGE,
        ("await self._cut_cached_paths(spec)", "pass"),
        "disk_that_is_plugged_in_again_below_an_idle_connection_is_resynced",
    ),
    _simulated(
        "switch-unchecked",
        "a leg that returns to write-through is not checked for a lost cache",
        "vastskyd/head/planning/leg_paths.py",
        ("in ours if path.name.is_cached)", "in ours if path.name.is_cached and leg.write_back)"),
        "return_to_write_through_notices_a_lost_cache",
    ),
    _simulated(
        "failed-flush-retried",
        "a flush that failed is sent again, and succeeds",
        "vastskyd/head/planning/leg_faults.py",
        ("    if known.has_failed:\n", "    if False:\n"),
        "failed_flush_is_not_retried",
    ),
    _simulated(
        "own-bitmap-ignored",
        "a returning leg gets only the writes since it was dropped",
        _ACTIONS,
        ("        if self.cached and not fresh:\n", "        if False:\n"),
        "resync_copies_a_region_that_only_the_lost_leg_has_marked",
    ),
    _simulated(
        "bitmaps-not-merged",
        "an array is assembled from the bitmap of a leg that has lost nothing",
        _ACTIONS,
        (
            "merge_bitmaps(uuid, self.legs, self.doubtful, crashed=self.crashed)",
            "arrays(()) or self.legs",
        ),
        "legs_are_equal_after_the_head_and_a_storage_host_lost_power",
    ),
    _simulated(
        "head-drops-alone",
        "a flush is acknowledged although a leg of the in-sync set has not executed it",
        "vastskyd/head/planning/layouts/raid1.py",
        ("        if segment.spec.cached:\n", "        if False:\n"),
        "flush_waits_until_the_manager_has_removed_the_leg",
    ),
    _simulated(
        "forgotten-too-early",
        "a volume counts as write-through while a leg still lacks cached writes",
        _RULES,
        ("(wanted or _is_flushed(context, volume))", "True"),
        "next_head_resyncs_what_a_dropped_leg_has_lost",
    ),
    _simulated(
        "total-loss-ignored",
        "a volume whose legs have all lost their caches waits for ever",
        _RULES,
        ("            attach_again(context, volume, on.head)\n", "            pass\n"),
        "flush_fails_if_all_legs_have_lost_their_caches",
    ),
    _simulated(
        "intact-leg-not-awaited",
        "writers are killed although an unreachable leg may have all writes",
        _RULES,
        ("(leg.message and is_gone(context, leg.extent))", "(leg.message and not leg.cache_lost)"),
        "unreachable_leg_is_awaited_when_the_other_has_lost_its_cache",
    ),
    _simulated(
        "detach-commits-lost-blocks",
        "a pool's last commit maps blocks whose writes were lost",
        "vastskyd/head/planning/teardown.py",
        ("        if commits and owner == volume", "        if False"),
        "pool_commits_no_mapping_to_a_lost_write",
    ),
    _simulated(
        "own-leg-never-returns",
        "a write-back leg on the head's own disk stays out after it has lost its cache",
        "vastskyd/head/planning/layouts/array_legs.py",
        ("path.name.network >= 0 or not observed.is_cached(leg)", "True"),
        "own_disk_that_is_plugged_in_again_is_resynced",
    ),
    _simulated(
        "own-leg-direct-too-early",
        "a leg on the head's own disk is used directly while its export still exists",
        "vastskyd/manager/derived/desired_state.py",
        ("(status is not None and status.exported_to == head.id)", "False"),
        "own_leg_is_not_used_directly_while_it_is_exported",
    ),
    _simulated(
        "broken-leg-awaited",
        "writes wait for a leg that is never retried",
        _RULES,
        ("leg.cache_lost or leg.broken or", "leg.cache_lost or"),
        "writes_do_not_wait_for_a_broken_leg_when_the_other_has_lost_its_cache",
    ),
    _simulated(
        "last-leg-cached",
        "the last in-sync leg stays write-back",
        _STATE,
        ("if len(segment.in_sync()) < 2 else", "if False else"),
        "last_leg_is_write_through",
    ),
    _simulated(
        "served-too-early",
        "a volume is served while a leg is still write-back",
        "vastskyd/head/planning/serving.py",
        ("    if has_cached_paths(spec, observed):\n", "    if False:\n"),
        "volume_is_served_only_after_its_legs_are_write_through",
    ),
    mutant(
        "cache-clean-leg-believed",
        "a leg that md marked as clean prevents the resync of the others",
        _BITMAPS,
        ("roles=roles, resync_from=0", "roles=roles"),
        _ON_FILES,
    ),
    mutant(
        "cache-one-bitmap-believed",
        "each leg keeps its own bitmap",
        _BITMAPS,
        ("        union |= other.dirty\n", "        union |= own.dirty\n"),
        _ON_FILES,
    ),
    mutant(
        "cache-replug-read-directly",
        "a head reads from its own disk after that has lost its cache",
        _STORAGE,
        ("if split.extent == spec.id:", "if False:"),
        f"{_DIRECT}lost_write_is_never_read_from_a_disk_that_was_plugged_in_again",
    ),
    mutant(
        "fenced-head-reads-directly",
        "a fenced head continues to read from its own disk",
        _STORAGE,
        ("spec is None or spec.head is None or spec.epoch != split.epoch:", "False:"),
        f"{_DIRECT}fencing_ends_the_direct_reads",
    ),
)
