"""Validates mount points and mount options."""

import pytest

from vastskyd.model.cluster.serving import Mount, Serving
from vastskyd.model.errors import InvalidError
from vastskyd.model.mount_points import checked_mount_options, checked_mount_point
from vastskyd.model.state.needs import service_needs


@pytest.mark.parametrize(
    "path", ["/data", "/home", "/var/lib/my-db_1.2", "/srv/vastsky2", "/a/..b"]
)
def test_usable_paths(path: str) -> None:
    assert checked_mount_point(path) == checked_mount_point(f"{path}/") == path


@pytest.mark.parametrize(
    "path",
    [
        "/", "data", "//data", "/a//b", "/a/./b", "/a/..", "/data/../etc", "/a b", "/a\n", "/a'b",
        "/a%i", "/$HOME", "/a:b", "/a\\b", "/d\N{LATIN SMALL LETTER A WITH DIAERESIS}ta",
        "/" + "a" * 200, "/etc", "/usr", "/var", "/var/lib", "/srv", "/srv/vastsky/db", "/run/db",
    ],
)  # fmt: skip
def test_unusable_paths(path: str) -> None:
    with pytest.raises(InvalidError, match="cannot be a mount point"):
        checked_mount_point(path)


@pytest.mark.parametrize("text", ["suid", "dev", "ro", "data=writeback", "noatime sync", "NOATIME"])
def test_other_options_are_refused(text: str) -> None:
    with pytest.raises(InvalidError, match="is not supported"):
        checked_mount_options(text)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("defaults,noatime,_netdev,nofail", "noatime"),
        ("rw,relatime,acl,user_xattr,inode64", ""),
        ("pquota,uquota,usrquota,gquota", "usrquota,grpquota,prjquota"),
        ("compress=zstd:1,noatime", "noatime,compress=zstd:1"),
        ("compress-force", "compress-force"),
    ],
)
def test_the_usual_options_of_an_fstab_are_accepted(text: str, expected: str) -> None:
    assert ",".join(checked_mount_options(text)) == expected


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("context=system_u:object_r:mysqld_db_t:s0", "restorecon"),
        ("errors=remount-ro", "tune2fs -e"),
        ("discard=async", "vastsky-trim"),
        ("compress=zstd:16", "choose from"),
        ("compress=lzo suid", "choose from"),
        ("compress=lzo,compress=zstd", "remove one"),
    ],
)
def test_a_refused_option_has_an_alternative(text: str, advice: str) -> None:
    with pytest.raises(InvalidError) as raised:
        checked_mount_options(text)
    assert advice in raised.value.hint


@pytest.mark.parametrize(("option", "is_needed"), [("grpquota", True), ("noatime", False)])
def test_quotas_on_ext4_need_their_kernel_module(option: str, is_needed: bool) -> None:
    mount = Mount(created=True, options=(option,))
    needs = service_needs(Serving(initiators=(), user="", secret="", mount=mount))
    assert any(each.name == "quota_v2" for each in needs) == is_needed


def test_settings_without_a_path_or_options_keep_the_digest_of_release_0_9() -> None:
    mount = Mount(created=True, owner="db")
    serving = Serving(initiators=(), user="", secret="", mount=mount, units=("db.service",))
    assert serving.digest() == "c44ae7c1b4dfc442"
