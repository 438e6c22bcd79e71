"""Notices hosts that run another history of the cluster, and cannot rejoin because one side does
not admit the other."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

from vastskyd.model.errors import RivalError
from vastskyd.model.ids import NodeId

# A recovered cluster asks its missing hosts every few seconds.
_REMEMBERED_S = 30.0


class RivalHosts:
    def __init__(self) -> None:
        self._met_s: dict[NodeId, float] = {}

    @contextmanager
    def handshake(self, node: NodeId) -> Iterator[None]:
        """Encloses either side of a handshake with an authenticated node."""
        try:
            yield
        except RivalError:
            self._met_s = {each: self._met_s[each] for each in self.recent()}
            self._met_s[node] = asyncio.get_running_loop().time()
            raise

    def recent(self) -> list[NodeId]:
        return [
            node
            for node, at_s in self._met_s.items()
            if asyncio.get_running_loop().time() - at_s < _REMEMBERED_S
        ]
