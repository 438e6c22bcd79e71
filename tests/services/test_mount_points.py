"""Mounts volumes at directories of the user's, and inspects these directories."""

import os

import pytest
from msgspec.structs import replace

from tests.kernel.loops import loop_device
from tests.requirements import CAP_SYS_ADMIN, require_capability, require_program
from tests.services.namespace import namespace
from tests.services.serving_fixtures import SERVICE, Host
from tests.services.step_fixtures import Head
from vastskyd.model.cluster.serving import Mount
from vastskyd.model.errors import DeviceError
from vastskyd.model.state.needs import MountPointFault, MountPointState
from vastskyd.model.units import MIB
from vastskyd.services import mount_points, plan

PATH = "/srv/app/lib/data"
NEW = replace(SERVICE, serving=replace(SERVICE.serving, units=()))


def at(path, volume=SERVICE, **settings):
    return replace(volume, serving=replace(volume.serving, mount=Mount(path=path, **settings)))


@pytest.fixture
def head(tmp_path):
    with namespace() as space:
        yield Head(space, tmp_path)


@pytest.fixture
def device(tmp_path):
    require_program("mkfs.ext4", "e2fsprogs")
    with loop_device(tmp_path, 16 * MIB) as path:
        yield path


@pytest.mark.long
def test_the_directory_is_created_or_covered_but_never_removed(head, device):
    head.configure(at(PATH, NEW, create=True, options=("noatime", "noexec")), device)
    assert head.step("mount_start") == ""
    options = head.sh(f"findmnt --noheadings --output OPTIONS {PATH}").strip().split(",")
    assert {"nosuid", "nodev", "noatime", "noexec"} <= set(options)
    head.sh(f"touch {PATH}/replicated")
    assert head.step("mount_stop") == ""
    head.sh(f"chattr -i {PATH}; touch {PATH}/local")
    assert head.step("mount_start") == ""
    assert head.sh(f"ls {PATH}").split() == ["lost+found", "replicated"]
    assert head.step("mount_stop") == ""
    assert head.sh(f"ls {PATH}").split() == ["local"]


@pytest.mark.long
def test_the_record_of_connections_is_replaced_after_a_recursive_chown(head, device):
    head.configure(at(PATH, NEW, create=True), device)
    assert head.step("mount_start") == ""
    head.sh(f"touch {PATH}/.vastsky/untrusted; chown -R 4001 {PATH}")
    assert head.step("mount_stop") == head.step("mount_start") == ""
    assert head.sh(f"find {PATH}/.vastsky -printf %U") == "0"


@pytest.mark.parametrize("link", ["/srv/app", "/srv/app/lib", PATH])
def test_the_step_follows_no_link(head, device, link):
    head.sh(f"mkdir -p /srv/other $(dirname {link}); ln -s /srv/other {link}")
    head.configure(at(PATH, NEW, create=True), device)
    assert f"the path {link} contains a symbolic link" in head.step("mount_start")
    assert head.sh("ls -A /srv/other") == ""
    assert device not in head.sh("cat /proc/mounts")


@pytest.mark.parametrize("change", ["chown 4001", "chmod 775", "chmod 1777"])
def test_the_step_refuses_a_parent_that_others_can_modify(head, device, change):
    head.sh(f"mkdir /srv/app; {change} /srv/app")
    head.configure(at(PATH, NEW, create=True), device)
    assert "/srv/app can be modified by an account other" in head.step("mount_start")
    assert head.sh("ls -A /srv/app") == ""


def test_the_step_refuses_a_direct_parent_that_all_can_modify(head, device):
    head.sh("mkdir /srv/app; mkdir -m 1777 /srv/app/lib")
    head.configure(at(PATH, NEW, create=True), device)
    assert "/srv/app/lib can be modified by an account other" in head.step("mount_start")


WITH_UNITS = at(PATH, SERVICE, create=True)


def is_immutable(head, path):
    """Looks below the mount."""
    flags = head.sh(f"unshare --mount sh -c 'umount {PATH} 2>/dev/null; lsattr -d {path}'")
    return "i" in flags.split()[0]


