"""Hosts of earlier releases decode current records: tests/samples lists their members."""

from collections.abc import Mapping
from typing import Any, ClassVar

import msgspec
import pytest

from tests.dbus.fake_cluster import VOLUMES, WITH_PARITY
from tests.peers.level_fixtures import name_in
from tests.samples import sample, since
from tools.releases.history import RELEASES
from tools.releases.samples.protocol import kinds
from vastskyd.model.api.requests import CreateVolume, ExplainPlacement, ScrubVolume, SetLayout
from vastskyd.model.api.views import JobList, VolumeList
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.parity import Parity
from vastskyd.model.cluster.records import Encryption, Layout
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import ClusterId, DiskId, ExtentId, JobId, VolumeId
from vastskyd.model.ondisk.disk_metadata import DiskDescription, ExtentRecord, ExtentRecordState
from vastskyd.model.protocol.levels import ADDED_LAYOUTS, LEVEL, OLDEST, adapt, adapt_request
from vastskyd.model.protocol.peer_requests import ApplyDesiredState, DiskDescribed
from vastskyd.model.record import Record
from vastskyd.model.state.crypt_state import CryptSpec
from vastskyd.model.state.desired_state import (
    HeadDesiredState,
    NodeDesiredState,
    VolumeSpec,
)
from vastskyd.model.state.reported_state import NodeReportedState

RELEASED = {version: sample(version, "records") for version in RELEASES}


class Inner(Record):
    ADDED: ClassVar[Mapping[str, int]] = {"colour": 1}

    name: str
    colour: str = ""


class Asked(Record):
    ADDED: ClassVar[Mapping[str, int]] = {"force": 1}

    inner: tuple[Inner, ...]
    force: bool = False


@pytest.mark.parametrize("version", RELEASES)
def test_all_records_of_the_release_are_known(version: str) -> None:
    assert set(RELEASED[version]) - {name_in(version, kind) for kind in kinds()} == set()


@pytest.mark.parametrize("kind", kinds())
def test_new_members_are_listed_in_added(kind: type[Record]) -> None:
    fields = msgspec.structs.fields(kind)
    for version, release in RELEASES.items():
        if (released := RELEASED[version].get(name_in(version, kind))) is None:
            continue
        kept = [f.encode_name for f in fields if kind.ADDED.get(f.name, OLDEST) <= release.level]
        assert sorted(kept) == sorted(released), version
        if kind.__struct_config__.array_like:
            assert [f.encode_name for f in fields[: len(released)]] == released, version
    for field in fields:
        if field.name in kind.ADDED:
            assert OLDEST < kind.ADDED[field.name] <= LEVEL
            assert not field.required, f"{field.name} needs a default: old hosts do not send it"
    assert set(kind.ADDED) <= {field.name for field in fields}


def test_older_peer_gets_only_known_members() -> None:
    value = Asked(inner=(Inner(name="a", colour="red"),))
    assert adapt(value, OLDEST) == {"inner": [{"name": "a"}]}
    assert adapt(value, LEVEL) is value


def test_peer_of_unknown_level_gets_non_default_new_members() -> None:
    value: Any = Asked(inner=(Inner(name="a", colour="red"), Inner(name="b")))
    assert adapt(value, None) == {"inner": [{"name": "a", "colour": "red"}, {"name": "b"}]}


def test_layout_is_downgraded_for_an_older_peer() -> None:
    found = ExplainPlacement(size_bytes=1, layout=Layout.MIRROR)
    assert adapt(found, OLDEST)["layout"] is Layout.RAID1
    assert adapt(found, LEVEL).layout is Layout.MIRROR
    with pytest.raises(ConflictError, match="does not support 'mirror'"):
        adapt_request(found, OLDEST)


@pytest.mark.parametrize("level", [OLDEST, 1])
def test_older_peer_sees_parity_as_the_equivalent_mirror(level: int) -> None:
    answer = VolumeList(volumes=(WITH_PARITY, VOLUMES[0]))
    parity, mirror = msgspec.to_builtins(adapt(answer, level))["volumes"]
    assert (parity["layout"], parity["copies"]) == ("raid1", 2)
    assert parity["message"].startswith("its layout is raid5 with 2+1 legs; upgrade")
    assert mirror["message"] == VOLUMES[0].message
    assert adapt(answer, LEVEL) is answer


def test_records_without_parity_are_not_converted_for_level_1_peers() -> None:
    report = NodeReportedState(revision=1, boot_id="b", life="l", sequence=1, layouts=tuple(Layout))
    assert adapt(report, 1) is report
    assert adapt(VolumeList(volumes=VOLUMES), 1)["volumes"][0] is VOLUMES[0]
    assert "layouts" not in adapt(report, OLDEST)


@pytest.mark.parametrize("level", [OLDEST, 1])
@pytest.mark.parametrize(
    "asked",
    [
        CreateVolume(name="v", size_bytes=8, layout=Layout.RAID5),
        ExplainPlacement(size_bytes=8, layout=Layout.RAID6),
        SetLayout(volume="v", layout=Layout.RAID5, auto_legs=True),
        ScrubVolume(volume="v", rewrite_parity=True),
    ],
    ids=lambda asked: type(asked).__name__,
)
def test_request_for_parity_is_not_sent_to_an_older_manager(asked: Record, level: int) -> None:
    with pytest.raises(ConflictError, match="older vastskyd"):
        adapt_request(asked, level)
    assert adapt_request(asked, LEVEL) is asked


