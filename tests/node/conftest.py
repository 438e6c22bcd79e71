"""The fixtures of tests/peers: hosts that talk over real sockets."""

from tests.idle_time_loop import pytest_asyncio_loop_factories
from tests.peers.conftest import ca, lab, nothing_leaks

__all__ = ["ca", "lab", "nothing_leaks", "pytest_asyncio_loop_factories"]
