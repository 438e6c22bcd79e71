"""Stores the manager's records.

While the store is not writable, the manager continues with the last committed records.
"""

import gc
import logging

import msgspec

from vastskyd.manager.state.cluster_state import Transaction, read
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.api.views import WORST_MAX, ClusterStatus, Problem
from vastskyd.model.errors import DeviceError, NoSpaceError, UnreachableError
from vastskyd.ports.host import Clock
from vastskyd.ports.store import Store

log = logging.getLogger(__name__)


class RecordStore:
    """Loads and commits records.

    `error` is why the last commit failed, or empty. `waited_s` is the total duration of all
    commits.
    """

    def __init__(self, store: Store, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self.error = ""
        self._hint = ""
        self.waited_s = 0.0

    def load(self) -> Transaction:
        # Records have no reference cycles, but the garbage collector would scan them repeatedly.
        was_enabled = gc.isenabled()
        gc.disable()
        try:
            return Transaction(read(self._store.rows()))
        finally:
            if was_enabled:
                gc.enable()

    async def commit(self, transaction: Transaction) -> None:
        """Stores the changes durably. After NoSpaceError nothing was stored. After DeviceError and
        UnreachableError that is unknown, and the records must be loaded again."""
        began_s = self._clock.monotonic_s()
        try:
            await self._store.commit_in_thread(transaction.puts(), transaction.deletes())
        except (NoSpaceError, DeviceError, UnreachableError) as error:
            if not self.error:
                log.error("cannot write the manager's records: %s", error.message)
            self.error, self._hint = error.message, error.hint
            raise
        finally:
            self.waited_s += self._clock.monotonic_s() - began_s
        self.error = ""
        transaction.mark_committed()

    async def retry(self, state: Transaction) -> None:
        """Checks whether the store can be written again, by storing an unchanged record."""
        probe = Transaction(state)
        for record in state.generation.values():
            probe.delete(record)
            probe.put(record)
        await self.commit(probe)

    def with_error(self, status: ClusterStatus) -> ClusterStatus:
        if not self.error:
            return status
        message = f"manager {status.manager} cannot write its records: {self.error}"
        problem = Problem.of(ProblemKind.DATABASE, message, self._hint)
        return msgspec.structs.replace(
            status,
            health="critical",
            problems=(message, *status.problems),
            problem_count=status.problem_count + 1,
            worst_problems=(problem, *status.worst_problems[: WORST_MAX - 1]),
        )