@pytest.mark.default_cases("owner")
@pytest.mark.parametrize("parent", ["-o 4001 -m 700", "-g 4001 -m 2775"], ids=["owner", "group"])
def test_a_mount_point_in_a_services_directory_cannot_be_replaced(head, device, parent):
    head.sh(f"install -d {parent} /srv/app/lib; mkdir {PATH}; touch {PATH}/local")
    head.configure(WITH_UNITS, device)
    assert head.step("mount_start") == ""
    # Where the directory is no mount point, only its flag prevents this.
    rename = f"setpriv --reuid 4001 --regid 4001 --clear-groups mv {PATH} {PATH}.old"
    assert "not permitted" in head.sh(f"unshare --mount sh -c 'umount {PATH}; ! {rename}'")
    assert head.step("mount_stop") == ""
    head.sh(f"touch {PATH}/of-its-package")
    assert head.sh("ls -A /srv/vastsky/.sealed") == ""


@pytest.mark.default_cases("mkdir")
@pytest.mark.parametrize("command", ["mkdir", "chattr"])
def test_a_mount_point_that_is_replaced_after_the_checks_is_not_used(head, device, command):
    head.sh(f"install -d -o 4001 /srv/app/lib; mkdir {PATH} /srv/other")
    head.configure(WITH_UNITS, device)
    stub = f"""{command}() {{
        if [[ $* == "-p {PATH}" || $* == "+i ." ]]; then
            mv {PATH} /srv/old; ln -s /srv/other {PATH}
        fi
        command {command} "$@"
    }}"""
    assert "cannot be made immutable" in head.step("mount_start", stub)
    assert device not in head.sh("cat /proc/mounts")
    assert not is_immutable(head, "/srv/other")
    assert not is_immutable(head, "/srv/old")


@pytest.mark.long
def test_a_mount_point_without_flags_needs_a_parent_of_roots(head, device):
    head.sh("install -d -o 4001 /srv/app/lib")
    head.configure(WITH_UNITS, device)
    assert "cannot be made immutable" in head.step("mount_start", "chattr() { return 1; }")
    head.sh("chown 0 /srv/app/lib")
    assert head.step("mount_start", "chattr() { return 1; }") == ""


@pytest.mark.long
def test_an_empty_mount_point_without_units_stays_immutable(head, device):
    head.sh("install -d -o 4001 /srv/app/lib")
    head.configure(at(PATH, NEW, create=True, owner="daemon"), device)
    assert head.step("mount_start") == head.step("mount_stop") == ""
    assert is_immutable(head, PATH)


@pytest.mark.long
def test_the_directory_of_dynamic_users_is_created_private(head, device):
    head.sh("mount -t tmpfs -o mode=755 none /var/lib")
    head.configure(at("/var/lib/private/app", NEW, create=True), device)
    assert head.step("mount_start") == ""
    assert head.sh("stat -c %a /var/lib/private").strip() == "700"


@pytest.mark.parametrize(
    "change",
    [
        "mv /srv/app/lib /srv/app/old; ln -s /srv/other /srv/app/lib",
        f"mount --bind /srv/other/data {PATH}",
    ],
    ids=["link", "mount"],
)
def test_only_the_volume_gets_the_owner(head, device, change):
    head.sh("mkdir -p /srv/other/data")
    head.configure(at(PATH, NEW, create=True, owner="db"), device)
    stub = f"id() {{ [[ $1 != -u ]] || {{ {change}; }}; echo 4001; }}"
    assert "the volume is not mounted there" in head.step("mount_start", stub)
    assert head.sh("stat -c %u /srv/other/data").strip() == "0"


@pytest.mark.parametrize("other", ["/srv/app", f"{PATH}/below"])
def test_the_step_does_not_nest_volumes(head, tmp_path, other):
    (tmp_path / "other").mkdir()
    (tmp_path / "other/mounted").touch()
    (tmp_path / "other/mount").symlink_to(other)
    head.configure(at(PATH, NEW))
    assert f"another volume is still mounted at {other}" in head.step("mount_start")


def test_quotas_are_not_accepted_without_effect(head, device):
    head.sh(f"mkfs.ext4 -q {device}")
    head.configure(at(PATH, NEW, options=("usrquota",)), device)
    assert "`tune2fs -Q usrquota /dev/vastsky/docs`" in head.step("mount_start")
    head.sh(f"tune2fs -Q usrquota {device}")
    assert head.step("mount_start", "mount() { :; }") == ""  # not every kernel has quotas


