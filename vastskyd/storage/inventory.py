"""Lists this host's disks and exports for a rebuild of the manager's database."""

import asyncio
from contextlib import suppress

import msgspec

from vastskyd.model.errors import BusyError, DeviceError, NotFoundError
from vastskyd.model.export_names import export_key
from vastskyd.model.protocol.host_inventory import (
    ExportInventory,
    ExportServerInventory,
    HostInventory,
)
from vastskyd.model.protocol.peer_requests import ReadSuperblocks, Superblocks
from vastskyd.ports.disks import Disks
from vastskyd.ports.transport import Target
from vastskyd.storage.enrolled_disks import EnrolledDisks

# Less than the manager waits, so that one slow disk does not fail its host's whole inventory.
_SUPERBLOCKS_S = 15.0


async def with_storage(
    inventory: HostInventory, enrolled: EnrolledDisks, target: Target
) -> HostInventory:
    if not enrolled.scanned:
        raise BusyError("this host has not scanned its disks yet", hint="try again in a moment")
    servers = [
        ExportServerInventory(
            head=each.head, port=each.port, addresses=each.addresses, encryption=each.encryption
        )
        for each in await target.running()
    ]
    exports = [
        ExportInventory(
            head=each.head,
            extent=each.extent,
            epoch=each.epoch,
            export_key=export_key(each.extent, each.name),
            transport=each.transport,
        )
        for each in await target.exports()
    ]
    return msgspec.structs.replace(
        inventory,
        disks=enrolled.inventory(),
        unreadable=enrolled.foreign(),
        servers=tuple(servers),
        exports=tuple(exports),
        witnessed=enrolled.lineage.witnessed if enrolled.lineage else (),
    )


async def superblocks(
    request: ReadSuperblocks, enrolled: EnrolledDisks, disks: Disks
) -> Superblocks:
    disk, members = enrolled.all().get(request.disk), {}
    if disk is None:
        raise NotFoundError(f"disk {request.disk} is no longer in this host")
    records = [each for each in disk.description.extents if each.volume == request.volume]
    with suppress(TimeoutError):
        async with asyncio.timeout(_SUPERBLOCKS_S):
            for record in records:
                with suppress(DeviceError):
                    if member := await disks.read_member(disk.path, record.offset_bytes):
                        members[record.id] = member
    return Superblocks(members=members)
