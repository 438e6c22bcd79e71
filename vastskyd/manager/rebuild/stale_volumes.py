"""Finds the volumes that stay attached after a rebuild, although missing legs may be newer.

A head that was cut off does not know that it was fenced, and neither do the disks on its side. A
detached volume needs --force in that case, but one that is in use resumes its writes.
"""

from collections.abc import Container, Iterator

from vastskyd.manager.rebuild.attached_segments import CURRENT, newest_record
from vastskyd.manager.rebuild.inventory_index import InventoryIndex
from vastskyd.model.clone_sources import source_volume
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import AttachmentState, Volume
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.state.desired_state import LegLocation


def stale_note(found: InventoryIndex, volume: Volume, heads: Container[NodeId]) -> str:
    """Returns a warning if the rebuilt volume resumes on one of the heads with such a gap."""
    on = volume.user_attachment()
    if on is None or on.state is not AttachmentState.ATTACHED or on.head not in heads:
        return ""
    legs = list(_missing_legs(found, volume.id))
    hosts = sorted({leg.node or found.host_of(leg.disk) for leg in legs})
    if not hosts:
        return ""
    return (
        f"volume {volume.name} stays attached on {on.head}, but lacks its"
        f" leg{'s' * (len(legs) > 1)} on {', '.join(hosts)}: if it has failed over meanwhile, it"
        " resumes with stale data, and the later writes are lost unless those disks return"
    )


def _missing_legs(found: InventoryIndex, volume: VolumeId) -> Iterator[LegLocation]:
    """Yields the missing legs on which another head may have continued. With parity, that head
    would also have fenced one of the legs that this one needs."""
    for index in sorted({each.record.segment for each in found.volumes.get(volume, ())}):
        config = newest_record(found.segment(volume, index))
        if config.parity is None and not is_journal(index):
            stored = (leg for leg in config.legs if source_volume(leg.disk) is None)
            absent = (leg for leg in stored if leg.extent not in found.extents)
            yield from (leg for leg in absent if leg.state in CURRENT)
