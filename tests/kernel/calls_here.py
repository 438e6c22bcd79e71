"""Runs kernel calls in the test's own process."""

from collections.abc import Callable


class CallsHere:
    async def call[T](
        self, act: Callable[[], T], timeout_s: float, what: str, *, exclusive_key: str = ""
    ) -> T:
        return act()

    def at_work(self, exclusive_key: str) -> bool:
        return False
