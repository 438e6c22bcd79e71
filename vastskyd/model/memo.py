"""Caches the result of the last call of a pure function."""

from collections.abc import Callable


class Memo[**P, R]:
    """Calls `function` only if an argument differs from the last call, and returns its result.

    >>> length = Memo(len)
    >>> length("abc"), length("abc")
    (3, 3)
    """

    def __init__(self, function: Callable[P, R]) -> None:
        self._function = function
        self._last: tuple[object, R] | None = None

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        if self._last is None or self._last[0] != (args, kwargs):
            self._last = (args, kwargs), self._function(*args, **kwargs)
        return self._last[1]
