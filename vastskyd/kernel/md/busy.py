"""Retries the changes that md refuses while its recovery check is pending.

After most changes of an array, md marks it as syncing until a worker has found nothing to do
(drivers/md/md.c, md_check_recovery and md_start_sync, in Linux 7.3). `sync_action` can show "idle"
meanwhile, so there is no state to wait for.
"""

import errno
import time
from collections.abc import Callable

TIMEOUT_S = 2.0
_RETRY_S = 0.02


def retry(act: Callable[[], None]) -> None:
    """Runs `act`, and repeats it for TIMEOUT_S while it fails with EBUSY. Sleeps, so run it through
    kernel/call_client.py."""
    deadline_s = time.monotonic() + TIMEOUT_S
    while True:
        try:
            return act()
        except OSError as error:
            if error.errno != errno.EBUSY or time.monotonic() > deadline_s:
                raise
        time.sleep(_RETRY_S)
