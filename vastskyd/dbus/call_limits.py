"""Limits the size of calls, and their concurrency per connection, per user and in total."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from vastskyd.dbus.errors import ProtocolError

LENGTH_MAX_BYTES = 65536  # of calls and signals; the bus itself allows 32 MiB
MAX_CALLS = 256
MAX_CALLS_EACH = 32  # of one connection, except root's
MAX_CALLS_USER = MAX_CALLS // 4
MAX_CALLS_USERS = MAX_CALLS - MAX_CALLS // 4  # of all users except root; the rest is root's


class CallLimits:
    """Counts the running calls, and raises ProtocolError for a call above a limit.

    A call is counted for its connection when it arrives, and for its user as soon as the bus has
    returned the uid. Until then, the caller may be root.
    """

    def __init__(self) -> None:
        self._arrived: Counter[str] = Counter()
        self._by_connection: Counter[str] = Counter()
        self._by_user: Counter[int] = Counter()
        self._without_root = 0

    def begin(self, connection: str) -> None:
        """Counts a call of the connection until `end`."""
        _check_connection(self._arrived[connection], MAX_CALLS)
        self._arrived[connection] += 1

    def end(self, connection: str) -> None:
        _decrement(self._arrived, connection)

    @contextmanager
    def user_call(self, connection: str, uid: int, *, is_root: bool) -> Iterator[None]:
        """Counts a call of the user during the context. `is_root`: the user is trusted."""
        if not is_root:
            _check_connection(self._by_connection[connection], MAX_CALLS_EACH)
        self._check(uid, is_root=is_root)
        self._by_connection[connection] += 1
        self._by_user[uid] += 1
        self._without_root += not is_root
        try:
            yield
        finally:
            _decrement(self._by_connection, connection)
            _decrement(self._by_user, uid)
            self._without_root -= not is_root

    def _check(self, uid: int, *, is_root: bool) -> None:
        if not is_root and self._by_user[uid] >= MAX_CALLS_USER:
            raise _too_many(
                f"{MAX_CALLS_USER} calls from uid {uid}; stop this user's programs that wait for"
                " jobs, or wait for their replies"
            )
        full = self._by_user.total() >= MAX_CALLS
        if full or (not is_root and self._without_root >= MAX_CALLS_USERS):
            raise _too_many("too many calls; try again soon" + ("" if is_root else ", or as root"))


def _check_connection(calls: int, limit: int) -> None:
    if calls >= limit:
        raise _too_many(f"{limit} calls from this connection; wait for their replies")


def _decrement[K](counter: Counter[K], key: K) -> None:
    counter[key] -= 1
    if not counter[key]:
        del counter[key]  # otherwise entries of closed connections would accumulate


def _too_many(reason: str) -> ProtocolError:
    return ProtocolError("LimitsExceeded", f"vastskyd is already handling {reason}")
