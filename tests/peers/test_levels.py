"""Hosts of earlier releases decode current records: tests/samples lists their members."""

from collections.abc import Mapping
from typing import Any, ClassVar

import msgspec
import pytest

from tests.peers.level_fixtures import RETIRED_FLAGS, name_in
from tests.samples import sample
from tools.releases.history import RELEASES
from tools.releases.samples.protocol import kinds
from vastskyd.model.errors import ConflictError
from vastskyd.model.protocol.levels import (
    LEVEL,
    OLDEST,
    OLDEST_RELEASE,
    adapt_request,
)
from vastskyd.model.protocol.peer_requests import ApplyDesiredState, EndPaths, FlushPaths
from vastskyd.model.record import Record
from vastskyd.model.state.desired_state import (
    NodeDesiredState,
)
from vastskyd.model.state.reported_state import NodeReportedState

RELEASED = {version: sample(version, "records") for version in RELEASES}


class Inner(Record):
    ADDED: ClassVar[Mapping[str, int]] = {"colour": 1}

    name: str
    colour: str = ""


class Asked(Record):
    ADDED: ClassVar[Mapping[str, int]] = {"force": LEVEL}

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
        if kind is NodeReportedState:
            released = set(released) - RETIRED_FLAGS
        kept = [f.encode_name for f in fields if kind.ADDED.get(f.name, 0) <= release.level]
        assert sorted(kept) == sorted(released), version
        if kind.__struct_config__.array_like:
            assert [f.encode_name for f in fields[: len(released)]] == released, version
    for field in fields:
        if field.name in kind.ADDED:
            assert 0 < kind.ADDED[field.name] <= LEVEL
            assert not field.required, f"{field.name} needs a default: old hosts do not send it"
    assert set(kind.ADDED) <= {field.name for field in fields}


def test_peer_of_unknown_level_gets_non_default_new_members() -> None:
    value: Any = Asked(inner=(Inner(name="a", colour="red"), Inner(name="b")))
    assert adapt_request(value, None) == {"inner": [{"name": "a", "colour": "red"}, {"name": "b"}]}


def test_request_that_an_older_peer_would_misread_is_refused() -> None:
    assert adapt_request(Asked(inner=()), OLDEST) == {"inner": ()}
    with pytest.raises(ConflictError, match="does not support 'force'"):
        adapt_request(Asked(inner=(), force=True), OLDEST)


def test_desired_state_stays_sparse_for_older_peers() -> None:
    """With all defaults written out, a large one would exceed the frame limit during an upgrade."""
    request = ApplyDesiredState(desired=NodeDesiredState(revision=7))
    assert msgspec.to_builtins(adapt_request(request, OLDEST)) == {"document": {"revision": 7}}


def test_the_refusal_names_the_release_of_the_oldest_level() -> None:
    assert RELEASES[OLDEST_RELEASE].level == OLDEST


def test_head_connects_to_an_older_host_without_its_terms() -> None:
    known = {"extent": "e", "epoch": 1}
    assert adapt_request(EndPaths(**known, terms=((1, 2),)), 5) == known
    known |= {"write_back": True}
    assert adapt_request(FlushPaths(**known, terms=((1, 2),)), 5) == known
