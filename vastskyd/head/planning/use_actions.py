"""Defines the actions on the devices of shared volumes."""

from vastskyd.head.planning.actions import DeviceAction, EndWriters
from vastskyd.model.device_names import LinkName, UseName
from vastskyd.ports.devicemapper import LinearTarget
from vastskyd.ports.host import Kernel


class SetUpLink(DeviceAction, frozen=True):
    """Creates the link or gives it another path, to which its queued I/O is then sent."""

    name: LinkName
    path: str
    size_bytes: int

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.ensure_leg(self.name, (self.path,), self.size_bytes)


class ReloadLink(SetUpLink, frozen=True):
    """Reloads a link that drops the flushes for its path."""


class SuspendLink(DeviceAction, frozen=True):
    """Suspends a link whose path is gone, until SetUpLink or FailLink. Otherwise dm-multipath would
    occupy a CPU with resubmitting its queued I/O (__multipath_queue_bio in drivers/md/dm-mpath.c).
    """

    name: LinkName

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.suspend_leg(self.name)


class RetryLink(DeviceAction, frozen=True):
    """Sends the queued I/O to the link's path again."""

    name: LinkName

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.retry_leg(self.name)


class PassErrors(DeviceAction, frozen=True):
    """Fails the link's queued I/O. It queues again after SetUpLink."""

    name: LinkName

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.stop_queueing(self.name)


class FailLink(DeviceAction, frozen=True):
    """Makes all I/O of the link fail for good, including queued I/O."""

    name: LinkName

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.replace_with_error(self.name.dm_name())


class RemoveLink(DeviceAction, frozen=True):
    name: LinkName

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.remove(self.name.dm_name())


class MapUse(DeviceAction, frozen=True):
    """Resizes the device that programs use."""

    name: UseName
    dm_name: str
    link: str
    size_bytes: int
    for_guest: bool

    async def run(self, kernel: Kernel) -> None:
        parts = (LinearTarget(self.link, 0, self.size_bytes),)
        uuid = self.name.dm_uuid(for_guest=self.for_guest)
        await kernel.dm.ensure_linear(self.dm_name, uuid, parts, public=True)


class CreateUse(MapUse, frozen=True):
    """Creates that device, and waits until it can be opened by its name."""


class ReloadUse(DeviceAction, frozen=True):
    """Repeats the `mapping` of the device that programs use, because that device or its alignment
    filter drops the flushes for the link at `path`."""

    path: str
    mapping: DeviceAction

    async def run(self, kernel: Kernel) -> None:
        await self.mapping.run(kernel)


class FailBase(DeviceAction, frozen=True):
    """Frees the devices below a base by giving it a table that fails.

    The head's own link keeps it as a failed path until there is another. A link without any path
    would do as well, but before Linux 6.11 it ignores flushes (dm_table_supports_flush in
    drivers/md/dm-table.c).
    """

    dm_name: str

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.replace_with_error(self.dm_name)


class ReleaseBase(FailBase, frozen=True):
    """Takes the base from the head's own `link` for a hand-over.

    The link's programs continue on the next head, where their flushes cannot reach what they wrote
    here. So that is flushed now, and if the flush fails they must not continue.
    """

    link: LinkName

    async def run(self, kernel: Kernel) -> None:
        await kernel.dm.hold_leg(self.link)
        if not await kernel.dm.flush(self.dm_name):
            await EndWriters(self.dm_name).run(kernel)
            await FailLink(self.link).run(kernel)
        await super().run(kernel)
        await SuspendLink(self.link).run(kernel)
