"""Keeps a host with another cluster's volumes from joining or founding a cluster."""

import logging

from vastskyd.model.device_names import volume_dm_name
from vastskyd.model.errors import BusyError, DeviceError
from vastskyd.node.kernel import HostKernel

log = logging.getLogger(__name__)


async def refuse_foreign_volumes(kernel: HostKernel) -> None:
    """Raises BusyError if volumes of another cluster are attached here: the head role would
    remove them, even while in use. Closes the kernel's port."""
    try:
        devices = await kernel.dm.devices()
    except DeviceError as error:
        log.debug("assuming that no volumes are attached: %s", error.message)
        return
    finally:
        kernel.close()
    there = [each.name for each in devices if each.name.startswith(volume_dm_name(""))]
    if there:
        raise BusyError(
            f"volumes of this host's previous cluster are still attached: {', '.join(there)}",
            hint="if its state directory was lost, restore it; otherwise unmount them, stop"
            " vastskyd, and deactivate them with `vastskyd --let-go`",
        )
