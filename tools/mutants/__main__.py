"""`python -m tools.mutants`: disables one safety mechanism at a time, and runs its tests.

A mutant is killed when an assertion fails. A surviving mutant reveals an untested guarantee, and a
stale one no longer matches the source.
"""

import argparse
import signal
import sys
from concurrent.futures import ThreadPoolExecutor

from tools.mutants.mutant import Mutant
from tools.mutants.runner import STOPPING, Outcome, Verdict, tried, unmutated
from tools.mutants.table import MUTANTS


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tools.mutants")
    parser.add_argument("--list", action="store_true", help="only list the mutants")
    parser.add_argument(
        "--only", action="append", default=[], metavar="NAME",
        help="select mutants by name or prefix; may be repeated",
    )  # fmt: skip
    parser.add_argument("--lab", action="store_true", help="include mutants that need guests")
    parser.add_argument("--jobs", type=int, default=1, help="number of parallel runs")
    options = parser.parse_args()
    chosen = [m for m in MUTANTS if _is_chosen(m, options.only)]
    if options.list:
        for mutant in chosen:
            print(f"{mutant.name:40} {'lab ' if mutant.lab else ''}{mutant.off}")
        return 0
    chosen = [m for m in chosen if options.lab or not m.lab]
    if not chosen:
        parser.error("there is no such mutant")
    # The tests have sessions of their own, which these signals do not reach.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: STOPPING.set())
    try:
        return _run(chosen, options.jobs)
    except KeyboardInterrupt:
        print("interrupted")
        return 130


def _is_chosen(mutant: Mutant, names: list[str]) -> bool:
    return not names or any(mutant.name.startswith(name) for name in names)


def _run(chosen: list[Mutant], jobs: int) -> int:
    print(f"{len(chosen)} mutants; testing the unmodified tree first", flush=True)
    if wrong := unmutated(chosen):
        print(wrong)
        print("the tests fail on the unmodified tree; fix them first")
        return 2
    by_lab = sorted(chosen, key=lambda mutant: mutant.lab)
    with ThreadPoolExecutor(max_workers=jobs) as pool:
        outcomes = []
        for outcome in pool.map(tried, (m for m in by_lab if not m.lab)):
            outcomes.append(_told(outcome))
    outcomes += [_told(tried(mutant)) for mutant in by_lab if mutant.lab]  # one lab at a time
    left = [o.mutant.name for o in outcomes if o.verdict is not Verdict.KILLED]
    print(f"{len(outcomes) - len(left)} of {len(outcomes)} killed", *left)
    return 1 if left else 0


def _told(outcome: Outcome) -> Outcome:
    how = "by " if outcome.verdict is Verdict.KILLED else ""
    print(
        f"{outcome.verdict:9} {outcome.mutant.name}: {how}{outcome.said} in {outcome.took_s:.1f} s",
        flush=True,
    )
    return outcome


if __name__ == "__main__":
    sys.exit(main())
