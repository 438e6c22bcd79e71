"""Decides which guest tests run, on which kernel, and in which jobs."""

import math
import posixpath
import sys
from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatch
from itertools import chain

from tools.lab.kernels import BACKPORTS, STABLE, UML
from tools.qualify.scenarios import (
    FEATURES,
    FULL_HEAD,
    MIXED_KERNELS,
    PLATFORMS,
    PROCEDURES,
    RPM,
    STOCK_SERVER,
)
from tools.qualify.scheduler import Job
from tools.qualify.shares import SHARED_CLUSTER, file_of, guest_share, uses_shared_cluster
from vastskyd.model.protocol.previous_release import RELEASE

Inventory = Mapping[str, Sequence[str]]
"""The markers and fixtures of each test, in the order of collection."""

PYTEST = (sys.executable, "-m", "pytest", "-p", "no:cacheprovider")
CONTRACTS = "tests/contract/"
UPGRADES = "tests/cluster/releases/"
# Every run upgrades these offline too. The others take turns.
OFFLINE_RELEASES = ("0.2.0", "0.5.0", "0.9.0")
FAULT_MATRIX = "fault-matrix"
UML_CORES, QEMU_CORES, HOST_CORES = 0.7, 1.3, 0.7
"""Two cores carry two jobs, of which one may use QEMU. More than that starves the guests."""
HEAVY_UML_CORES, HEAVY_QEMU_CORES = 1.3, 2.0
"""On two cores, a heavy job does not run beside QEMU, and runs alone if it uses QEMU itself."""
HEAVY_ON_UML = (
    "alignment",
    "fenced-users",
    "fencing",
    "mixed-kernels",
    "readme-recent-reversions",
    "site",
)
ALONE = (
    FAULT_MATRIX,
    "arm64",
    "debian-testing",
    "full-head",
    "pair",
    "readme-clients",
    "recipe-compose",
    "recipe-nfs",
    "recipe-postgresql",
    "serve-luns",
    "silent-heads",
    "stock",
    "stock-services",
    "stock-services-life",
)
"""These measure reaction times, or need two cores."""
HEAVY_ON_QEMU = ("contract-dm", "contract-thin")  # three busy guests; the others have two


def select(inventory: Inventory, scenario: str) -> list[str]:
    """Returns the tests that an entry of scenarios.py names."""
    name = posixpath.normpath(f"{SHARED_CLUSTER}/{scenario}")
    scope, bracket, case = name.partition("[")
    found = [
        test
        for test in inventory
        if scope in (file_of(test), test.partition("[")[0]) and test.endswith(bracket + case)
    ]
    if not found:
        raise LookupError(f"tools/qualify/scenarios.py names {name}, which is not a guest test")
    return found


def fixed_tests(inventory: Inventory) -> set[str]:
    """Returns the guest tests of every run."""
    scenarios = [MIXED_KERNELS, FULL_HEAD, STOCK_SERVER, RPM, *PLATFORMS, *PROCEDURES]
    scenarios += chain(*FEATURES.values())
    tests = {test for scenario in scenarios for test in select(inventory, scenario)}
    versions = tuple(f"{version}]" for version in (*OFFLINE_RELEASES, RELEASE))
    tests |= {test for test in inventory if test.startswith(UPGRADES) and test.endswith(versions)}
    return tests | {test for test in inventory if test.startswith(CONTRACTS)}


def rotating_tests(inventory: Inventory, seed: int) -> list[str]:
    return guest_share(inventory, fixed_tests(inventory), seed)


def kernels_for(test: str, markers: Sequence[str], has_uml: bool) -> list[str]:
    """Returns the kernels to run a test on. User Mode Linux is built from the backports' source."""
    on_uml = has_uml and "qemu" not in markers
    if "smoke" in markers or test.startswith(CONTRACTS):
        return [STABLE, UML if on_uml else BACKPORTS]
    return [UML if on_uml else STABLE]


def _cores(name: str, kernel: str) -> float:
    if name in ALONE:
        return math.inf
    if kernel == UML:
        return HEAVY_UML_CORES if name in HEAVY_ON_UML else UML_CORES
    return HEAVY_QEMU_CORES if name in HEAVY_ON_QEMU else QEMU_CORES


def _job_name(test: str, needs: Sequence[str]) -> str:
    if "fixture rows" in needs:
        return FAULT_MATRIX
    if test.startswith(CONTRACTS):
        return "contract-" + test.partition("[")[2].rstrip("]")
    if uses_shared_cluster(test):
        return "cluster"
    name = posixpath.basename(file_of(test)).removeprefix("test_").removesuffix(".py")
    return name.removesuffix("_lab").replace("_", "-")


def guest_jobs(inventory: Inventory, tests: Iterable[str], has_uml: bool) -> list[Job]:
    """Returns one job for each set of guests and kernel, the heaviest first."""
    groups: dict[tuple[str, str], list[str]] = {}
    for test in filter(set(tests).__contains__, inventory):
        for kernel in kernels_for(test, inventory[test], has_uml):
            groups.setdefault((_job_name(test, inventory[test]), kernel), []).append(test)
    jobs = [
        Job(
            f"{name}@{kernel}",
            [*PYTEST, "-m", "lab", "-v", "--tb=short", "--durations=0", "-rA", *group],
            cores=_cores(name, kernel),
            environment={"VASTSKY_LAB_KERNEL": kernel},
        )
        for (name, kernel), group in sorted(groups.items(), key=lambda each: -len(each[1]))
    ]
    return sorted(jobs, key=lambda job: -job.cores)


def postponed_contracts(jobs: Iterable[Job], seed: int) -> list[str]:
    """Returns half of the contract jobs on Debian's kernel; the next seed returns the others. They
    are the slowest jobs without KVM."""
    names = sorted(job.name for job in jobs if fnmatch(job.name, f"contract-*@{STABLE}"))
    return names[seed % 2 :: 2]
