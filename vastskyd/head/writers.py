"""Kills the programs that write to a volume before its queued I/O fails.

Closed gates already fail their flushes. This frees the device, and keeps a program from relying on
a write that it never flushes.
"""

import asyncio
import logging

from vastskyd.head.planning.actions import EndWriters
from vastskyd.model.errors import VastskyError
from vastskyd.ports.host import Kernel
from vastskyd.ports.tasks import cancel_all

log = logging.getLogger(__name__)

_SLOW_SEARCH_S = 1.0


async def end_writers(kernel: Kernel, action: EndWriters) -> None:
    """Runs the action, and frees the extents of the local legs if its search is slow."""
    search = asyncio.create_task(action.run(kernel))
    try:
        await asyncio.wait((search,), timeout=_SLOW_SEARCH_S)
        for leg in () if search.done() else action.local:
            try:
                await kernel.dm.park_leg(leg)
            except VastskyError as error:  # a hung disk must not delay the removal
                log.warning("%s", error.message)
        await search
    finally:
        await cancel_all(search)
