"""Lists this host's disks and exports for a rebuild of the manager's database."""

import msgspec

from vastskyd.model.device_names import export_key
from vastskyd.model.errors import BusyError
from vastskyd.model.protocol.host_inventory import (
    ExportInventory,
    ExportServerInventory,
    HostInventory,
)
from vastskyd.ports.transport import Target
from vastskyd.storage.enrolled_disks import EnrolledDisks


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
    )
