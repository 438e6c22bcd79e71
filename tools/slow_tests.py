"""Rewrites tests/slow.txt from the durations of the last ./run test and ./run test --slow."""

import argparse
from collections.abc import Iterable, Mapping
from itertools import groupby
from pathlib import Path
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parent.parent
SLOW_TESTS = ROOT / "tests/slow.txt"
REPORTS = [ROOT / "build/test-fast.xml", ROOT / "build/test-slow.xml"]
SLOW_S = 0.6
ALWAYS_FIRST = ("tests/test_house.py",)  # lint and types


def durations(reports: Iterable[Path]) -> dict[str, float]:
    """Returns the seconds of each test in JUnit files, by its pytest ID."""
    cases = (case.attrib for each in reports for case in ElementTree.parse(each).iter("testcase"))
    return {f"{c['classname'].replace('.', '/')}.py::{c['name']}": float(c["time"]) for c in cases}


def slow_tests(seconds: Mapping[str, float]) -> list[str]:
    """Returns the slow tests, except the fastest test of each file."""
    slow = []
    for file, tests in groupby(sorted(seconds), lambda test: test.partition("::")[0]):
        if file not in ALWAYS_FIRST:
            slow += [t for t in sorted(tests, key=seconds.__getitem__)[1:] if seconds[t] > SLOW_S]
    return sorted(slow)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("reports", nargs="*", type=Path, default=REPORTS, help="JUnit files")
    measured = durations(parser.parse_args().reports)
    chosen = slow_tests(measured)
    SLOW_TESTS.write_text("".join(f"{test}\n" for test in chosen))
    share = sum(measured[test] for test in chosen) / sum(measured.values())
    print(f"{len(chosen)} of {len(measured)} tests are slow, and take {share:.0%} of the time")
