"""The memory of the worker is locked, so it must stay small."""

import subprocess
import sys

PROGRAM = """
import asyncio, time
from functools import partial
from vastskyd.kernel import call_client, call_worker

def hold(content):
    time.sleep(0.05)  # so that each call gets a thread

def resident_mib(pid):
    with open(f"/proc/{pid}/status") as status:
        return int(status.read().split("RssAnon:")[1].split()[0]) >> 10

async def main(worker):
    async with call_client.CallClient(worker) as calls:
        for size in (0, 4 << 20):
            for act in [partial(hold, bytes(size))] * 3 + [partial(hold, b"")]:
                await asyncio.gather(*(calls.call(act, 60, "hold") for _ in range(4)))
            print(resident_mib(worker.pid))

asyncio.run(main(call_worker.start()))
"""


def test_large_buffers_are_returned() -> None:
    before, after = map(int, subprocess.check_output([sys.executable, "-c", PROGRAM]).split())
    assert after - before < 8


COLLECTING = """
import gc
import vastskyd.program
from vastskyd.kernel import call_worker

worker = call_worker.start()
gc.collect()
with open("/proc/self/smaps_rollup") as memory:
    print(int(memory.read().split("Private_Dirty:")[1].split()[0]) >> 10)
"""


def test_garbage_collection_does_not_copy_the_shared_modules() -> None:
    assert int(subprocess.check_output([sys.executable, "-c", COLLECTING])) < 6


def test_locked_memory_has_no_huge_pages() -> None:
    program = "from vastskyd.kernel.memory import hold_memory; hold_memory()\n"
    program += "print(open('/proc/self/status').read())"
    assert "THP_enabled:\t0" in subprocess.check_output([sys.executable, "-c", program], text=True)
