"""Tests that the table of a volume's fields is complete, and that its columns take effect."""

from typing import Any

import msgspec
import pytest

from vastskyd.backups.job import _described, _info
from vastskyd.model.cluster.backups import BackedUpVolume, Origin
from vastskyd.model.cluster.pools import SnapshotSchedule
from vastskyd.model.cluster.records import Layout, Volume, VolumeState
from vastskyd.model.cluster.uses import Use, UseState
from vastskyd.model.cluster.volume_settings import (
    BACKED_UP,
    STORED,
    settings_of,
)
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.volume_fields import VOLUME_FIELDS, Kept

PLAIN = Volume(
    id=VolumeId("1" * 24),
    name="data",
    size_bytes=1 << 30,
    copies=2,
    layout=Layout.RAID1,
    state=VolumeState.AVAILABLE,
    segments=(),
)


def other_value(name: str) -> Any:
    """Returns a value that differs from the field's default."""
    if isinstance(default := getattr(PLAIN, name), int):
        return not default
    records = {
        "origin": Origin(target="nas", volume_id=PLAIN.id, checked_s=0.0),
        "schedule": SnapshotSchedule(every_s=60.0, keep=1),
        "uses": (Use(node=NodeId("h1"), number=1, state=UseState.ATTACHED),),
    }
    return records.get(name, "0123456789abcdef")


def test_every_field_has_a_row() -> None:
    assert tuple(VOLUME_FIELDS) == Volume.__struct_fields__, "see VOLUME_FIELDS in CONTRIBUTING.md"


def test_no_setting_is_lost_with_the_id() -> None:
    """tests/sim/test_identities.py checks the effect of each class."""
    for name, field in VOLUME_FIELDS.items():
        assert isinstance(field.kept, Kept), name
        assert field.kept is not Kept.NEVER or not (field.inherited or field.backed_up), name
    states = {name for name in STORED if VOLUME_FIELDS[name].kept is Kept.NEVER}
    assert states == {
        "origin",
        "store",
        "cached",
        "uses",
        "replaces",
        "deleting",
        "split_from",
        "lacks_blocks",
    }


@pytest.mark.parametrize("name", STORED)
def test_a_setting_is_stored_when_all_others_have_their_defaults(name: str) -> None:
    values = {name: other_value(name)}
    stored = settings_of(msgspec.structs.replace(PLAIN, **values))
    assert msgspec.to_builtins(stored) == msgspec.to_builtins(values)


@pytest.mark.parametrize("name", BACKED_UP)
def test_a_setting_survives_the_manifest_of_a_backup(name: str) -> None:
    values = {name: other_value(name)}
    volume = BackedUpVolume(id=PLAIN.id, name=PLAIN.name, size_bytes=PLAIN.size_bytes, **values)
    assert _described(_info(volume)) == volume


@pytest.mark.parametrize("lun", [None, 0, 255])
def test_the_names_of_a_lun_survive_the_manifest_of_a_backup(lun: int | None) -> None:
    names = {"lun": lun, "serial": "db-01", "cluster": "0123456789abcdef"}
    volume = BackedUpVolume(id=PLAIN.id, name=PLAIN.name, size_bytes=PLAIN.size_bytes, **names)
    assert _described(_info(volume)) == volume
