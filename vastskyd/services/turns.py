"""Orders the starts and stops of served volumes while the CPUs are saturated, as in a failover.

Starts that share a CPU all end late. In turn, the first ends much earlier, and a volume that waits
for its stop still serves its clients. systemd also has less work, because it sends each change of
a unit to every running systemctl.
"""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

# Other programs can also saturate the CPUs, while a start waits for a disk or for its service.
TURN_S = 10.0
POLL_S = 0.1
# Well below the time after which another head takes the address of one that is cut off.
STOP_PATIENCE_S = 5.0
# Below the time for which a shutdown waits for a move without progress.
STOP_WAIT_MAX_S = 20.0


class Turns:
    def __init__(self, proc: Path, cpus: int = 0) -> None:
        self._stat = proc / "stat"
        self._at_once = (cpus or os.process_cpu_count() or 1) + 1
        self._queue = asyncio.Lock()
        self._ends_s: list[float] = []
        self._stops: set[asyncio.Timeout] = set()

    @asynccontextmanager
    async def turn(self, *, is_stop: bool = False) -> AsyncIterator[None]:
        clock = asyncio.get_running_loop().time
        await (self._wait_while_turns_end() if is_stop else self._wait())
        self._ends_s.append(end_s := clock() + TURN_S)
        try:
            yield
        finally:
            self._ends_s.remove(end_s)
        for patience in self._stops:
            if not patience.expired():
                patience.reschedule(clock() + STOP_PATIENCE_S)

    async def _wait_while_turns_end(self) -> None:
        """A waiting volume keeps its address. If the others hang, this head may be cut off, and the
        next one is about to add that address."""
        with suppress(TimeoutError):
            async with (
                asyncio.timeout(STOP_WAIT_MAX_S),
                asyncio.timeout(STOP_PATIENCE_S) as patience,
            ):
                self._stops.add(patience)
                try:
                    await self._wait()
                finally:
                    self._stops.remove(patience)

    async def _wait(self) -> None:
        """Waits until few other volumes have a turn, or until a CPU has been mostly idle."""
        clock = asyncio.get_running_loop().time
        async with self._queue:
            while sum(clock() < end_s for end_s in self._ends_s) >= self._at_once:
                began_s, idle_s = clock(), self._idle_s()
                await asyncio.sleep(POLL_S)
                if self._idle_s() - idle_s > (clock() - began_s) / 2:
                    break

    def _idle_s(self) -> float:
        """Returns the time that all CPUs have spent idle, waiting for I/O, or on programs with a
        low priority, which give way to a start (proc_stat(5))."""
        try:
            with self._stat.open("rb") as lines:
                nice, _, idle, iowait = map(int, lines.readline().split()[2:6])
        except OSError:
            return 0.0
        return (nice + idle + iowait) / os.sysconf("SC_CLK_TCK")
