"""Checks that the descriptions of states name all of their values."""

import re
from enum import StrEnum

import pytest

from tools.docgen.record_docs import docs_of
from vastskyd.manager.derived.health import Health
from vastskyd.model.api.views import DiskView, LegView, LocalVolume, VolumeView
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.record import Record
from vastskyd.model.state.reported_state import DiskCondition, LegCondition, VolumeCondition
from vastskyd.node import local_view


def values(*kinds: type[StrEnum]) -> set[str]:
    return {value.value for kind in kinds for value in kind}


# A host reports a disk as present that the manager and users call online.
DISK = values(DiskState, DiskCondition) - {"present"} | {"unreachable", "unknown", "candidate"}
LOCAL_VOLUME = values(VolumeCondition) | {
    local_view.STALLED,
    local_view.DEGRADED,
    local_view.REBUILDING,
}


@pytest.mark.parametrize(
    ("record", "member", "expected"),
    [
        (DiskView, "state", DISK),
        (LegView, "condition", values(LegCondition)),
        (LocalVolume, "state", LOCAL_VOLUME),
        (VolumeView, "health", values(Health)),
    ],
)
def test_a_member_names_all_of_its_values(
    record: type[Record], member: str, expected: set[str]
) -> None:
    assert set(re.findall(r"`([a-z-]+)`", docs_of(record).members[member])) == expected