@pytest.mark.long
def test_only_btrfs_is_compressed(head, tmp_path):
    require_program("mkfs.btrfs", "btrfs-progs")
    with loop_device(tmp_path, 128 * MIB) as device:
        head.configure(at(PATH, NEW, create=True, options=("compress=zstd:1",)), device)
        assert "only Btrfs can compress" in head.step("mount_start")
        assert head.sh(f"wipefs {device}") == ""
        head.sh(f"mkfs.ext4 -q {device}")
        assert "only Btrfs can compress" in head.step("mount_start")
        head.sh(f"mkfs.btrfs -q --force {device}")
        assert head.step("mount_start") == ""
        assert "compress=zstd:1" in head.sh(f"findmnt --noheadings --output OPTIONS {PATH}")
        assert head.step("mount_stop") == ""


def test_a_new_file_system_gets_the_quotas(head, device):
    head.configure(at(PATH, NEW, create=True, options=("grpquota", "prjquota")), device)
    assert head.step("mount_start", "mount() { :; }") == ""
    lines = head.sh(f"tune2fs -l {device}").splitlines()
    assert [line.split()[0] for line in lines if "quota inode" in line] == ["Group", "Project"]


def test_only_a_new_path_or_new_options_mount_again():
    served = at(PATH)
    assert not plan.needs_remount(served, replace(served, name="renamed"))
    assert plan.needs_remount(SERVICE, replace(SERVICE, name="renamed"))
    assert plan.needs_remount(SERVICE, served)
    assert plan.needs_remount(served, at(PATH, options=("noatime",)))


def test_a_link_is_refused_before_the_services_stop(tmp_path):
    host = Host(tmp_path)
    host.do("serve", SERVICE)
    (tmp_path / "proc/1/root").mkdir(parents=True)
    (tmp_path / "proc/1/root/data").symlink_to("/etc")
    with pytest.raises(DeviceError, match="/data is a symbolic link"):
        host.do("serve", at("/data"))
    assert host.log == []


@pytest.mark.parametrize(
    ("uid", "mode", "fault"),
    [
        (0, 0o700, None),
        (4001, 0o555, MountPointFault.WRITABLE),
        (0, 0o775, MountPointFault.WRITABLE),
        (0, 0o1777, MountPointFault.PUBLIC),
    ],
)
def test_only_the_direct_parent_may_belong_to_a_service(tmp_path, uid, mode, fault):
    require_capability(CAP_SYS_ADMIN, "create root's directories")
    (parent := tmp_path / "1/root/app").mkdir(parents=True)
    os.chown(parent, uid, 0)
    parent.chmod(mode)
    found = mount_points.inspect(["/app", "/app/17", "/app/17/main"], tmp_path / "none", tmp_path)
    direct = fault if fault is MountPointFault.PUBLIC else None
    assert [each.fault for each in found] == [None, direct, fault]


def test_inspection(tmp_path):
    require_capability(CAP_SYS_ADMIN, "create root's directories")
    root, settings = tmp_path / "1/root", tmp_path / "served"
    for name in ("empty", "full", "drbd", "served/below"):
        (root / name).mkdir(parents=True)
    (root / "full/file").touch()
    (root / "link").symlink_to("empty")
    rows = (
        f"3{n} 1 7:{n} / {path} rw - ext4 /dev/x rw" for n, path in enumerate(["/drbd", "/served"])
    )
    (tmp_path / "1/mountinfo").write_text("\n".join(rows))
    (settings / "volume").mkdir(parents=True)
    (settings / "volume/mount").symlink_to("/served")
    expected = [
        MountPointState(path="/empty"),
        MountPointState(path="/missing/below"),
        MountPointState(path="/full", has_files=True),
        MountPointState(path="/full/file/below", fault=MountPointFault.FILE, at="/full/file"),
        MountPointState(path="/link/below", fault=MountPointFault.LINK, at="/link"),
        MountPointState(path="/drbd", fault=MountPointFault.MOUNTED, at="/drbd"),
    ]
    paths = [*(each.path for each in expected), "/served", "/served/below"]
    assert mount_points.inspect(paths, settings, tmp_path) == expected
