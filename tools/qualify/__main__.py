"""Runs the tests that qualify a release, and prints what they covered."""

import argparse
import json
import os
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Sequence
from fnmatch import fnmatch
from pathlib import Path

from tools.lab.image import ensure_image
from tools.lab.kernels import BACKPORTS, STABLE, UML
from tools.lab.template import ensure_template, uml_is_usable
from tools.mutants.table import MUTANTS
from tools.qualify import host_plan, plan
from tools.qualify.scenarios import FEATURES
from tools.qualify.scheduler import Job, run_jobs
from tools.qualify.shares import SHARES
from tools.releases.history import NoHistoryError, changed_files

LOGS = Path("build/release")
CORES = len(os.sched_getaffinity(0))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./run test --release", description=__doc__)
    parser.add_argument(
        "--seed", type=int, default=int(time.time() // 86400),
        help=f"selects the case of each long test, and one of {SHARES} shares of the remaining"
        " tests (default: the day's number)",
    )  # fmt: skip
    parser.add_argument("--list", action="store_true", help="print the plan, and run no test")
    parser.add_argument(
        "--only", nargs="+", default=["*"], metavar="JOB",
        help="run only these jobs, such as site@uml or 'contract-*'; this qualifies nothing",
    )  # fmt: skip
    parser.add_argument(
        "--first", nargs="+", default=[], metavar="JOB",
        help="start these jobs before the others, such as those that failed in the last run",
    )  # fmt: skip
    return parser.parse_args()


def collect_tests() -> plan.Inventory:
    path = LOGS / "inventory.json"
    command = [*plan.PYTEST, "--collect-only", "-qq", "-m", ""]
    command += ["-p", "tools.qualify.shares", f"--inventory={path}"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{done.stdout}{done.stderr}the tests cannot be collected")
    return json.loads(path.read_text())


def changed_since_release() -> set[str] | None:
    version = plan.UPGRADED_RELEASES[-1]
    try:
        return changed_files(version)
    except NoHistoryError:
        print(f"release {version} is not in git history, so all files count as changed")
        return None


def rotating_host_jobs(inventory: plan.Inventory, seed: int) -> list[Job]:
    return [
        *host_plan.cross_jobs(seed),
        *host_plan.long_jobs(host_plan.long_tests(inventory, seed)),
        *host_plan.mutant_jobs(host_plan.mutants(MUTANTS, changed_since_release(), seed)),
    ]


def print_coverage(inventory: plan.Inventory, seed: int, has_uml: bool) -> None:
    for kernel in (STABLE, BACKPORTS, *[UML] * has_uml):
        print(f"kernel {kernel}: Linux {ensure_image(kernel=kernel).release}")
    print(f"upgrades from: {', '.join(plan.UPGRADED_RELEASES)}")
    for feature, scenarios in FEATURES.items():
        print(f"feature: {feature}", *scenarios, sep="\n    ")
    print(f"seed {seed} selects share {seed % SHARES} of {SHARES}, with these guest tests:")
    for test in plan.rotating_tests(inventory, seed):
        print(f"    {test}")


def print_selection(jobs: Sequence[Job], *, in_full: bool) -> None:
    for job in jobs:
        if counts := sorted(Counter(job.reasons.values()).items()):
            print(f"job {job.name}:", ", ".join(f"{reason} ({count})" for reason, count in counts))
        if in_full:
            for name, reason in job.reasons.items():
                print(f"    {name} ({reason})")


def run(jobs: Sequence[Job]) -> list[str]:
    """Prints each job's result when it ends, and returns the logs of those that failed."""
    print(f"running {len(jobs)} jobs on {CORES} cores; their logs are in {LOGS}/", flush=True)
    failed = []
    for number, outcome in enumerate(run_jobs(jobs, CORES, LOGS), 1):
        verdict = "ok" if outcome.passed else "FAILED"
        took = f"{outcome.elapsed_s / 60:4.1f} min"
        line = f"{number:2}/{len(jobs)} {outcome.job.name:28} {verdict:6} {took}"
        print(f"{line}  {outcome.last_line.partition(' in ')[0]}", flush=True)
        if not outcome.passed:
            failed.append(str(outcome.log))
    return failed


def matching(jobs: Sequence[Job], patterns: Sequence[str]) -> list[Job]:
    """Returns each job that matches a pattern once, in the order of the patterns."""
    found: dict[str, Job] = {}
    for pattern in patterns:
        if not (matches := {job.name: job for job in jobs if fnmatch(job.name, pattern)}):
            sys.exit(f"no job matches {pattern}; choose from: {' '.join(job.name for job in jobs)}")
        found |= matches
    return list(found.values())


def describe_tree() -> str:
    command = ["git", "describe", "--always", "--dirty"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    return done.stdout.strip() or "this tree"


def main() -> int:
    options, started_s, tree = parse_arguments(), time.monotonic(), describe_tree()
    os.environ.update(CI="true", VASTSKY_FAIL_ON_SKIP="1")
    LOGS.mkdir(parents=True, exist_ok=True)
    all_tests = collect_tests()
    inventory = {test: needs for test, needs in all_tests.items() if "lab" in needs}
    has_uml = ensure_template(kernel=STABLE).accel != "kvm" and uml_is_usable()
    tests = [*plan.fixed_tests(inventory), *plan.rotating_tests(inventory, options.seed)]
    compare = [sys.executable, "-m", "tools.releases", "compare", plan.UPGRADED_RELEASES[-1]]
    both_stages = [*plan.PYTEST, "-m", "not lab and not long and not packages"]
    jobs = [
        Job("default", [*both_stages, "-n", str(min(CORES + 1, 8)), "--dist", "loadfile"], CORES),
        *rotating_host_jobs(all_tests, options.seed),
        *plan.guest_jobs(inventory, tests, has_uml),
        Job("commands", compare, plan.HOST_CORES),
        Job("packages", [*plan.PYTEST, "-m", "packages and not lab and not long"], plan.HOST_CORES),
    ]
    postponed = plan.postponed_contracts(jobs, options.seed) if has_uml else []
    if options.only == ["*"]:
        jobs = [job for job in jobs if job.name not in postponed]
    jobs = matching(jobs, [*options.first, "*"])
    chosen = matching(jobs, options.only)
    if chosen == jobs:
        print_coverage(inventory, options.seed, has_uml)
        print("left to the next seed:", *postponed or ["nothing"])
    print_selection(chosen, in_full=options.list)
    if options.list:
        print("jobs:", *(job.name for job in chosen))
        return 0
    failed = run(chosen)
    scope = "release run" if chosen == jobs else f"partial run ({len(chosen)} of {len(jobs)} jobs)"
    verdict = f"{'FAILED' if failed else 'passed'} in {(time.monotonic() - started_s) / 60:.0f} min"
    print(f"{scope} of {tree} with seed {options.seed}: {verdict}", *failed, sep="\n    ")
    return 1 if failed else 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    signal.signal(signal.SIGINT, signal.default_int_handler)  # background jobs ignore it
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
