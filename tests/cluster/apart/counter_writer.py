"""Runs in a guest: `counter_writer.py PATH LOG` writes a counter to the start of PATH with
synchronous direct I/O, and appends each acknowledged value to LOG."""

import mmap
import os
import sys
import time

# It leaves an emulated host CPU time, and is shorter than the delay after which md marks an array
# clean. The next write then reaches the local leg before anything else waits.
PAUSE_S = 0.15


def main(path, log):
    block, descriptor = mmap.mmap(-1, 4096), os.open(path, os.O_RDWR | os.O_DIRECT | os.O_DSYNC)
    os.preadv(descriptor, [block], 0)
    count = int(block[:20]) if block[:20].isdigit() else 0
    with open(log, "a", buffering=1) as acknowledged:
        while True:
            count += 1
            text = f"{count:020d} {log}\n".encode()
            block[: len(text)] = text
            os.pwrite(descriptor, block, 0)
            print(count, file=acknowledged)
            time.sleep(PAUSE_S)


if __name__ == "__main__":
    main(*sys.argv[1:])
