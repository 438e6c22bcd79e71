"""Runs the tests that qualify a release, records their results, and prints what they covered."""

import argparse
import json
import math
import os
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import closing
from fnmatch import fnmatch
from pathlib import Path

from tools.lab.image import ensure_image
from tools.lab.kernels import BACKPORTS, STABLE, UML
from tools.lab.template import ensure_template, uml_is_usable
from tools.mutants.changes import changed_mutants
from tools.mutants.mutant import Mutant
from tools.mutants.runner import ROOT
from tools.mutants.table import MUTANTS
from tools.qualify import host_plan, plan
from tools.qualify.checkout import Checkout, history_of, read_checkout
from tools.qualify.results import Results, ResultsError, recorded_seeds
from tools.qualify.scenarios import FEATURES
from tools.qualify.scheduler import Job, run_jobs
from tools.qualify.shares import SHARES
from tools.qualify.summary import Status, Summary
from tools.releases.history import NoHistoryError, source_tree
from vastskyd.model.protocol.previous_release import RELEASE

RESULTS = Path("build/release")
CORES = os.process_cpu_count()
PASSED, FAILED, INCOMPLETE, INTERRUPTED = 0, 1, 3, 130


def parse_arguments(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./run test --release", description=__doc__)
    parser.add_argument(
        "--seed", type=int,
        help=f"selects the case of each long test, and one of {SHARES} shares of the remaining"
        " tests (default: with --resume or --only the recorded seed, otherwise the day's number)",
    )  # fmt: skip
    parser.add_argument(
        "--list", action="store_true", help="print the plan and the summary, and run no test"
    )
    parser.add_argument(
        "--resume", action="store_true", help="run only the jobs that have not passed"
    )
    parser.add_argument(
        "--only", nargs="+", default=[], metavar="JOB",
        help="run only these jobs, such as site@uml or 'contract-*'; without --resume, this"
        " repeats those that have passed",
    )  # fmt: skip
    parser.add_argument(
        "--first", nargs="+", default=[], metavar="JOB",
        help="start these jobs before the others, such as those that failed in the last run",
    )  # fmt: skip
    parser.add_argument(
        "--minutes", type=float, default=math.inf, metavar="N",
        help="start no further job after N minutes, and let the running jobs finish",
    )  # fmt: skip
    parser.add_argument(
        "--results", type=Path, default=RESULTS, metavar="DIR",
        help="the directory for results and logs; a relative path starts at the top of the tree"
        f" (default: {RESULTS})",
    )  # fmt: skip
    return parser.parse_args(arguments)


def choose_seed(options: argparse.Namespace) -> int:
    """Returns the seed. A run that continues on another day must keep its own."""
    seeds, directory = recorded_seeds(options.results), options.results
    if options.seed is not None:
        return int(options.seed)
    if not seeds or not (options.resume or options.only):
        return int(time.time() // 86400)
    if len(seeds) > 1:
        sys.exit(f"{directory} has runs with the seeds {seeds}; choose one with --seed")
    return seeds[0]


def check_start(options: argparse.Namespace, results: Results, checkout: Checkout) -> None:
    """Refuses a whole run that could not count, or that would discard results."""
    if checkout.head is None:
        sys.exit("git finds no commit here, so no result would count; use a clone, or --only")
    if checkout.changes:
        sys.exit(
            "the work tree has uncommitted changes, so no result would count; commit or remove"
            f" them, or try single jobs with --only:\n    {' '.join(checkout.changes[:10])}"
        )
    if results.attempts and not options.resume:
        sys.exit(
            f"{results.folder} has results; continue with --resume, or remove that directory to"
            " start again"
        )


def collect_tests() -> plan.Inventory:
    with tempfile.NamedTemporaryFile(suffix=".json") as inventory:
        command = [*plan.PYTEST, "--collect-only", "-qq", "-m", ""]
        command += ["-p", "tools.qualify.shares", f"--inventory={inventory.name}"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            sys.exit(f"{done.stdout}{done.stderr}the tests cannot be collected")
        return json.load(inventory)


def changed_since_release() -> dict[Mutant, str]:
    try:
        return dict(changed_mutants(MUTANTS, source_tree(RELEASE), ROOT))
    except NoHistoryError:
        print(f"release {RELEASE} is not in git history, so all mutants count as changed")
        return dict.fromkeys(MUTANTS, "unknown changes")


def rotating_host_jobs(inventory: plan.Inventory, seed: int) -> list[Job]:
    return [
        *host_plan.cross_jobs(seed),
        *host_plan.pair_jobs(seed),
        *host_plan.long_jobs(host_plan.long_tests(inventory, seed)),
        *host_plan.mutant_jobs(host_plan.mutants(MUTANTS, changed_since_release(), seed)),
    ]


def print_coverage(inventory: plan.Inventory, seed: int, has_uml: bool) -> None:
    for kernel in (STABLE, BACKPORTS, *[UML] * has_uml):
        print(f"kernel {kernel}: Linux {ensure_image(kernel=kernel).release}")
    print(f"upgrades from: {RELEASE}; offline: {', '.join(plan.OFFLINE_RELEASES)}")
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


def matching(jobs: Sequence[Job], patterns: Sequence[str]) -> list[Job]:
    """Returns each job that matches a pattern once, in the order of the patterns."""
    found: dict[str, Job] = {}
    for pattern in patterns:
        if not (matches := {job.name: job for job in jobs if fnmatch(job.name, pattern)}):
            sys.exit(f"no job matches {pattern}; choose from: {' '.join(job.name for job in jobs)}")
        found |= matches
    return list(found.values())


def plan_jobs(seed: int, *, with_coverage: bool) -> tuple[list[Job], list[str]]:
    """Returns all jobs, and the names of those that are left to the next seed."""
    all_tests = collect_tests()
    inventory = {test: needs for test, needs in all_tests.items() if "lab" in needs}
    has_uml = ensure_template(kernel=STABLE).accel != "kvm" and uml_is_usable()
    tests = [*plan.fixed_tests(inventory), *plan.rotating_tests(inventory, seed)]
    compare = [sys.executable, "-m", "tools.releases", "compare"]
    both_stages = [*plan.PYTEST, "-m", "not lab and not long and not packages"]
    jobs = [
        Job("default", [*both_stages, "-n", "auto", "--dist", "loadfile"], CORES),
        *rotating_host_jobs(all_tests, seed),
        *plan.guest_jobs(inventory, tests, has_uml),
        host_plan.newest_restic_job(all_tests),
        Job("commands", compare, plan.HOST_CORES),
        Job("packages", [*plan.PYTEST, "-m", "packages and not lab and not long"], plan.HOST_CORES),
    ]
    postponed = plan.postponed_contracts(jobs, seed) if has_uml else []
    if with_coverage:
        print_coverage(inventory, seed, has_uml)
        print("left to the next seed:", *postponed or ["nothing"])
    return jobs, postponed


def summarize(jobs: Sequence[Job], results: Results) -> Summary:
    checkout = read_checkout(results.directory)
    return Summary(jobs, results, checkout, history_of(checkout))


def choose_jobs(options: argparse.Namespace, results: Results) -> tuple[list[Job], list[Job]]:
    """Returns the jobs that the whole run requires, and the jobs to run now."""
    jobs, postponed = plan_jobs(results.seed, with_coverage=not options.only)
    required = [job for job in jobs if job.name not in postponed]
    ordered = matching(jobs if options.only else required, [*options.first, "*"])
    chosen = matching(ordered, options.only or ["*"])
    if options.resume:
        summary = summarize(jobs, results)
        chosen = [job for job in chosen if summary.status(job) is not Status.PASSED]
    print_selection(chosen, in_full=options.list)
    return required, chosen


def run(
    jobs: Sequence[Job], options: argparse.Namespace, results: Results, start: Checkout, lock: int
) -> int:
    """Records and prints each job's result when it ends. Returns the exit status for these jobs."""
    print(f"running {len(jobs)} jobs on {CORES} cores; their logs are in {results.folder}/")
    sys.stdout.flush()
    outcomes = run_jobs(
        jobs, CORES, results.folder, start_within_s=options.minutes * 60, locks=[lock]
    )
    passed: list[bool] = []
    with closing(outcomes):
        for outcome in outcomes:
            now = read_checkout(options.results)
            results.add(outcome, start.commit if now == start else None)
            passed.append(outcome.passed)
            verdict = "ok" if outcome.passed else "FAILED"
            took = f"{outcome.elapsed_s / 60:4.1f} min"
            line = f"{len(passed):2}/{len(jobs)} {outcome.job.name:28} {verdict:6} {took}"
            print(f"{line}  {outcome.last_line.partition(' in ')[0]}", flush=True)
            if start.commit and now != start:
                print(
                    "stopping, because the work tree has changed", *now.changes[:10], sep="\n    "
                )
                return INCOMPLETE if all(passed) else FAILED
    if not all(passed):
        return FAILED
    return PASSED if len(passed) == len(jobs) else INCOMPLETE


def print_summary(jobs: Sequence[Job], results: Results) -> None:
    summary = summarize(jobs, results)
    print("\n=== summary", *summary.lines(), sep="\n")
    if not summary.passed:
        command = ["./run", "test", "--release", "--resume", "--seed", str(results.seed)]
        command += ["--results", str(results.directory)] * (results.directory != RESULTS)
        print(f"continue with: {shlex.join(command)}")


def main(arguments: Sequence[str]) -> int:
    options = parse_arguments(arguments)
    results = Results(options.results, choose_seed(options))
    checkout = read_checkout(options.results)
    os.environ.update(CI="true", VASTSKY_FAIL_ON_SKIP="1")
    # With this number in its command, a job would count as changed on another machine.
    os.environ["PYTEST_XDIST_AUTO_NUM_WORKERS"] = str(min(CORES + 1, 8))
    if options.resume and not results.attempts:
        print(f"{results.folder} has no results yet, so all jobs are due", flush=True)
    if options.list:
        required, chosen = choose_jobs(options, results)
        print("jobs:", *(job.name for job in chosen))
        if results.attempts:
            print_summary(required, results)
        return PASSED
    if not options.only:
        check_start(options, results, checkout)
    with results.locked() as lock:
        if not options.only:
            results.record_seed()
        required, chosen = choose_jobs(options, results)
        if not options.resume:
            results.withdraw([job.name for job in chosen])
        try:
            status = run(chosen, options, results, checkout, lock)
        except KeyboardInterrupt:
            status = INTERRUPTED
    print_summary(required, results)
    return status


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    signal.signal(signal.SIGINT, signal.default_int_handler)  # background jobs ignore it
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
    except ResultsError as error:
        sys.exit(str(error))
