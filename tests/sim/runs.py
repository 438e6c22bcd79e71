"""Runs a simulation with the checks that apply to all of them."""

from collections.abc import Coroutine
from typing import Any, TypeVar

from tests.sim import full_pass, liveness
from vastskyd.simulator import loop

T = TypeVar("T")


def run(main: Coroutine[Any, Any, T], limit_s: float = loop.VIRTUAL_TIME_MAX_S) -> T:
    with full_pass.compared():
        return loop.run(liveness.watched(main), limit_s)
