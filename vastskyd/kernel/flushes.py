"""Completes flushes on this host for NBD devices whose server flushes every write.

The devices above must still accept flushes and FUA: a leg can get a write-back path at any time,
and then resubmits its queued writes. That rules out clearing the connection's flags instead.
"""

import contextlib
from collections.abc import Iterable, Iterator

from vastskyd.kernel import sysfs

_OMITTED, _SENT = "write through", "write back"


def omit(name: str) -> None:
    """Stops sending flushes to the device with this kernel name. A failure only costs speed."""
    with contextlib.suppress(OSError):
        sysfs.write_attribute(sysfs.BLOCK / name / "queue/write_cache", _OMITTED)


@contextlib.contextmanager
def sent(names: Iterable[str]) -> Iterator[None]:
    """Undoes `omit` while a table over these devices is loaded. Before Linux 6.11, the table would
    inherit it (dm_table_supports_flush in drivers/md/dm-table.c)."""
    with contextlib.ExitStack() as afterwards:
        for name in names:
            queue = sysfs.BLOCK / name / "queue"
            state = sysfs.attribute(queue / "write_cache"), sysfs.attribute(queue / "fua")
            if name.startswith("nbd") and state == (_OMITTED, "1"):
                sysfs.write_attribute(queue / "write_cache", _SENT)
                afterwards.callback(omit, name)
        yield
