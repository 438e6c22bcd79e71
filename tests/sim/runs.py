"""Runs a simulation with the checks that apply to all of them."""

import functools
import inspect
from collections.abc import Callable, Coroutine
from typing import Any

from tests.sim import full_pass, host_passes, liveness
from vastskyd.simulator import loop


def run[T](main: Coroutine[Any, Any, T], limit_s: float = loop.VIRTUAL_TIME_MAX_S) -> T:
    with full_pass.compared(), host_passes.compared():
        return loop.run(liveness.watched(main), limit_s)


def decorator(runner: Callable[..., object]) -> Callable[..., Any]:
    """Turns `runner(body, ...)` into a decorator for tests that are such a body. Their first
    parameter receives the cluster, and pytest supplies the others."""

    def simulated(*arguments: Any, **options: Any) -> Any:
        def decorate(body: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
            @functools.wraps(body)
            def test(*values: Any, **named: Any) -> None:
                runner(lambda cluster: body(cluster, *values, **named), *arguments, **options)

            _, *others = inspect.signature(body).parameters.values()
            test.__signature__ = inspect.Signature(others)
            return test

        return decorate

    return simulated
