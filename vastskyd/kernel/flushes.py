"""Completes flushes on this host for NBD devices whose server flushes every write.

The devices above must still accept flushes and FUA: a leg can get a write-back path at any time,
and then resubmits its queued writes. That rules out clearing the connection's flags instead.
"""

import contextlib

from vastskyd.kernel import modules, queue_settings

# In older kernels, the leg inherits the setting (drivers/md/dm-table.c, dm_table_supports_flush).
_SAFE_FROM = (6, 11)


def omit(name: str) -> None:
    """Stops sending flushes to the device with this kernel name. A failure only costs speed."""
    if modules.kernel_version() >= _SAFE_FROM:
        with contextlib.suppress(OSError):
            queue_settings.write(name, "write_cache", "write through")
