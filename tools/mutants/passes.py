"""Mutants of the rules by which the manager and the heads leave volumes out of their passes."""

from tools.mutants.mutant import mutant

_SCOPE = "vastskyd/manager/rules/scope.py"
_DEFERRALS = "vastskyd/head/deferrals.py"
_PARKED = "tests/sim/test_parked_volumes.py::test_"
_DEFERRED = "tests/head/test_deferrals.py::test_"

MUTANTS = (
    mutant(
        "parked-deadline",
        "a parked volume misses the end of the rebuild delay",
        _SCOPE,
        ("min(self._deadline_s, deadline_s)", "math.inf"),
        _PARKED + "the_leg_of_a_parked_volume_is_replaced_when_its_delay_ends",
    ),
    mutant(
        "parked-behind",
        "a parked volume does not notice that its head has caught up",
        _SCOPE,
        ("pending.unpark(self._behind.pop(head))", "pass"),
        _PARKED + "volumes_that_are_detached_together_do_not_wait_for_a_sweep",
    ),
    mutant(
        "parked-hosts",
        "a parked volume does not notice a change of another host",
        _SCOPE,
        ("_of_host(before.get(n)) != _of_host(now[n])", "False"),
        _PARKED + "a_change_of_any_host_ends_the_parking",
    ),
    mutant(
        "parked-jobs",
        "a request for a parked volume is not answered",
        _SCOPE,
        ("in changed_keys(before, running)]", "in ()]"),
        _PARKED + "a_new_job_of_a_parked_volume_is_followed",
    ),
    mutant(
        "parked-sweep",
        "the timers of a parked volume never expire",
        _SCOPE,
        ("return min(regular_s, self._deadline_s)", "return self._deadline_s"),
        _PARKED + "a_sweep_finds_an_expired_timer",
    ),
    mutant(
        "parked-expiry",
        "the timer of a parked volume expires only at a sweep",
        _SCOPE,
        ("pending.unpark(self._expiries.take(", "list(self._expiries.take("),
        _PARKED + "a_parked_service_moves_when_its_timer_expires[link]",
    ),
    mutant(
        "parked-timers",
        "skipping a volume stops its timers",
        "vastskyd/manager/rules/attachment/moves.py",
        (" if each[0] not in parked]", "]"),
        _PARKED + "the_timers_of_a_parked_volume_keep_running",
    ),
    mutant(
        "parked-rebuild",
        "a volume is parked while its leg can be rebuilt",
        _SCOPE,
        (" and not context.node_status[disk.node].online", ""),
        _PARKED + "a_parked_volume_gets_its_leg_back",
    ),
    mutant(
        "deferred-in-use",
        "a head defers a volume whose programs may wait for a failed leg",
        _DEFERRALS,
        ("if not _is_unused(spec, observed):", "if False:"),
        _DEFERRED + "only_an_unused_volume_is_deferred",
    ),
    mutant(
        "deferred-with-related",
        "a head defers a volume in use together with its unused clone or compaction",
        "vastskyd/ports/device_changes.py",
        ("not any(map(self.volumes.__contains__, related - {volume}))", "True"),
        _DEFERRED + "a_volume_that_is_related_to_another_is_not_deferred",
    ),
    mutant(
        "deferred-for-ever",
        "a head defers a volume for as long as its batch hangs",
        _DEFERRALS,
        ("since_s > earliest_s and not task.done()", "not task.done()"),
        _DEFERRED + "a_batch_that_hangs_defers_its_volume_only_briefly",
    ),
)
