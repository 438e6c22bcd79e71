"""`python -m tools.mutants`: disables one safety mechanism at a time, and runs its tests.

A mutant is killed when an assertion fails. A surviving mutant reveals an untested guarantee, and a
stale one no longer matches the source.
"""

import argparse
import signal
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tools.mutants.mutant import Mutant
from tools.mutants.runner import STOPPING, Copies, Outcome, Verdict, tried, unmutated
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
    if unknown := [name for name in options.only if not _named([name])]:
        parser.error(f"there is no mutant {', '.join(unknown)}")
    chosen = _named(options.only or [""])
    if options.list:
        for mutant in chosen:
            print(f"{mutant.name:40} {'lab ' if mutant.lab else ''}{mutant.off}")
        return 0
    in_guests = [name for name in options.only if all(m.lab for m in _named([name]))]
    if in_guests and not options.lab:
        parser.error(f"add --lab to run {', '.join(in_guests)} in guests")
    chosen = [m for m in chosen if options.lab or not m.lab]
    # The tests have sessions of their own, which these signals do not reach.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: STOPPING.set())
    try:
        with tempfile.TemporaryDirectory(prefix="vastsky-mutants-") as directory:
            return _run(Copies(Path(directory)), chosen, options.jobs)
    except KeyboardInterrupt:
        print("interrupted")
        return 130


def _named(names: list[str]) -> list[Mutant]:
    """Returns the mutants with these names. A name that no mutant has is a prefix."""
    prefixes = tuple(set(names) - {mutant.name for mutant in MUTANTS})
    return [m for m in MUTANTS if m.name in names or m.name.startswith(prefixes)]


def _run(copies: Copies, chosen: list[Mutant], jobs: int) -> int:
    print(f"{len(chosen)} mutants", flush=True)
    attempt = partial(tried, copies)
    with ThreadPoolExecutor(max_workers=jobs) as pool:
        outcomes = [_told(each) for each in pool.map(attempt, (m for m in chosen if not m.lab))]
        # One lab at a time. The pool's threads own the copies.
        outcomes += [_told(pool.submit(attempt, m).result()) for m in chosen if m.lab]
        killed = [each for each in outcomes if each.verdict is Verdict.KILLED]
        print("repeating the tests on the unmodified tree", flush=True)
        if wrong := pool.submit(unmutated, copies, killed).result():
            print(wrong)
            print("the tests fail on the unmodified tree; fix them first")
            return 2
    left = [each.mutant.name for each in outcomes if each.verdict is not Verdict.KILLED]
    print(f"{len(killed)} of {len(outcomes)} killed", *left)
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
