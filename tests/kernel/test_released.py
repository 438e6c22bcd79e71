"""Parity arrays, encrypted volumes and shares of earlier releases open unchanged."""

from pathlib import Path

import pytest

from tests.requirements import require_program
from tests.samples import lost, sample, since
from tools.releases.samples import volume_formats
from tools.releases.samples.text import unpack
from vastskyd.kernel.md import parity
from vastskyd.model.state.desired_state import VolumeSpec

pytestmark = since(2)


@pytest.fixture
def volumes(version: str) -> dict[str, VolumeSpec]:
    return volume_formats.volumes_in(unpack(sample(version, "devices")["desired"]))


@pytest.mark.parametrize("layout", ["raid5", "raid6"])
def test_array_starts_with_all_legs_and_keeps_its_journal(
    version: str, layout: str, volumes: dict[str, VolumeSpec]
) -> None:
    released = {n: unpack(text) for n, text in sample(version, "volumes")["parity"][layout].items()}
    members = {name: bytearray(content) for name, content in released.items()}
    legs = tuple(name for name in members if name != "journal")
    uuid = volume_formats.array_uuid(volumes[layout])
    with volume_formats.in_memory(members):
        chosen = parity.prepare_members(uuid, "a", legs, "journal", force=False, any_journal=False)
    assert chosen == legs
    assert [name for name in members if members[name] != released[name]] == []


async def test_luks_header_yields_the_same_table(version: str) -> None:
    require_program("cryptsetup", "cryptsetup-bin")
    luks = sample(version, "volumes")["luks"]
    assert await volume_formats.unlocked_table(unpack(luks["header"]), luks["key"]) == luks["table"]


async def test_key_files_shares_and_devices_keep_their_identity(
    version: str, volumes: dict[str, VolumeSpec], tmp_path: Path
) -> None:
    now = {
        "key_files": await volume_formats.key_files(tmp_path),
        "share": volume_formats.share(volumes["docs"]),
        "names": volume_formats.device_names(volumes["shared"]),
    }
    released = sample(version, "volumes")
    assert list(lost({name: released[name] for name in now}, now)) == []
