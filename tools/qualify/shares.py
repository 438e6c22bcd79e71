"""Divides the tests that a release run cannot always contain into shares, of which a seed selects
one. As a pytest plugin, it lists the collected tests."""

import hashlib
import json
from collections.abc import Iterable
from itertools import groupby
from pathlib import Path

import pytest

SHARES = 60
SHARED_CLUSTER = "tests/cluster"
OWN_LAB_WEIGHT = 3
"""The duration of a file with its own guests, relative to a test on the shared cluster."""


def number_of(name: str) -> int:
    """Returns a hash that is the same in every run."""
    return int.from_bytes(hashlib.sha256(name.encode()).digest())


def in_share(name: str, seed: int) -> bool:
    """Returns whether the seed selects a test or mutant. Adding others does not change that."""
    return number_of(name) % SHARES == seed % SHARES


def file_of(test: str) -> str:
    return test.partition("::")[0]


def uses_shared_cluster(test: str) -> bool:
    return file_of(test).rpartition("/")[0] == SHARED_CLUSTER


def guest_share(tests: Iterable[str], covered: set[str], seed: int) -> list[str]:
    """Returns a share of the guest tests, leaving out those that are `covered` by every run.

    A share consists of neighbours, because hashing would put several long tests into one. The tests
    of a file with its own guests build on each other, and stay together.
    """
    units = [
        unit
        for _, group in groupby(tests, lambda t: t if uses_shared_cluster(t) else file_of(t))
        if not covered.issuperset(unit := list(group))
    ]
    weights = [1 if uses_shared_cluster(unit[0]) else OWN_LAB_WEIGHT for unit in units]
    return [
        test
        for number, unit in enumerate(units)
        if sum(weights[:number]) * SHARES // sum(weights) == seed % SHARES
        for test in unit
    ]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--inventory", type=Path, help="write the tests and their needs as JSON")


def needs_of(item: pytest.Function) -> list[str]:
    """Returns the markers and the fixtures of a test. `lab` is the name of both."""
    markers = (mark.name for mark in item.iter_markers())
    return [*markers, *(f"fixture {name}" for name in sorted(set(item.fixturenames)))]


def pytest_collection_finish(session: pytest.Session) -> None:
    if path := session.config.getoption("inventory"):
        path.write_text(json.dumps({item.nodeid: needs_of(item) for item in session.items}))
