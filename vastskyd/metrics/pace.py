"""Yields to the event loop while a large set of metrics is generated."""

import asyncio
import time
from collections.abc import AsyncGenerator, Callable

from vastskyd.model.metrics import Family, Steps

Families = Callable[[], AsyncGenerator[Family]]
"""Generates the metric families for one scrape."""

# The event loop is blocked for this long, plus one step and the rendering of one family.
_SLICE_S = 0.005


async def paced(steps: Steps) -> AsyncGenerator[Family]:
    """Yields the families that `steps` generates. After each time slice it sleeps equally long and
    sends True to `steps`, whose state may then be stale."""
    began_s = time.monotonic()
    paused: bool | None = None
    while True:
        try:
            made = steps.send(paused)
        except StopIteration:
            return
        paused = False
        if made is not None:
            yield made
        if time.monotonic() - began_s > _SLICE_S:
            await asyncio.sleep(_SLICE_S)
            began_s, paused = time.monotonic(), True
