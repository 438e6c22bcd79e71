"""Records stay readable across releases: tests/samples lists the members of each release."""

from collections.abc import Iterable, Mapping
from enum import Enum

import msgspec
import pytest
from msgspec import inspect

from tests.peers.level_fixtures import name_in
from tests.samples import sample
from tools.releases.history import RELEASES
from tools.releases.samples.protocol import kinds
from vastskyd import __version__
from vastskyd.manager.state.cluster_state import _KINDS
from vastskyd.model.api.requests import UserRequest
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.records import Layout
from vastskyd.model.ondisk.disk_metadata import DiskDescription
from vastskyd.model.protocol import previous_release
from vastskyd.model.protocol.levels import LEVEL, OLDEST, new_feature, release_of, without_defaults
from vastskyd.model.protocol.peer_requests import ANSWERS, RelayJoin
from vastskyd.model.record import Record
from vastskyd.peers.join_token import JoinToken

USER_REQUESTS = [each for each in kinds() if issubclass(each, UserRequest)]
PREVIOUS = sample(previous_release.RELEASE, "records")


class Inner(Record):
    name: str
    colour: str = ""
    delay_s: float = 0.0


class Asked(Record):
    inner: tuple[Inner, ...]
    by_name: Mapping[str, Inner] = {}
    force: bool = False
    layout: Layout = Layout.RAID1


def types_in(roots: Iterable[type], base: type = Record) -> set[type]:
    """Returns the subclasses of `base` that the roots contain at any depth."""
    found: set[type] = set()
    pending: list[object] = list(inspect.multi_type_info(list(roots)))
    while pending:
        each = pending.pop()
        if isinstance(each, inspect.StructType | inspect.EnumType):
            if each.cls in found:
                continue
            found.add(each.cls)
        if isinstance(each, tuple):
            pending += each
        elif isinstance(each, inspect.Type | inspect.Field):
            pending += msgspec.structs.astuple(each)
    return {each for each in found if issubclass(each, base)}


def test_previous_release_py_describes_the_last_recorded_release() -> None:
    """After recording a release, empty model/protocol/previous_release.py, and raise LEVEL."""
    assert ([*RELEASES][-1], len(RELEASES) - 1) == (previous_release.RELEASE, OLDEST)
    assert {each.level: name for name, each in RELEASES.items()} | {LEVEL: __version__} == {
        level: release_of(level) for level in range(LEVEL + 1)
    }


IGNORED = {"Volume": ("amended",), "SegmentHolders": ("detaching",)}
"""Members that a release has stored, and that are skipped when the record is read."""


@pytest.mark.parametrize("version", RELEASES)
def test_stored_records_keep_their_members_and_new_ones_have_defaults(version: str) -> None:
    released = sample(version, "records")
    stored = types_in([*_KINDS, DiskDescription, Identity, JoinToken])
    known = [kind for kind in stored if name_in(version, kind) in released]
    assert len(known) > 20
    for kind in known:
        before, fields = released[name_in(version, kind)], msgspec.structs.fields(kind)
        assert set(before) <= {*kind.__struct_encode_fields__, *IGNORED.get(kind.__name__, ())}, (
            kind
        )
        assert not [f.name for f in fields if f.required and f.encode_name not in before], kind
        if kind.__struct_config__.array_like:
            assert [f.encode_name for f in fields[: len(before)]] == before, kind


def test_members_that_the_previous_release_does_not_send_have_defaults() -> None:
    assert not [
        f"{kind.__name__}.{field.name}"
        for kind in kinds()
        if kind.__name__ in PREVIOUS
        for field in msgspec.structs.fields(kind)
        if field.required and field.encode_name not in PREVIOUS[kind.__name__]
    ]


def test_requests_keep_the_fields_of_the_previous_release() -> None:
    """Its hosts may send all of them, and unknown ones are rejected."""
    for kind in USER_REQUESTS:
        assert set(PREVIOUS.get(kind.__name__, ())) <= set(kind.__struct_encode_fields__), kind


def test_new_requests_and_fields_are_listed_in_previous_release_py() -> None:
    new = set()
    for kind in types_in(USER_REQUESTS):
        name = kind.__name__
        if name in PREVIOUS:
            new |= {f"{name}.{f}" for f in kind.__struct_encode_fields__ if f not in PREVIOUS[name]}
        elif issubclass(kind, UserRequest):
            new.add(name)
    released = sample(previous_release.RELEASE, "offered")["enumerations"]
    for kind in types_in(USER_REQUESTS, Enum):
        known = released.get(kind.__name__, list(kind))  # a new enum is in a new field
        new |= {f"{kind.__name__}.{each.value}" for each in kind if each not in known}
    retried = {f"Join.{name}" for name in previous_release.JOIN_WITHOUT_LEVEL}
    # A waiting client only echoes the job that it has seen, and unknown members of it are ignored.
    echoed = {each for each in new if each.startswith("Job.")}
    assert new - retried - echoed == previous_release.NEW, "see model/protocol/previous_release.py"


def test_only_a_join_carries_a_user_request_inside_another_message() -> None:
    """Only a user request is sent without its defaults, so a nested one must omit them itself."""
    outer = {kind for kind in ANSWERS if not issubclass(kind, UserRequest)}
    (nested,) = (kind for kind in types_in(outer) if issubclass(kind, UserRequest))
    assert nested in types_in([RelayJoin])
    assert nested.__struct_config__.omit_defaults


def test_defaults_are_omitted_at_every_depth_and_after_decoding() -> None:
    asked = Asked(inner=(Inner(name="a", colour="red"),), by_name={"b": Inner(name="b")})
    expected = {"inner": [{"name": "a", "colour": "red"}], "by_name": {"b": {"name": "b"}}}
    decoded = msgspec.msgpack.decode(msgspec.msgpack.encode(asked), type=Asked)
    assert without_defaults(asked) == without_defaults(decoded) == expected
    assert without_defaults(Asked(inner=(), by_name={})) == {"inner": []}


@pytest.mark.parametrize(
    ("new", "asked", "feature"),
    [
        ("Asked", Asked(inner=()), "the request Asked"),
        ("Asked.force", Asked(inner=(), force=True), "the option 'force'"),
        ("Asked.force", Asked(inner=(), force=False), ""),
        ("Layout.raid6", Asked(inner=(), layout=Layout.RAID5), ""),
        ("Layout.raid6", Asked(inner=(), layout=Layout.RAID6), "the value 'raid6'"),
        ("Inner.colour", Asked(inner=(Inner(name="a"),)), ""),
        ("Inner.colour", Asked(inner=(Inner(name="a", colour="x"),)), "the option 'colour'"),
        (
            "Inner.delay_s",
            Asked(inner=(), by_name={"a": Inner(name="", delay_s=1)}),
            "the option 'delay_s'",
        ),
    ],
)
def test_a_request_is_new_only_if_it_uses_a_listed_name(
    monkeypatch: pytest.MonkeyPatch, new: str, asked: Asked, feature: str
) -> None:
    monkeypatch.setattr(previous_release, "NEW", {new})
    assert new_feature(asked) == feature
