"""Declares what the D-Bus service needs from the rest of vastskyd."""

from typing import Protocol

from vastskyd.model.api import requests, views
from vastskyd.model.record import Record


class Cluster(Protocol):
    """Gives access to the manager and to this host. Methods raise the errors of model.errors."""

    async def forward(self, request: Record) -> Record:
        """Sends one of methods.ADMIN_REQUESTS to the manager and returns the answer.

        Raises UnreachableError if the manager does not answer in time, and ConflictError if this
        host is not in a cluster.
        """

    async def init(self, request: requests.InitCluster) -> views.Initialised: ...

    async def join(self, request: requests.JoinCluster) -> views.Initialised: ...

    async def list_changes(self, request: requests.ListChanges) -> views.ChangeList:
        """Lists the changed ranges of a volume that is attached to this host."""

    async def load_key(self, request: requests.LoadKey) -> views.LoadedKey: ...

    async def take_over(self, request: requests.TakeOver) -> views.Takeover: ...

    async def fence_node(self, request: requests.FenceNode) -> views.FenceTest: ...

    def local(self) -> views.LocalView:
        """Returns the state of this host, without asking the manager."""

    async def changed(self) -> None:
        """Waits until the result of `local` may have changed since the last call of `changed`."""
