"""Arrays, encrypted volumes and shares of earlier releases open unchanged."""

from pathlib import Path

import pytest

from tests.requirements import require_program
from tests.samples import lost, sample, since
from tools.releases.samples import volume_formats
from tools.releases.samples.bad_blocks import BLOCK, SECTOR, mask_names
from tools.releases.samples.text import unpack
from vastskyd.kernel.md import bad_blocks, parity, superblock
from vastskyd.model.state.desired_state import VolumeSpec


@pytest.fixture
def volumes(version: str) -> dict[str, VolumeSpec]:
    return volume_formats.volumes_in(unpack(sample(version, "devices")["desired"]))


@since(2)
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


@since(2)
async def test_luks_header_yields_the_same_table(version: str) -> None:
    require_program("cryptsetup", "cryptsetup-bin")
    luks = sample(version, "volumes")["luks"]
    assert await volume_formats.unlocked_table(unpack(luks["header"]), luks["key"]) == luks["table"]


@since(2)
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


@since(5)
def test_domain_share_keeps_its_account_and_ids(
    version: str, volumes: dict[str, VolumeSpec]
) -> None:
    now = volume_formats.domain_share(volumes["member"])
    assert list(lost(sample(version, "volumes")["domain_share"], now)) == []


def logged_legs(version: str, *names: str) -> dict[str, bytearray]:
    return {name: bytearray(unpack(sample(version, "bad_blocks")["legs"][name])) for name in names}


def logs_at_assembly(legs: dict[str, bytearray]) -> list[object]:
    with volume_formats.in_memory(legs):
        assert bad_blocks.prepare(tuple(legs))
        blocks = {name: bad_blocks._read(name, superblock.OFFSET_BYTES) for name in legs}
        assert all(map(superblock.is_intact, blocks.values()))
        return [bad_blocks._logged(*each) for each in blocks.items()]


@since(5)
@pytest.mark.parametrize("names", [("source", "rebuilt"), ("rebuilt",), ("healthy",)], ids="+".join)
def test_bad_block_logs_open_unchanged(version: str, names: tuple[str, ...]) -> None:
    legs, released = logged_legs(version, *names), logged_legs(version, *names)
    assert logs_at_assembly(legs) == [() if n == "healthy" else (BLOCK, SECTOR) for n in names]
    assert [name for name in names if legs[name] != released[name]] == []


@since(5)
def test_an_overwritten_marker_leaves_the_logs(version: str) -> None:
    legs = logged_legs(version, "source", "rebuilt")
    for leg in legs.values():
        leg[slice(*BLOCK)] = b"n" * 4096
    assert logs_at_assembly(legs) == [(SECTOR,), (SECTOR,)]


@pytest.mark.parametrize("version", ["unreleased"])
def test_a_list_of_digests_shows_an_overwrite(version: str) -> None:
    legs = {"returned": bytearray(unpack(sample(version, "block_lists")["legs"]["returned"]))}
    assert logs_at_assembly(legs) == [(BLOCK, SECTOR)]
    legs["returned"][slice(*BLOCK)] = b"n" * 4096
    assert logs_at_assembly(legs) == [(SECTOR,)]


@since(5)
def test_masks_keep_their_names(version: str) -> None:
    assert mask_names() == sample(version, "bad_blocks")["names"]
