"""Chooses the event loop. uvloop is faster, but Fedora does not package it."""

import asyncio
from collections.abc import Coroutine
from typing import Any


def run(main: Coroutine[Any, Any, None]) -> None:
    try:
        from uvloop import new_event_loop  # noqa: PLC0415
    except ImportError:
        factory = None
    else:
        factory = new_event_loop
    with asyncio.Runner(loop_factory=factory) as runner:
        runner.run(main)
