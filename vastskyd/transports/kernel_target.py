"""Exports extents with the kernel's targets, one target per extent.

vastskyd stores nothing about them: configfs shows what is exported, and to whom. The targets keep
running when vastskyd stops.
"""

import asyncio
from functools import partial
from typing import Protocol

from vastskyd.kernel.call_client import Calls
from vastskyd.model.errors import BusyError, ConflictError, LateError, NotFoundError
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.ports.transport import Export, Runner
from vastskyd.transports.kernel_modules import TargetModules, load

CALL_TIMEOUT_S = 5.0
# The same timeouts as for an NBD server.
DRAIN_TIMEOUT_S = 10.0
END_PATHS_S = 3.0


class TargetSetup(Protocol):
    """Sets up the targets of one transport in configfs. Implemented by a module.

    The functions sleep until the requests that a target accepted have completed, so they run in the
    worker process for kernel calls.
    """

    @property
    def MODULES(self) -> TargetModules: ...  # noqa: N802 - a constant of the module

    def exports(self, extent: ExtentId | None = None) -> tuple[Export, ...]:
        """Returns all exports, or an extent's. One that was not set up completely has no name."""

    def is_unused(self, extent: ExtentId, epoch: int) -> bool:
        """Returns whether the target is known to have no connection and no request."""

    def served_device(self, extent: ExtentId, epoch: int) -> str: ...

    def serve(self, export: Export, device: str) -> None: ...

    def remove(self, extent: ExtentId, epoch: int) -> None:
        """Closes the target's connections and removes it, even if it is only partly set up.

        Returns when all of their requests have completed.
        """


class KernelTarget:
    def __init__(self, setup: TargetSetup, calls: Calls, run: Runner) -> None:
        self._setup = setup
        self._calls = calls
        self._run = run
        self._adding = asyncio.Lock()

    async def exports(self, extent: ExtentId | None = None) -> tuple[Export, ...]:
        if not self._setup.MODULES.are_loaded():
            return ()
        what = f"list the {self._setup.MODULES.what}"
        act = partial(self._setup.exports, extent)
        return await self._calls.call(act, CALL_TIMEOUT_S, what, exclusive_key=what)

    async def add(self, export: Export, device: str, *, unaligned: bool = False) -> None:
        """Serves the device to the head. Raises ConflictError if another epoch is served."""
        async with self._adding:
            await load(self._setup.MODULES, self._run)
            for other in await self.exports(export.extent):
                if other == export:
                    return
                if other.name:
                    raise ConflictError(
                        f"extent {export.extent} is served to {other.head} at epoch {other.epoch}",
                        hint="remove that export first",
                    )
                await self._remove(other, DRAIN_TIMEOUT_S)  # left by an interrupted add
            await self._serve(export, device)

    async def remove(self, head: NodeId, extent: ExtentId) -> None:
        for export in await self.exports(extent):
            if export.head in (head, ""):
                await self._remove(export, DRAIN_TIMEOUT_S)

    async def remove_all(self) -> None:
        """Removes all exports at once. Raises an error if that fails for one, after the others."""
        removing = (self._remove(export, END_PATHS_S) for export in await self.exports())
        ended = await asyncio.gather(*removing, return_exceptions=True)
        for error in ended:
            if error is not None:
                raise error

    async def end_paths(
        self, head: NodeId, extent: ExtentId, epoch: int, *, write_back: bool = False
    ) -> None:
        """Replaces the target with a new one, unless it is unused.

        On a timeout, the old one is still removed, and the storage role adds the export again.
        """
        for export in await self.exports(extent):
            if (export.head, export.epoch) == (head, epoch):
                is_ready = export.name and not self._calls.at_work(_key(export))
                if is_ready and self._setup.is_unused(extent, epoch):
                    return
                device = self._setup.served_device(extent, epoch)
                try:
                    await self._remove(export, END_PATHS_S)
                except LateError as error:
                    raise BusyError(
                        f"the requests of extent {extent} still wait on the disk after"
                        f" {END_PATHS_S:g} s",
                        hint=error.hint,
                    ) from error
                await self._serve(export, device)
                return
        raise NotFoundError(f"extent {extent} is not served to {head} at epoch {epoch}")

    async def _serve(self, export: Export, device: str) -> None:
        what = f"serve extent {export.extent} by {export.transport.label}"
        act = partial(self._setup.serve, export, device)
        await self._calls.call(act, DRAIN_TIMEOUT_S, what, exclusive_key=_key(export))

    async def _remove(self, export: Export, within_s: float) -> None:
        what = f"remove the {export.transport.label} target of extent {export.extent}"
        act = partial(self._setup.remove, export.extent, export.epoch)
        await self._calls.call(act, within_s, what, exclusive_key=_key(export))


def _key(export: Export) -> str:
    return f"{export.transport}-target-{export.extent}"
