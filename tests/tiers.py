"""Splits the cases of a test between the default tier and `long`."""

from collections.abc import Callable, Iterable
from typing import Any

import pytest

Select = Callable[[list[Any]], list[Any]]


def long_except(values: Iterable[Any], *defaults: Any) -> list[Any]:
    """Returns the values for `parametrize`, all but `defaults` marked `long`. A tuple holds the
    values of several arguments."""
    values = list(values)
    assert all(each in values for each in defaults), f"{defaults} not in {values}"
    return [
        pytest.param(
            *(each if isinstance(each, tuple) else (each,)),
            marks=() if each in defaults else pytest.mark.long,
        )
        for each in values
    ]


def regression_seeds(*seeds: int) -> list[Any]:
    """Returns `long` values for `parametrize` that have found faults. Every release runs them."""
    return [pytest.param(seed, marks=[pytest.mark.long, pytest.mark.regression]) for seed in seeds]


def mark_further_cases(cases: list[pytest.Function]) -> None:
    """Applies `@pytest.mark.default_cases(ID, ...)` to the cases of one test: all others become
    `long`. Unlike `long_except`, it can select combinations of several parameters."""
    marker = cases[0].get_closest_marker("default_cases")
    if marker is None:
        return
    known = {case.callspec.id for case in cases if not case.get_closest_marker("long")}
    assert known >= set(marker.args), f"{cases[0].originalname}: {marker.args} not in {known}"
    for case in cases:
        if case.callspec.id not in marker.args:
            case.add_marker(pytest.mark.long)


def _middle(cases: list[Any]) -> list[Any]:
    return cases[len(cases) // 2 :][:1]


# For cases that are known only at run time: the test iterates over `select(cases)`.
sweep = pytest.mark.parametrize("select", long_except([_middle, list], _middle), ids=["one", "all"])
