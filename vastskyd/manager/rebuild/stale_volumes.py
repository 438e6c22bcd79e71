"""Finds the volumes that stay attached after a rebuild, although missing legs may be newer.

A head that was cut off does not know that it was fenced, and neither do the disks on its side. A
detached volume needs --force in that case, but one that is in use resumes its writes. It is
only warned of: nothing distinguishes its head from one that was never replaced, whose programs
would be killed by the fencing that precedes a forced attach.
"""

from collections.abc import Container, Iterator, Sequence

from vastskyd.manager.rebuild.attached_segments import CURRENT, newest_record
from vastskyd.manager.rebuild.inventory_index import InventoryIndex
from vastskyd.manager.state.lost_legs import reboot_precaution
from vastskyd.manager.state.space.shortage import list_names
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
    if not legs:
        return ""
    return (
        f"volume {volume.name} stays attached on {on.head}, but lacks its {_named(found, legs)}:"
        " if it has failed over meanwhile, it resumes with stale data, and the later writes are"
        " lost unless those disks return"
    )


def missing_head_note(found: InventoryIndex, volume: Volume, heads: Container[NodeId]) -> str:
    """Returns a warning if the volume will resume with such a gap when its head, which is not among
    the heads, returns. That head's own legs return with it."""
    on = volume.user_attachment()
    if on is None or on.state is not AttachmentState.ATTACHED or on.head in heads:
        return ""
    legs = [leg for leg in _missing_legs(found, volume.id) if _host(found, leg) != on.head]
    if not legs:
        return ""
    return (
        f"volume {volume.name} is attached on the missing head {on.head}, and lacks its"
        f" {_named(found, legs)}: if it has failed over meanwhile, it resumes with stale data when"
        f" {on.head} returns; {reboot_precaution(on.head)}"
    )


def unfound_volumes_note(heads: Sequence[str], lost: list[str]) -> str:
    """Returns the warning for the volumes of which no leg was found, which may also be unknown."""
    examples = f", such as {list_names(lost)}" if lost else ""
    return (
        f"if {' or '.join(heads)} was only cut off, reboot it before it reconnects: otherwise it"
        f" may resume stale data of a volume that has failed over meanwhile{examples}"
    )


def _host(found: InventoryIndex, leg: LegLocation) -> NodeId:
    return leg.node or found.host_of(leg.disk)


def _named(found: InventoryIndex, legs: list[LegLocation]) -> str:
    hosts = sorted({_host(found, leg) for leg in legs})
    return f"leg{'s' * (len(legs) > 1)} on {', '.join(hosts)}"


def _missing_legs(found: InventoryIndex, volume: VolumeId) -> Iterator[LegLocation]:
    """Yields the missing legs on which another head may have continued. With parity, that head
    would also have fenced one of the legs that this one needs."""
    for index in sorted({each.record.segment for each in found.volumes.get(volume, ())}):
        config = newest_record(found.segment(volume, index))
        if config.parity is None and not is_journal(index):
            stored = (leg for leg in config.legs if source_volume(leg.disk) is None)
            absent = (leg for leg in stored if leg.extent not in found.extents)
            yield from (leg for leg in absent if leg.state in CURRENT)
