"""What md's superblocks say about a former head. Leg 0 is fenced, and legs 1 and 2 are omitted."""

import pytest

from vastskyd.manager.rebuild.unfenced_legs import has_continued
from vastskyd.model.cluster.histories import ForcedAttach
from vastskyd.model.cluster.records import Layout, LegState
from vastskyd.model.ondisk.disk_metadata import ExtentRecord, ExtentRecordState
from vastskyd.model.protocol.host_inventory import ArrayMember
from vastskyd.model.state.desired_state import LegLocation

# The state of leg 3 in the disks' metadata, whether its disk is unfenced, and whether md uses it.
FOURTH_LEGS = {
    "joining": (LegState.JOINING, False, True),
    "rebuilding": (LegState.REBUILDING, False, True),
    "just-dropped": (LegState.IN_SYNC, False, False),
    "failed": (LegState.FAILED, True, False),
    "omitted": (LegState.IN_SYNC, True, True),
}


@pytest.mark.parametrize("was_off", [False, True], ids=["continued", "off"])
@pytest.mark.parametrize("returned", [(1,), (1, 2)], ids=["alone", "together"])
@pytest.mark.parametrize("fourth", FOURTH_LEGS)
def test_fourth_leg_does_not_change_the_result(fourth, returned, was_off):
    state, is_unfenced, is_used = FOURTH_LEGS[fourth]
    legs = tuple(
        LegLocation(extent=f"e{n}", disk=f"d{n}", node=f"n{n}", offset_bytes=0, state=each)
        for n, each in enumerate([LegState.IN_SYNC] * 3 + [state])
    )
    working = (0,) * was_off + (1, 2) + (3,) * is_used
    members = {f"e{n}": ArrayMember(number=n, working=working) for n in returned}
    if is_unfenced:
        members["e3"] = ArrayMember(number=3, working=working if is_used else (0, 1, 2, 3))
    records = [
        ExtentRecord(
            id=extent,
            offset_bytes=0,
            length_bytes=0,
            volume="v",
            segment=0,
            state=ExtentRecordState.READY,
            layout=Layout.RAID1,
            initialised=True,
            legs=legs,
        )
        for extent in members
    ]
    disks = ("d1", "d2") + ("d3",) * is_unfenced
    forced = ForcedAttach(volume="v", repository="v", epoch=2, history=2, disks=disks)
    assert has_continued(forced, records, members) is not was_off
