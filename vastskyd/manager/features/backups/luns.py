"""Gives a deleted LUN its number and serial number back when it is restored.

Beside its original, or in another cluster where the original may still exist, a restored volume is
a copy. It needs a WWID of its own, or initiators would take the two for paths to one disk.
"""

from msgspec.structs import replace

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.luns import export_of, serial_of
from vastskyd.manager.state.upgrade import is_upgraded, require_this_release
from vastskyd.model.cluster.backups import BackedUpVolume
from vastskyd.model.cluster.luns import check_lun_number, check_serial, wwid_of
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import InvalidError


def with_lun_names(
    context: PlanningContext, backed_up: BackedUpVolume, volume: Volume
) -> BackedUpVolume:
    if not ((volume.serial or export_of(context.records, volume)) and is_upgraded(context)):
        return backed_up
    cluster = context.records.the_cluster().id
    return replace(backed_up, lun=volume.lun, serial=serial_of(volume), cluster=cluster)


def with_former_names(context: PlanningContext, volume: Volume, original: BackedUpVolume) -> Volume:
    """Returns the record of a restored volume, without storing it."""
    if original.cluster != context.records.the_cluster().id or not is_upgraded(context):
        return volume
    try:
        check_serial(original.serial)
        check_lun_number(original.lun or 0)
    except InvalidError:
        return volume
    live = (each for each in context.records.volumes.values() if not each.deleting)
    if wwid_of(original.serial) in (wwid_of(serial_of(each)) for each in live):
        return volume
    require_this_release(context)
    return replace(volume, lun=original.lun, serial=original.serial)
