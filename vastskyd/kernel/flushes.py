"""Completes flushes on this host for NBD devices whose server flushes every write.

The devices above must still accept flushes and FUA: a leg can get a write-back path at any time,
and then resubmits its queued writes. That rules out clearing the connection's flags instead.
"""

import contextlib
import os
import re

from vastskyd.kernel import sysfs

# In older kernels, the leg inherits the setting (drivers/md/dm-table.c, dm_table_supports_flush).
_SAFE_FROM = (6, 11)


def omit(name: str) -> None:
    """Stops sending flushes to the device with this kernel name. A failure only costs speed."""
    if tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= _SAFE_FROM:
        with contextlib.suppress(OSError):
            sysfs.write_attribute(sysfs.BLOCK / name / "queue/write_cache", "write through")
