"""Makes md repair the bad blocks of a running raid1 array.

These functions may sleep in the kernel, so run them through kernel/call_client.py.
"""

import mmap
import os
from contextlib import suppress

from vastskyd.kernel import direct_io
from vastskyd.kernel.direct_io import BLOCK_BYTES
from vastskyd.model.ranges import Range
from vastskyd.model.units import MIB


def reread(device: str, ranges: tuple[Range, ...]) -> None:
    """md logs only the first lost block of a request (fix_read_error), so single blocks follow."""
    with direct_io.opened(device, os.O_RDONLY | os.O_DIRECT) as fd:
        for size in (MIB, BLOCK_BYTES):
            for start, end in ranges:
                for at in range(start, end, size):
                    with mmap.mmap(-1, min(size, end - at)) as buffer, suppress(OSError):
                        os.preadv(fd, [buffer], at)
