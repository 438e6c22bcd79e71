"""Implements `vastskyd --let-go`."""

from pathlib import Path

from vastskyd.head.shutdown import HeadShutdown
from vastskyd.kernel import subprocesses
from vastskyd.kernel.call_client import Calls
from vastskyd.kernel.clock import SystemClock
from vastskyd.node.kernel import HostKernel
from vastskyd.node.shutdown.departure import is_shutting_down
from vastskyd.node.transports import end_kernel_targets, shorten_timeouts


async def let_go(calls: Calls) -> None:
    """Deactivates this host's volumes at shutdown, after vastskyd has stopped. If an administrator
    runs it without a shutdown, this host's disks stay exported."""
    kernel = HostKernel(calls, Path("/nonexistent"))
    try:
        if await is_shutting_down():
            await shorten_timeouts(calls)
            await end_kernel_targets(calls, subprocesses.run)
        await HeadShutdown(kernel, SystemClock()).run()
    finally:
        kernel.close()
