"""Tests the conversion of records to D-Bus values and back."""

import typing
from collections.abc import Mapping

import pytest
from dbus_next.signature import Variant
from hypothesis import given
from hypothesis import strategies as st
from msgspec import inspect

from tests.dbus.fake_cluster import EVENTS, NODES, STATUS, VOLUMES, job
from tests.dbus.message_fixtures import as_received
from tools.docgen.record_docs import all_records
from vastskyd.dbus.blocking_connection import Call
from vastskyd.dbus.interface_types import ANSWERS
from vastskyd.dbus.interfaces import INTERFACES, JOB, method_for
from vastskyd.dbus.variants import (
    client_variant,
    empty_value,
    members,
    record_in,
    record_out,
    signature,
    unwrap,
)
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job
from vastskyd.model.errors import InvalidError
from vastskyd.model.record import PointInTime, Record


@pytest.mark.parametrize("record", [STATUS, *VOLUMES, *EVENTS, job(), requests.Done()])
def test_record_is_unchanged_by_conversion(record: Record) -> None:
    assert record_in(type(record), record_out(record)) == record


def test_signatures_depend_on_declared_types() -> None:
    written = record_out(VOLUMES[1])
    assert written["size_bytes"].signature == "t"
    assert written["copies"].signature == "x"
    assert written["layout"].signature == "s"
    assert written["segments"].signature == "aa{sv}"  # also for an empty list
    assert "attachment" not in written
    assert type(written["layout"].value) is str


def test_every_request_and_answer_has_dbus_types() -> None:
    for request, answer in ANSWERS.items():
        for record in (request, answer):
            for name, member in members(record).items():
                assert signature(member.type, name)


def test_plain_floats_have_no_signature() -> None:
    with pytest.raises(TypeError, match="waited_s"):
        signature(inspect.type_info(float), "waited_s")


def test_points_in_time_are_microseconds_and_durations_seconds() -> None:
    written = record_out(job(started_s=1764485601.1234567))
    assert written["started"] == Variant("t", 1764485601123457)
    assert written["ended"] == Variant("t", 0)  # still running
    assert "started_s" not in written
    (away,) = [record_out(node) for node in NODES if node.state == "unreachable"]
    assert away["unreachable_s"] == Variant("d", 300.5)


def test_no_record_has_a_point_in_time_as_seconds() -> None:
    for record in all_records():
        fields = inspect.type_info(record).fields  # type: ignore[attr-defined]
        assert [each.name for each in members(record).values()] == [each.name for each in fields]
        for name, member in members(record).items():
            is_point = member.type == inspect.type_info(PointInTime)
            assert (signature(member.type, name) == "t") == (is_point or name.endswith("_bytes"))
            assert name == (member.name.removesuffix("_s") if is_point else member.name)


@given(st.integers(0, 4_102_444_800_000_000))
def test_conversion_keeps_microseconds(time_us: int) -> None:
    """Covers times until the year 2100."""
    seen = record_in(Job, record_out(job()) | {"started": Variant("t", time_us)})
    assert record_out(seen)["started"].value == time_us


@pytest.mark.parametrize("time_s", [-0.5, -3600.0])
def test_times_before_1970_become_0(time_s: float) -> None:
    """A host with a wrong clock may report such times, and they have no D-Bus type."""
    assert record_out(job(started_s=time_s))["started"] == Variant("t", 0)


@pytest.mark.parametrize(
    ("wrong", "said"),
    [
        ({"started": Variant("d", 1.5)}, "^started: .*non-negative integer"),
        ({"started": Variant("b", True)}, "^started: .*non-negative integer"),
        ({"started": Variant("s", "today")}, "^started: .*non-negative integer"),
        ({"started": Variant("x", -1)}, "^started: .*non-negative integer"),
        ({"started_s": Variant("d", 1.5)}, "started_s"),
    ],
)
def test_invalid_times_are_refused(wrong: dict[str, Variant], said: str) -> None:
    with pytest.raises(InvalidError, match=said):
        record_in(Job, record_out(job()) | wrong, strict=True)


def test_error_uses_the_dbus_name_of_a_missing_member() -> None:
    written = record_out(job())
    del written["started"]
    for strict in (True, False):
        with pytest.raises(InvalidError, match=r"\bstarted$"):
            record_in(Job, written, strict=strict)


def test_fixed_tuples_are_structs() -> None:
    assert signature(inspect.type_info(tuple[tuple[int, int], ...])) == "a(xx)"


