"""A target that an earlier release wrote is listed, verified, restored and continued."""

import msgspec
import pytest

from tests.backups.volume import Volume, digest
from tests.samples import lost, sample, since
from tools.releases.samples.text import unpack_directory
from vastskyd.backups.groups import followers_of


@pytest.mark.long
@since(2)
def test_target_of_the_release(version, programs, tmp_path):
    released, volume = sample(version, "target"), Volume(tmp_path)
    unpack_directory(released["files"], volume.folder)
    listed = volume.target.backups(volume.id)
    assert list(lost(released["backups"], msgspec.to_builtins(listed))) == []
    volume.write(3)
    added = volume.back_up(label="b3", content=f"{volume.id}.3")
    assert added.number == 3
    volume.target.verify(volume.id)
    digests = released["sha256"] | {added.name: digest(volume.image(*volume.snapshots))}
    for name, expected in digests.items():
        backup = volume.target.find(name)
        assert digest(volume.restored(backup)) == digest(volume.read_in_order(backup)) == expected


@pytest.mark.long
@since(8)
def test_backups_of_a_group(version, programs, tmp_path):
    released, main = sample(version, "group_target"), Volume(tmp_path)
    unpack_directory(released["files"], main.folder)
    (backup,) = main.target.backups(main.id)
    group = [backup, *followers_of(backup, main.target.backups)]
    assert list(lost(released["backups"], msgspec.to_builtins(group))) == []
    assert {each.name: digest(main.restored(each)) for each in group} == released["sha256"]