@pytest.mark.parametrize("level", [OLDEST, 1])
def test_older_manager_cannot_rebuild_parity_legs_as_a_mirror(level: int) -> None:
    def described(**fields: Any) -> DiskDescribed:
        extent = ExtentRecord(
            id=ExtentId("e"), offset_bytes=0, length_bytes=1, volume=VolumeId("v"),
            state=ExtentRecordState.READY, **fields,
        )  # fmt: skip
        disk = DiskDescription(
            cluster=ClusterId("c"), cluster_name="c", disk=DiskId("d"), area_start_bytes=0,
            area_end_bytes=1, extents=(extent,),
        )  # fmt: skip
        return DiskDescribed(description=disk)

    plain = described(segment=0)
    assert msgspec.convert(msgspec.to_builtins(adapt(plain, level)), DiskDescribed) == plain
    parity = Parity(data_legs=2, parity_legs=1, journal=5000)
    for fields in ({"segment": 0, "layout": Layout.RAID5, "parity": parity}, {"segment": 5000}):
        with pytest.raises(ConflictError, match="does not support 'parity'"):
            adapt(described(**fields), level)


def test_job_kind_is_downgraded_for_an_older_peer() -> None:
    job = Job(
        id=JobId("j1"),
        kind=JobKind.CHANGE,
        subject="v1",
        about="data",
        state=JobState.RUNNING,
        started_s=1.0,
    )
    assert adapt(job, OLDEST)["kind"] is JobKind.REBUILD
    assert adapt(job, LEVEL).kind is JobKind.CHANGE
    newer = JobList(jobs=(msgspec.structs.replace(job, kind=JobKind.SHARE),))
    assert adapt(newer, 1)["jobs"][0]["kind"] is JobKind.CREATE
    assert adapt(newer, LEVEL) is newer


def test_request_that_an_older_peer_would_misread_is_refused() -> None:
    assert adapt_request(Asked(inner=()), OLDEST) == {"inner": []}
    with pytest.raises(ConflictError, match="does not support 'force'"):
        adapt_request(Asked(inner=(), force=True), OLDEST)


def test_level_1_peers_keep_the_features_of_their_release() -> None:
    request = CreateVolume(name="v", size_bytes=8, layout=Layout.MIRROR, thin=True)
    sent = msgspec.msgpack.encode(adapt_request(request, 1))
    assert msgspec.msgpack.decode(sent, type=CreateVolume) == request
    for kind in ("CHANGE", "GROW", "SNAPSHOT", "CLONE", "MAINTAIN", "MANAGE"):
        assert adapt(JobKind[kind], 1) is JobKind[kind]


@since(1)
def test_peer_gets_exactly_the_job_kinds_and_layouts_of_its_release(version: str) -> None:
    level, released = RELEASES[version].level, sample(version, "offered")["enumerations"]
    assert {adapt(kind, level) for kind in JobKind} == set(released["JobKind"])
    known = {layout for layout in Layout if ADDED_LAYOUTS.get(layout, OLDEST) <= level}
    assert known == set(released["Layout"])


def test_desired_state_stays_sparse_for_level_1_peers() -> None:
    """With all defaults written out, a large one would exceed the frame limit during an upgrade."""
    request = ApplyDesiredState(desired=NodeDesiredState(revision=7))
    assert msgspec.to_builtins(adapt_request(request, 1)) == {"document": {"revision": 7}}


def test_later_options_are_not_sent_to_level_1_peers() -> None:
    class Request(Record):
        ADDED: ClassVar[Mapping[str, int]] = {"thin": 1, "force": 2}

        thin: bool = False
        force: bool = False

    assert adapt_request(Request(thin=True), 1) == {"thin": True}
    with pytest.raises(ConflictError, match="does not support 'force'"):
        adapt_request(Request(force=True), 1)


@pytest.mark.parametrize("level", range(OLDEST, LEVEL + 1))
def test_older_head_does_not_expose_an_encrypted_volume(level: int) -> None:
    plain = VolumeSpec(
        id=VolumeId("v"), name="v", size_bytes=1, copies=1, layout=Layout.LINEAR, epoch=1,
        attached=True, encryption=Encryption.TLS, segments=(),
    )  # fmt: skip
    encrypted = msgspec.structs.replace(plain, crypt=CryptSpec(key_id="1" * 16))
    desired = NodeDesiredState(revision=1, head=HeadDesiredState(volumes=(plain, encrypted)))
    sent = msgspec.to_builtins(adapt_request(ApplyDesiredState(desired=desired), level))
    volumes = msgspec.convert(sent, ApplyDesiredState).desired.head.volumes
    assert [each.exposed for each in volumes] == [True, level >= 2]


@pytest.mark.parametrize("level", [OLDEST, 1])
def test_older_manager_cannot_rebuild_an_encrypted_volume(level: int) -> None:
    extent = ExtentRecord(
        id=ExtentId("e"), offset_bytes=0, length_bytes=1, volume=VolumeId("v"), segment=0,
        state=ExtentRecordState.READY, key_id="1" * 16,
    )  # fmt: skip
    with pytest.raises(ConflictError, match="does not support 'encrypted volumes'"):
        adapt(extent, level)
