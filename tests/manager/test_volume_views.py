"""Tests that lists of chosen volumes have what a look at each volume would find."""

from collections.abc import Callable
from itertools import pairwise

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.dbus.fake_cluster import names_in
from tests.manager.reconcile_fixtures import cluster, extent_id, new_context
from vastskyd.manager.derived.queries import QUERIES
from vastskyd.manager.derived.views import list_nodes
from vastskyd.manager.derived.volume_views import count_volumes, list_volume_names, list_volumes
from vastskyd.manager.features.backups.extension import BACKUPS
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import NodeStatuses
from vastskyd.model.api.requests import (
    CountVolumes,
    ListNodes,
    ListVolumeNames,
    ListVolumes,
    VolumeOrder,
)
from vastskyd.model.api.views import VolumeView
from vastskyd.model.cluster.backups import BackupPlan
from vastskyd.model.cluster.pools import Pool, Snapshot
from vastskyd.model.cluster.records import Attachment, AttachmentState, LegState, Volume
from vastskyd.model.errors import InvalidError, NotFoundError
from vastskyd.model.ids import ExtentId, NodeId, VolumeId

HEADS = ("", "s0", "s1")
VOLUMES = st.lists(
    st.tuples(
        st.sampled_from(["web", "Web-2", "db", "mail", "archive", "w"]),
        st.sampled_from(HEADS),  # where it is attached
        st.sampled_from(["", *HEADS]),  # who takes it over
        st.booleans(),  # whether a head only repairs it
        st.sampled_from([LegState.IN_SYNC, LegState.FAILED]),
        st.integers(1, 2),
    ),
    unique_by=lambda each: each[0],
)
Made = tuple[str, str, str, bool, LegState, int]


def put(records: Transaction, number: int, made: Made, like: Volume) -> None:
    name, head, standby, is_mending, state, copies = made
    on = None
    if head:
        on = Attachment(
            head=NodeId(head), epoch=3, state=AttachmentState.ATTACHED, export_key="k",
            mending=is_mending,
        )  # fmt: skip
    extents = [ExtentId(f"{number:015x}{leg}") for leg in range(copies)]
    for leg, extent in enumerate(extents):
        record = records.extents[extent_id(leg)]
        records.put(msgspec.structs.replace(record, id=extent, volume=VolumeId(f"{number:024x}")))
    legs = [msgspec.structs.replace(like.segments[0].legs[0], extent=each) for each in extents]
    legs[-1] = msgspec.structs.replace(legs[-1], state=state)
    records.put(
        msgspec.structs.replace(
            like, id=VolumeId(f"{number:024x}"), name=name, copies=copies, attachment=on,
            standby=(NodeId(standby),) if standby else (), epoch=3,
            segments=(msgspec.structs.replace(like.segments[0], legs=tuple(legs)),),
        )
    )  # fmt: skip


def with_volumes(volumes: list[Made]) -> PlanningContext:
    context = new_context(cluster((LegState.IN_SYNC,) * 2, None), NodeStatuses())
    (like,) = context.records.volumes.values()
    for number, made in enumerate(volumes, 1):
        put(context.records, number, made, like)
    context.records.delete(like)
    return context


def is_unwell(view: VolumeView) -> bool:
    return view.health != "redundant"


KEPT: dict[str, Callable[[VolumeView], bool]] = {
    "unwell": is_unwell,
    "attached": lambda view: bool(view.head),
    "detached": lambda view: not view.head,
}


@given(VOLUMES, st.sampled_from(["", "w", "WEB", "x"]), st.sampled_from(HEADS))
def test_volume_filters(volumes: list[Made], match: str, head: str) -> None:
    context = with_volumes(volumes)
    every = list_volumes(context, ListVolumes()).volumes
    assert [view.name for view in every] == sorted(made[0] for made in volumes)
    found = [
        view for view in every if match.lower() in view.name.lower() and head in ("", view.head)
    ]
    for option, is_kept in KEPT.items():
        if head and option == "detached":
            continue
        request = ListVolumes(match=match, head=head, **{option: True})
        assert list(list_volumes(context, request).volumes) == list(filter(is_kept, found))
    counts = count_volumes(context, CountVolumes(match=match, head=head))
    assert counts.all == len(found)
    for option, is_kept in KEPT.items():
        assert getattr(counts, option) == len(list(filter(is_kept, found)))


@given(VOLUMES, st.integers(1, 3))
def test_unhealthy_volumes_come_first_across_pages(volumes: list[Made], limit: int) -> None:
    context = with_volumes(volumes)
    pages = [list_volumes(context, ListVolumes(unwell_first=True, limit=limit))]
    while pages[-1].next:
        request = ListVolumes(unwell_first=True, limit=limit, after=pages[-1].next)
        pages.append(list_volumes(context, request))
    shown = [view for page in pages for view in page.volumes]
    assert sorted(view.name for view in shown) == sorted(made[0] for made in volumes)
    keys = [(not is_unwell(view), view.name) for view in shown]
    assert all(before < after for before, after in pairwise(keys))


