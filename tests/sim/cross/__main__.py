"""`python -m tests.sim.cross [PATTERN]`: runs the cells whose SETUP/STATE/OPERATION matches, and
prints the outcome of each."""

import argparse
import logging
import re
import sys
import traceback
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from multiprocessing import get_context

from tests.sim.cross.cell import Cell, cells, run
from tests.sim.cross.cover import ALL_PAIRS, RELEASE_PAIRS, cover

_COVERS = {"all": ALL_PAIRS, "release": RELEASE_PAIRS}


def _attempt(cell: Cell, seed: int, verbose: bool) -> tuple[bool, str]:
    try:
        outcome = run(cell, seed)
    except Exception as error:  # noqa: BLE001 - the other cells still run
        return False, f"{cell}: FAILED: {traceback.format_exc() if verbose else repr(error)[:300]}"
    return True, f"{cell}: {outcome.result}: {outcome.message}"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.sim.cross")
    parser.add_argument("pattern", nargs="?", default="", help="a regular expression")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument(
        "--pairs",
        choices=_COVERS,
        help="only a selection with all pairs of setup, state and operation; or, for a release,"
        " with those of state and operation",
    )
    parser.add_argument(
        "--part", type=int, nargs=2, default=(1, 1), metavar=("K", "N"), help="only part K of N"
    )
    parser.add_argument("--jobs", type=int, default=1, help="the number of processes")
    parser.add_argument("--verbose", action="store_true", help="show logs and tracebacks")
    options = parser.parse_args()
    logging.basicConfig(level=logging.INFO if options.verbose else logging.CRITICAL + 1)
    selection = cover(options.seed, _COVERS[options.pairs]) if options.pairs else cells()
    chosen = [cell for cell in selection if re.search(options.pattern, str(cell))]
    part, parts = options.part
    if not 1 <= part <= parts:
        parser.error("--part needs 1 <= K <= N")
    if not (chosen := chosen[part - 1 :: parts]):
        parser.error("no cell matches the pattern")
    attempt, passed = partial(_attempt, seed=options.seed, verbose=options.verbose), 0
    with ProcessPoolExecutor(options.jobs, mp_context=get_context("fork")) as pool:
        for has_passed, line in pool.map(attempt, chosen):
            passed += has_passed
            print(line, flush=True)
    print(f"{passed} passed, {len(chosen) - passed} failed")
    return int(passed < len(chosen))


if __name__ == "__main__":
    sys.exit(main())
