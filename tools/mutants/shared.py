"""Mutants of the safeguards of shared volumes."""

from tools.mutants.mutant import Mutant, mutant

_ACTIONS = "vastskyd/head/planning/use_actions.py"
_PLANS = "vastskyd/head/planning/uses.py"
_RULES = "vastskyd/manager/rules/attachment/uses.py"
_FAULTS = "tests/sim/test_shared_faults.py::test_"
_PLAIN = "tests/sim/test_shared_volumes.py::test_"


def _shared(name: str, off: str, file: str, change: tuple[str, str], test: str) -> Mutant:
    return mutant(f"shared-{name}", off, file, change, test)


MUTANTS = (
    _shared(
        "fenced-head-answers",
        "a fenced head fails its I/O while its export servers still answer",
        "vastskyd/head/planning/teardown.py",
        ("[HoldLegIo(leg.name) for leg in used", "[FailLegIo(leg.name) for leg in used"),
        f"{_FAULTS}fenced_head_kills_its_servers_before_any_io_fails",
    ),
    _shared(
        "no-flush",
        "a hand-over loses what the old head's programs have not flushed",
        _ACTIONS,
        ("if not await kernel.dm.flush(self.dm_name):", "if False:"),
        "tests/contract/test_links.py::test_io_waits_between_two_bases",
    ),
    _shared(
        "failed-flush-ignored",
        "programs continue on the next head although their writes were lost",
        _ACTIONS,
        ("await kernel.dm.flush(self.dm_name):", "(await kernel.dm.flush(self.dm_name) or True):"),
        f"{_FAULTS}program_does_not_continue_after_a_failed_flush",
    ),
    _shared(
        "fenced-head-keeps-use",
        "a fenced head remains a user, although its programs may have lost writes",
        "vastskyd/manager/rules/attachment/attach.py",
        ("volume = after_fencing(volume, last, head)", "pass"),
        f"{_FAULTS}replaced_head_acknowledges_nothing_and_loses_its_use",
    ),
    _shared(
        "revocation-not-awaited",
        "a new user gets its device while a revoked one still has requests in flight",
        _RULES,
        ("if not revoked_users(volume):", "if True:"),
        f"{_FAULTS}exclusive_attach_waits_for_the_requests_of_a_revoked_user",
    ),
    _shared(
        "revocation-unconfirmed",
        "a revocation ends before the head has stopped the use's server",
        "vastskyd/head/use_servers.py",
        (" and use_server_name(spec.id, user.node) not in self._running", ""),
        f"{_FAULTS}exclusive_attach_waits_for_the_requests_of_a_revoked_user",
    ),
    _shared(
        "revoked-user-served",
        "the head keeps exporting the volume to a revoked user",
        "vastskyd/head/use_servers.py",
        ("            if not user.revoked\n", ""),
        f"{_FAULTS}queued_write_of_a_revoked_user_is_never_executed",
    ),
    _shared(
        "second-host",
        "a second host gets the volume without --also",
        "vastskyd/manager/commands/uses.py",
        ("if online and not also:", "if False:"),
        f"{_PLAIN}second_host_needs_also",
    ),
    _shared(
        "write-back",
        "a volume stays write-back for its second user",
        "vastskyd/manager/state/caches.py",
        (" or use_obstacle(volume))", ")"),
        f"{_PLAIN}volume_with_two_users_is_neither_served_nor_cached",
    ),
    _shared(
        "move-with-full-pool",
        "a hand-over begins although the old head cannot complete its writes",
        "vastskyd/manager/rules/attachment/hand_over_checks.py",
        (" and pool.condition is PoolCondition.FULL:", " and False:"),
        f"{_FAULTS}full_pool_holds_all_users_and_the_move",
    ),
    _shared(
        "late-flush-awaited",
        "a hand-over waits forever for a leg that the leaving head does not reconnect",
        "vastskyd/head/unmapping.py",
        ('self.users[volume] = ("its writes wait for a leg or for space",)', "raise"),
        f"{_FAULTS}legs_fail_during_a_hand_over[linear-disk-pulled-dm.flush]",
    ),
    _shared(
        "errors-withheld",
        "an error of the volume is retried forever",
        _PLANS,
        ("PassErrors(name) if has_retried else RetryLink(name)", "RetryLink(name)"),
        f"{_FAULTS}errors_of_the_volume_reach_its_programs",
    ),
    _shared(
        "read-ahead-is-an-error",
        "programs on the head get I/O errors while a leg is suspended",
        "vastskyd/head/uses.py",
        ("observed.may_fail_read_ahead(spec.volume)", "False"),
        f"{_FAULTS}read_ahead_that_a_suspended_leg_fails_is_not_an_error",
    ),
    _shared(
        "snapshot-before-reloads",
        "the first snapshot is created while the head's own use still drops flushes",
        "vastskyd/head/uses.py",
        ("self._reloading.add(spec.volume)", "pass"),
        "tests/sim/test_shared_flushes.py::test_first_snapshot_waits_for_the_reloads",
    ),
    _shared(
        "old-server-survives",
        "a write that is sent again can be overtaken by its first attempt",
        "vastskyd/transports/nbd/use_servers.py",
        ("        await self.stop(name)\n", ""),
        "tests/contract/test_use_servers.py::test_new_server_ends_the_earlier_connection_for_good",
    ),
    _shared(
        "export-name-reused",
        "an abandoned connection reaches the next server, and overtakes a newer one's writes",
        "vastskyd/head/use_servers.py",
        ("self._clock.new_token(_EXPORT_NAME_DIGITS)", '"0" * _EXPORT_NAME_DIGITS'),
        f"{_FAULTS}abandoned_connection_cannot_follow_a_newer_one",
    ),
)