def test_unknown_members_are_ignored_unless_strict() -> None:
    written = record_out(job()) | {"colour": Variant("s", "blue")}
    assert record_in(Job, written) == job()
    with pytest.raises(InvalidError, match="colour"):
        record_in(Job, written, strict=True)


SENT = sorted(ANSWERS, key=lambda kind: kind.__name__)


@given(st.text(st.characters(), max_size=20))
def test_any_text_can_be_sent(text: str) -> None:
    written = record_out(job(message=text))
    sent = written["message"].value
    sent.encode()  # no lone surrogates
    assert "\0" not in sent


def test_every_request_has_a_method() -> None:
    for request in SENT:
        interface, method = method_for(request)
        assert method in interface.methods
        assert method.request is request


@given(st.data())
def test_request_is_unchanged_by_its_call(data: st.DataObject) -> None:
    request_type = data.draw(st.sampled_from(SENT))
    hints = typing.get_type_hints(request_type)
    members = request_type.__struct_fields__
    sent = [name for name in members if name not in ("asked_by", "idempotency_key")]
    values = {name: data.draw(_values(hints[name], name)) for name in sent}
    request = request_type(**values)
    _, method = method_for(request_type)
    body = tuple(method.call_body(request, client_variant))
    call = as_received(Call("a.b", "/", "a.b", method.name, method.in_signature, body))
    asked = method.parse(call.body, method.name_of(request))
    assert asked.request == request
    assert not asked.silent


def test_callers_cannot_pass_asked_by() -> None:
    for method in (method for interface in INTERFACES for method in interface.methods):
        known = {name for name, _ in (*method.inputs, *method.known_options)}
        assert "asked_by" not in known
        with pytest.raises(InvalidError, match="no option 'asked_by'"):
            method.parse([*("" for _ in method.argument_names), {"asked_by": Variant("s", "x")}])


def test_empty_values_match_their_signature() -> None:
    for interface in INTERFACES:
        for prop in interface.properties:
            kind = interface.signature_of(prop)
            Variant(kind, empty_value(kind))  # raises an error if they do not match


def _values(hint: typing.Any, name: str) -> st.SearchStrategy[typing.Any]:
    letters = st.text("abc:/-é", max_size=8)
    if name == "node":
        return st.text("abc-é", max_size=8)  # precedes a colon in the object's name
    if name == "seen":
        return st.sampled_from([None, job(), job(done_bytes=2**60)])
    if hint is int:
        return st.integers(0, 2**63 - 1)
    if name == "at_time_s":
        return st.integers(0, 10**12).map(lambda each: each / 1e6)  # sent as microseconds
    if hint is float:
        return st.floats(0, 1e6)
    if hint is str or getattr(hint, "__supertype__", None) is str:
        return letters
    if type(None) in typing.get_args(hint):
        return st.none() | _values(typing.get_args(hint)[0], name)
    if typing.get_origin(hint) is tuple:
        inner = typing.get_args(hint)[0]
        return st.lists(_values(inner, name), max_size=3).map(tuple)
    if typing.get_origin(hint) is Mapping:
        return st.dictionaries(letters, letters, max_size=3)  # msgspec encodes no other mapping
    if isinstance(hint, type) and issubclass(hint, Record):
        hints = typing.get_type_hints(hint)
        return st.builds(hint, **{key: _values(hints[key], key) for key in hint.__struct_fields__})
    return st.from_type(hint)


def test_job_properties_and_record_have_equal_times() -> None:
    seen = job(started_s=1764485601.1234567)
    shown, written = JOB.values(seen), record_out(seen)
    for name, member in (
        ("Started", "started"), ("Ended", "ended"), ("ExpectedEnd", "expected_end"),
    ):  # fmt: skip
        assert shown[name] == written[member]


def test_unwrap_at_any_depth() -> None:
    assert unwrap({"a": Variant("av", [Variant("s", "x")])}) == {"a": ["x"]}


def test_error_lists_the_allowed_values() -> None:
    for request, values, said in (
        (requests.SetCopiesApart, {"copies_apart": "floor"}, "valid values: host, disk"),
        (
            requests.CreateToken,
            {"roles": ["storage", "boss"]},
            "valid values: manager, storage, head",
        ),
    ):
        with pytest.raises(InvalidError) as refused:
            record_in(request, values, strict=True)
        assert refused.value.hint == said
    with pytest.raises(InvalidError) as refused:
        record_in(requests.SetCopiesApart, {"copies_apart": 3}, strict=True)
    assert refused.value.hint == "valid values: host, disk"
