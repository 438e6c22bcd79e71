"""Defines the uses of shared volumes. A use is one host's access, from its attach to its detach."""

from enum import StrEnum
from typing import Final

from vastskyd.model.ids import NodeId
from vastskyd.model.record import SparseRecord

USERS_MAX: Final = 16


class UseState(StrEnum):
    PENDING = "pending"  # waits until no revoked use can write any more
    ATTACHING = "attaching"
    ATTACHED = "attached"
    DETACHING = "detaching"
    REVOKED = "revoked"  # has ended, but the head may still execute its requests


class Use(SparseRecord):
    """A host's access to a shared volume. `number` is never reused, so the queued writes of an
    earlier use cannot reach the volume through a later one."""

    node: NodeId
    number: int
    state: UseState = UseState.ATTACHED

    @property
    def has_access(self) -> bool:
        """Whether its host and the head know of it."""
        return self.state not in (UseState.PENDING, UseState.REVOKED)
