"""Decides whether a former head has continued on the legs that a forced attach omitted.

md records the loss of a leg in the other legs' superblocks before it acknowledges a write without
it (drivers/md/md.c, md_write_start; drivers/md/raid1.c, raid1d). A superblock that still lists a
fenced leg therefore proves that this leg has taken no write alone.
"""

from collections import defaultdict
from collections.abc import Mapping

from vastskyd.manager.rebuild.attached_segments import CURRENT, is_wiping
from vastskyd.manager.rebuild.inventory_index import InventoryIndex
from vastskyd.model.cluster.histories import ForcedAttach
from vastskyd.model.cluster.records import Layout, LegState
from vastskyd.model.ids import ExtentId
from vastskyd.model.ondisk.disk_metadata import ExtentRecord
from vastskyd.model.protocol.host_inventory import ArrayMember

_Members = Mapping[ExtentId, ArrayMember]


def omitted_records(found: InventoryIndex, forced: ForcedAttach) -> list[ExtentRecord]:
    """Returns the records on the unfenced disks that do not know of the forced attach. Managers of
    another history may have raised their epoch."""
    return [
        each.record
        for each in found.volumes.get(forced.volume, ())
        if each.disk in forced.disks
        and not is_wiping(each)
        and (
            each.record.epoch < forced.epoch
            or forced.history == found.disks[each.disk].description.history
        )
    ]


def has_continued(forced: ForcedAttach, records: list[ExtentRecord], members: _Members) -> bool:
    """Returns whether any segment may have acknowledged writes that the fenced legs lack."""
    if forced.went_back:
        return any(each.initialised for each in records)
    segments = defaultdict(list)
    for each in records:
        segments[each.segment].append(each)
    return any(_has_run_alone(forced, each, members) for each in segments.values())


def _has_run_alone(forced: ForcedAttach, records: list[ExtentRecord], members: _Members) -> bool:
    newest = max(records, key=lambda each: each.set_revision)
    current = [leg for leg in newest.legs if leg.state in CURRENT]
    omitted = sum(leg.disk in forced.disks for leg in current)
    # The head may have known a smaller set than these disks, but no leg is a quorum of several.
    if newest.layout is not Layout.RAID1 or omitted < (2 if len(current) > 1 else 1):
        return False
    read = {each.id: members[each.id] for each in records if each.id in members}
    if not read:
        return newest.initialised
    # A leg that was not read may have any number. Only those in sync had to be fenced.
    unread = sum(
        leg.disk in forced.disks or leg.state is not LegState.IN_SYNC
        for leg in newest.legs
        if leg.state is not LegState.FAILED and leg.extent not in read
    )
    numbers = {each.number for each in read.values()}
    return any(len(set(each.working) - numbers) <= unread for each in read.values())
