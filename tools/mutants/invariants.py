"""Mutants that show that each invariant of the simulation (tests/sim/invariants.py) can fail,
and so can the check of a stage's packages."""

from tools.mutants.mutant import mutant

_PLANNING = "vastskyd/head/planning"


def _cell(name: str) -> str:
    return f"tests/sim/test_cross.py::test_sample[{name}]"


MUTANTS = (
    mutant(
        "stage-installs-programs",
        "a test may require a program that its stage does not install",
        "tests/requirements.py",
        ("check_packages(*package.split())", "pass"),
        "tests/test_stages.py",
    ),
    mutant(
        "invariant-clients-are-cut-first",
        "a fenced head fails I/O while the clients of a mounted volume can reach it",
        f"{_PLANNING}/teardown.py",
        ("released.append(DisconnectInitiators(volume))", "pass"),
        "tests/sim/test_served_failures.py::test_no_io_fails_while_a_volume_is_served",
    ),
    mutant(
        "invariant-writes-proceed",
        "a pool does not grow while a host is down",
        "vastskyd/manager/state/space/pool_growth.py",
        ("volume.copies, copies_min):", "volume.copies, volume.copies):"),
        _cell("two-hosts-thin/host-down/maintain-head"),
    ),
    mutant(
        "snapshots-take-the-reserve",
        "the snapshots of a sparse volume take the space that other thin volumes need",
        "vastskyd/manager/state/space/thin_reserve.py",
        ("report.snapshot_bytes if report else 0", "0"),
        "tests/sim/test_thin_reserve.py::test_only_the_volume_with_the_snapshots_blocks",
    ),
    mutant(
        "attach-takes-the-reserve",
        "a pool takes the reserve before its head has measured the snapshots",
        "vastskyd/manager/state/space/thin_reserve.py",
        ("with_all_legs(volume, status.pool.used_bytes)", "0"),
        "tests/sim/test_thin_reserve.py::test_the_reserve_outlasts_an_attachment",
    ),
    mutant(
        "invariant-writes-proceed-in-maintenance",
        "a pool does not grow on its only host while that is in maintenance",
        "vastskyd/manager/state/space/pool_growth.py",
        ("spaces + waiting, 1", "spaces, 1"),
        "tests/sim/test_pool_growth.py::test_pool_grows_on_its_only_host_during_maintenance",
    ),
    mutant(
        "invariant-no-rebuild-new-segment",
        "a new segment starts with the first leg that is connected",
        f"{_PLANNING}/layouts/array_legs.py",
        ("if leg.extent in draft.awaited and not leg.condemned]", "if leg.condemned]"),
        _cell("two-hosts/healthy/snapshot"),
    ),
    mutant(
        "invariant-no-rebuild-new-path",
        "a leg gets its new path only after the action that waits for it has timed out",
        "vastskyd/head/service.py",
        ("self._batches.unblock(volume, plan, observed)", "pass"),
        "tests/sim/test_slow_disks.py"
        "::test_leg_gets_a_new_path_while_another_action_of_its_volume_is_running",
    ),
    mutant(
        "invariant-reads-are-stable",
        "after a crash md reads one leg, and then copies another one over it",
        f"{_PLANNING}/layouts/raid1.py",
        ("draft.actions += _read_from_all(array)", "pass"),
        "tests/sim/test_invariants.py::test_reads_are_stable_during_the_resync_after_a_crash",
    ),
    mutant(
        "invariant-snapshot-time",
        "a snapshot keeps the time of its request",
        "vastskyd/manager/rules/pools/thin_pools.py",
        ("made_s = _time_of(context, snapshot, report)", "made_s = snapshot.made_s"),
        "tests/sim/test_invariants.py::test_a_slow_first_snapshot_has_the_data_of_its_stated_time",
    ),
    mutant(
        "invariant-switching-off-copies",
        "the host with the last complete copy is released",
        "vastskyd/manager/rules/hosts/switch_off.py",
        ("    yield from _missing_copies(context, node, plan)\n", ""),
        _cell("two-hosts/host-down/maintain-head"),
    ),
    mutant(
        "invariant-switching-off-managers",
        "a host is released although the managers then have no majority",
        "vastskyd/manager/rules/hosts/switch_off.py",
        ("2 * (len(missing) + 1) > len(managers)", "len(missing) > len(managers)"),
        _cell("three-managers/host-down/maintain-peer"),
    ),
)
