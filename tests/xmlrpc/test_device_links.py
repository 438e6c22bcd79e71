"""The manual's udev rule gives a volume the id that VastSky's programs know."""

import re
import subprocess
from pathlib import Path

import pytest

from vastskyd.model.device_names import VolumeDeviceName, volume_dm_name
from vastskyd.model.id_numbers import numbered
from vastskyd.model.ids import VolumeId

PAGE = Path(__file__).parents[2] / "docs/reference/older-interfaces.md"


@pytest.mark.parametrize("volume", ["5a80bf9b11103b63032b6c1a", "0" * 24, "f" * 24])
def test_the_documented_rule_links_a_volume_by_its_id(volume: str) -> None:
    found = re.search(r"PROGRAM==\"/bin/sh -c '(.*)' - \$env", PAGE.read_text())
    assert found
    # udev's own escapes: man 7 udev.
    script = found[1].replace("$$", "$").replace("%%", "%").replace('\\"', '"')
    name, uuid = volume_dm_name("my-data.1"), VolumeDeviceName(VolumeId(volume), 7).dm_uuid()
    ran = subprocess.run(
        ["/bin/sh", "-c", script, "-", name, uuid], check=True, capture_output=True, text=True
    )
    assert ran.stdout == f"my-data.1 lvol-{numbered([volume])[volume]:08x}"