SORT_KEYS: dict[VolumeOrder, Callable[[VolumeView], object]] = {
    VolumeOrder.NAME: lambda view: view.name,
    VolumeOrder.HEALTH: lambda view: HEALTHS.index(view.health),
    VolumeOrder.SIZE: lambda view: view.size_bytes,
    VolumeOrder.COPIES: lambda view: view.copies,
    VolumeOrder.HEAD: lambda view: view.head,
    VolumeOrder.CREATED: lambda view: view.created_s,
}
HEALTHS = ("unavailable", "stalled", "unknown", "degraded", "rebuilding", "redundant")


@given(VOLUMES, st.sampled_from(VolumeOrder), st.booleans(), st.integers(1, 3))
def test_sort_order_holds_across_pages(
    volumes: list[Made], order: VolumeOrder, descending: bool, limit: int
) -> None:
    context = with_volumes(volumes)
    for volume in list(context.records.volumes.values()):
        magnitude = 10 ** len(volume.name)  # numbers of different lengths do not sort as text
        context.records.put(
            msgspec.structs.replace(volume, size_bytes=9**7 + magnitude, created_s=1e9 / magnitude)
        )
    request = ListVolumes(sort=order, descending=descending, limit=limit)
    pages = [list_volumes(context, request)]
    while pages[-1].next:
        pages.append(list_volumes(context, msgspec.structs.replace(request, after=pages[-1].next)))
    every = list_volumes(context, ListVolumes()).volumes
    expected = sorted(every, key=lambda v: (SORT_KEYS[order](v), v.name), reverse=descending)
    assert [view for page in pages for view in page.volumes] == expected


@given(VOLUMES)
def test_relations_of_nodes_to_volumes(volumes: list[Made]) -> None:
    context = with_volumes(volumes)
    every = list_volumes(context, ListVolumes()).volumes
    for node in list_nodes(context, ListNodes()).nodes:
        assert node.attached == sum(view.head == node.id for view in every)
        assert node.standby_for == sum(node.id in view.standby for view in every)
        assert node.disks == len(context.records.disks_of(node.id))


def test_a_brief_list_has_no_segments() -> None:
    context = with_volumes([("web", "s0", "", False, LegState.IN_SYNC, 2)])
    (whole,) = list_volumes(context, ListVolumes()).volumes
    (brief,) = list_volumes(context, ListVolumes(brief=True)).volumes
    assert whole.segments
    assert brief == msgspec.structs.replace(whole, segments=())


def test_invalid_filters_are_refused() -> None:
    context = with_volumes([])
    with pytest.raises(InvalidError):
        list_volumes(context, ListVolumes(attached=True, detached=True))
    with pytest.raises(InvalidError):
        list_volumes(context, ListVolumes(head="h", detached=True))
    with pytest.raises(NotFoundError):
        list_volumes(context, ListVolumes(head="nobody"))


def with_snapshots() -> PlanningContext:
    """Returns four volumes with two legs and three snapshots each."""
    names = ("a", "ab", "ba", "c")
    context = with_volumes([(name, "", "", False, LegState.IN_SYNC, 2) for name in names])
    taken = tuple(Snapshot(device=n, name=f"s{n}", size_bytes=512, made_s=1.0) for n in (1, 2, 3))
    pool = Pool(device=0, last=3, mapped=True, snapshots=taken)
    plans = (BackupPlan(target="nas", last_backup="latest"), BackupPlan(target="unused"))
    for each in list(context.records.volumes.values()):
        context.records.update(each, pool=pool, backups=plans, labels=(f"n={len(each.name)}",))
    return msgspec.structs.replace(context, extensions=(BACKUPS,))


@pytest.mark.parametrize(
    ("first", "pages"),
    [
        (ListVolumes(), ["a", "ab", "ba", "c"]),
        (ListVolumes(brief=True), ["a ab ba", "c"]),
        (ListVolumes(brief=True, descending=True), ["c ba ab", "a"]),
        (ListVolumes(brief=True, unwell_first=True), ["a ab ba", "c"]),
        (ListVolumeNames(), ["a ab ba c"]),
        (ListVolumeNames(with_snapshots=True), ["a ab", "ba c"]),
        (ListVolumeNames(prefix="a", limit=1), ["a", "ab"]),
        (ListVolumeNames(labels=("n=2",)), ["ab ba"]),
    ],
)
def test_page_ends_at_a_number_of_parts(
    first: ListVolumes | ListVolumeNames, pages: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("vastskyd.model.api.paging.NESTED_MAX", 5)
    context, token = with_snapshots(), ""
    for names in pages:
        found = QUERIES[type(first)](context, msgspec.structs.replace(first, after=token))
        assert [each.name for each in found.volumes] == names.split()
        token = found.next
    assert not token


@pytest.mark.parametrize("snapshots", [False, True])
def test_names_agree_with_the_full_list(snapshots: bool) -> None:
    context, request = with_snapshots(), ListVolumeNames(prefix="a", with_snapshots=snapshots)
    found = list_volume_names(context, request)
    assert found == names_in(list_volumes(context, ListVolumes()).volumes, request)
    assert found.volumes[0].last_backups == ("latest",)
