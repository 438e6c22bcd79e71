"""Tests that status and lists count the extents once, however many disks there are.

Any user may ask for them, and the manager does nothing else meanwhile.
"""

from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from tests.manager.reconcile_fixtures import cluster, extent_id, new_context
from vastskyd.manager.derived.views import list_disks, show_status
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import NodeStatuses
from vastskyd.model.api.requests import ListDisks, ShowStatus
from vastskyd.model.cluster.disks import ExtentState
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import DiskId, ExtentId
from vastskyd.model.units import MIB

DISKS = 50


class Counted(dict[ExtentId, Any]):
    looks = 0

    def values(self) -> Any:
        self.looks += 1
        return super().values()


def many_disks() -> tuple[PlanningContext, Counted]:
    context = new_context(cluster((LegState.IN_SYNC,) * 2), NodeStatuses())
    for number in range(DISKS):
        disk = msgspec.structs.replace(
            context.records.disks[DiskId("d0")], id=DiskId(f"e{number}"), path=f"/dev/{number}"
        )
        context.records.put(disk)
    released = msgspec.structs.replace(
        context.records.extents[extent_id(0)], id=ExtentId("f" * 16), disk=DiskId("e7"),
        length_bytes=MIB, state=ExtentState.RELEASED,
    )  # fmt: skip
    context.records.put(released)
    extents = Counted(context.records.extents)
    context.records.extents = extents
    return context, extents


@pytest.mark.parametrize(
    "show",
    [
        lambda context: list_disks(context, ListDisks()),
        lambda context: show_status(context, ShowStatus()),
    ],
)
def test_the_extents_are_looked_at_once(show: Callable[[PlanningContext], object]) -> None:
    context, extents = many_disks()
    show(context)
    assert extents.looks <= 1


def test_free_and_wiping_space() -> None:
    context, _ = many_disks()
    views = {view.id or view.path: view for view in list_disks(context, ListDisks(limit=500)).disks}
    area = 59 * MIB
    assert (views["d0"].free_bytes, views["e3"].free_bytes) == (area - 22 * MIB, area)
    assert (views["e7"].free_bytes, views["e7"].message) == (area - MIB, "wiping freed extents")
    assert views["d0"].message == ""
    status = show_status(context, ShowStatus())  # no node is online
    assert status.free_unreachable_bytes == sum(view.free_bytes for view in views.values())
    assert status.free_bytes == 0
