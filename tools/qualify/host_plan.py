"""Decides which further tests without guests and which mutants run, and in which jobs."""

import sys
from collections.abc import Iterable, Mapping
from enum import StrEnum

from tools.backup_programs import NEWEST, RESTIC_VARIABLE
from tools.mutants.mutant import Mutant
from tools.qualify.plan import HOST_CORES, PYTEST, QEMU_CORES, Inventory
from tools.qualify.scheduler import Job
from tools.qualify.shares import in_share, number_of

CROSS_MATRIX = "tests/sim/test_cross.py::test_cell"
"""The jobs `cross-*` select the cases of this test."""
SIMULATION_PARTS, MUTANT_PARTS, CROSS_PARTS = 6, 6, 6
"""A part should take about ten minutes."""
OWN_JOB = ("backups", "cockpit", "objects", "transports")
"""The `long` tests of these directories fill a job."""
RESTIC_FIXTURE = "fixture program_environment"
PAIR_MODES = ("fenced", "manual", "wrong")
PAIR_SEEDS = 40
"""A seed takes 2 to 3 s."""


class Reason(StrEnum):
    FUNCTION = "one case of its function"
    REGRESSION = "regression seed"
    SHARE = "share"


def long_tests(inventory: Inventory, seed: int) -> dict[str, Reason]:
    """Returns the `long` tests of a run. The inventory must include the default tier."""
    functions: dict[str, list[str]] = {}
    for test, markers in inventory.items():
        if "lab" not in markers:
            functions.setdefault(test.partition("[")[0], []).append(test)
    functions.pop(CROSS_MATRIX, None)
    chosen = {}
    for function, cases in functions.items():
        long = [case for case in cases if "long" in inventory[case]]
        # The offset keeps a seed from selecting the same layout or transport in all functions.
        turn = (seed + number_of(function)) % len(cases) if long == cases else None
        for number, case in enumerate(long):
            if "regression" in inventory[case]:
                chosen[case] = Reason.REGRESSION
            elif number == turn:
                chosen[case] = Reason.FUNCTION
            elif in_share(case, seed):
                chosen[case] = Reason.SHARE
    return chosen


def mutants(table: Iterable[Mutant], changed: Mapping[Mutant, str], seed: int) -> dict[Mutant, str]:
    """Returns the mutants of a run, each with the reason: the changed ones, and a share."""
    return {
        mutant: changed.get(mutant, Reason.SHARE)
        for mutant in table
        if mutant in changed or in_share(mutant.name, seed)
    }


def _part(name: str, parts: int) -> int:
    # Without the prefix, all members of a share would be in the same part.
    return number_of(f"part of {name}") % parts + 1


def cross_jobs(seed: int) -> list[Job]:
    command = [sys.executable, "-m", "tests.sim.cross", "--pairs=release", f"--seed={seed}"]
    return [
        Job(f"cross-{part}", [*command, "--part", str(part), str(CROSS_PARTS)], HOST_CORES)
        for part in range(1, CROSS_PARTS + 1)
    ]


def pair_jobs(seed: int) -> list[Job]:
    """Returns the storms of a manager and its standby manager. No other run has the same seeds."""
    command = [sys.executable, "-m", "tests.sim.pair.storm"]
    seeds = [str(seed * PAIR_SEEDS), str(PAIR_SEEDS)]
    return [Job(f"pair-storm-{mode}", [*command, mode, *seeds], HOST_CORES) for mode in PAIR_MODES]


def newest_restic_job(inventory: Inventory) -> Job:
    """Returns the job that repeats the tests of the backup engine, because Vastsky accepts every
    later restic. All of these tests are `long`."""
    tests = [test for test, needs in inventory.items() if RESTIC_FIXTURE in needs]
    if not tests:
        raise LookupError(f"no test has the {RESTIC_FIXTURE}")
    command = [*PYTEST, "-m", "", "-v", "--tb=short", "--durations=10", *tests]
    return Job("newest-restic", command, HOST_CORES, environment={RESTIC_VARIABLE: NEWEST})


def long_jobs(tests: Mapping[str, Reason]) -> list[Job]:
    """Returns the jobs for these tests. A test's job depends only on its ID."""
    groups: dict[str, dict[str, Reason]] = {}
    for test, reason in tests.items():
        directory = test.split("/")[1]
        if directory == "sim":
            name = f"sim-{_part(test, SIMULATION_PARTS)}"
        else:
            name = directory if directory in OWN_JOB else "others"
        groups.setdefault(f"long-{name}", {})[test] = reason
    command = [*PYTEST, "-m", "long", "-v", "--tb=short", "--durations=10"]
    return [
        Job(name, [*command, *group], HOST_CORES, reasons=group)
        for name, group in sorted(groups.items())
    ]


def mutant_jobs(chosen: Mapping[Mutant, str]) -> list[Job]:
    """Returns the jobs for these mutants. Mutants with the same test share a job, which then runs
    it only once on the unmodified tree."""
    groups: dict[str, dict[str, str]] = {}
    for mutant, reason in chosen.items():
        part = "lab" if mutant.lab else _part(mutant.tests[0], MUTANT_PARTS)
        groups.setdefault(f"mutants-{part}", {})[mutant.name] = reason
    jobs = []
    for name, group in sorted(groups.items()):
        options, cores = (["--lab"], QEMU_CORES) if name == "mutants-lab" else ([], HOST_CORES)
        command = [sys.executable, "-m", "tools.mutants", *options]
        command += [f"--only={mutant}" for mutant in group]
        jobs.append(Job(name, command, cores, reasons=group))
    return jobs
