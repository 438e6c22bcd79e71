"""Each head shows a volume's files with its own IDs of their owner, and changes none of them."""

import json
import os
import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from tests.kernel.loops import loop_device
from tests.requirements import require_program
from tests.services.namespace import namespace
from tests.services.serving_fixtures import SERVICE
from tests.services.step_fixtures import MOUNT, Head
from vastskyd.model.cluster.serving import Mount
from vastskyd.model.units import MIB
from vastskyd.services import owners

RECORD = "trusted.vastsky.owner"
ACL = "system.posix_acl_access"
NET_RAW = struct.pack("<5I", 0x02000001, 1 << 13, 0, 0, 0)
MKFS = {
    "ext2": ("e2fsprogs", 32, "{} 16m"),
    "ext3": ("e2fsprogs", 32, "{} 16m"),
    "ext4": ("e2fsprogs", 16, "{}"),
    "xfs": ("xfsprogs", 512, "-d size=320m {}"),
    "btrfs": ("btrfs-progs", 512, "--byte-count 320m {}"),
}
# What 0.10.0 stores after it has given the owner 4002, which another account's files had.
EXCHANGED = {
    "name": "db", "ids": ["u4002", "g4002"], "displaced": {"u4001": "u4002", "g4001": "g4002"},
    "unsettled": [], "begun": [], "unmarked": False,
}  # fmt: skip


def acl(user, group):
    none = 0xFFFFFFFF
    rows = ((1, 6, none), (2, 4, user), (4, 4, none), (8, 6, group), (16, 6, none), (32, 0, none))
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *each) for each in rows)


class Volume:
    def __init__(self, head, device):
        self.head, self.device, self.top = head, device, head.path(MOUNT)
        self.account = ""

    def attempt(self, uid=0, gid=None, owner="db", stubs="", host=""):
        """Mounts it as a head with these IDs does, and returns the error."""
        if self.head.directory.has("steps"):
            assert self.head.step("mount_stop", self.account) == ""
        serving = replace(SERVICE.serving, mount=Mount(owner=owner), units=())
        self.head.configure(replace(SERVICE, serving=serving), self.device)
        self.set_account(uid, gid or uid, host)
        return self.head.step("mount_start", f"{self.account}\n{stubs}")

    def set_account(self, uid, gid, host=""):
        """The account comes from a directory service, so /etc/passwd does not have it."""
        self.account = f"""id() {{ [[ $1 == -u ]] && echo {uid} || echo {gid}; }}
            getent() {{ [[ $1 == passwd ]] && echo db:x:{uid}:{gid}::/:; }}
            timeout() {{ "${{@:2}}"; }}
            HOSTNAME={host or f"head-{uid}-{gid}"}"""

    def mount(self, *ids, **options):
        assert self.attempt(*ids, **options) == ""

    def sh(self, script):
        return self.head.sh(f"cd {MOUNT}; {script}")

    def ids(self, names):
        return self.sh(f"stat -c %u:%g {names}").split()

    def is_mapped(self):
        return "idmapped" in self.sh("findmnt --noheadings --output OPTIONS .")

    def prepare(self, script, record=None):
        """Gives it the contents that another host or release has left."""
        self.mount(owner="")
        self.sh(script)
        if record is not None:
            os.setxattr(self.top, RECORD, json.dumps(record).ljust(400).encode())


@pytest.fixture
def volume(tmp_path, request):
    kind = getattr(request, "param", "ext4")
    package, size_mib, arguments = MKFS[kind]
    require_program(f"mkfs.{kind}", package)
    with loop_device(tmp_path, size_mib * MIB) as device, namespace() as space:
        space.sh(f"mkfs.{kind} -q {arguments.format(device)}")
        yield Volume(Head(space, tmp_path), device)


@pytest.mark.default_cases("ext4")
@pytest.mark.parametrize("volume", MKFS, indirect=True)
def test_another_head_shows_its_own_ids_and_changes_no_file(volume):
    volume.mount(4001)
    assert not volume.is_mapped()
    volume.sh("touch own other root; chown 4001:4001 own; chown 4002:4003 other; chmod 6755 own")
    os.setxattr(volume.top / "own", "security.capability", NET_RAW)
    os.setxattr(volume.top / "root", ACL, acl(4001, 4001))
    changed = volume.sh("chattr +i own; stat -c %a,%z own other root")

    volume.mount(4002, 4003)
    assert volume.ids(". own other root") == ["4002:4003", "4002:4003", "4001:4001", "0:0"]
    assert os.getxattr(volume.top / "root", ACL) == acl(4002, 4003)
    assert os.getxattr(volume.top / "own", "security.capability") == NET_RAW
    assert volume.sh("stat -c %a,%z own other root") == changed
    assert {"nosuid", "nodev"} < set(volume.sh("findmnt -no OPTIONS .").split(","))
    volume.sh("setpriv --reuid 4002 --regid 4003 --clear-groups touch new")
    volume.sh("fsfreeze --freeze . && fsfreeze --unfreeze .")

    volume.mount(4001)
    assert volume.ids("own other new") == ["4001:4001", "4002:4003", "4001:4001"]


@pytest.mark.long
@pytest.mark.parametrize("volume", ["xfs", "btrfs"], indirect=True)
def test_a_mapped_file_system_grows(volume):
    volume.mount(4001)
    volume.mount(4002)
    volume.head.directory.mark_started(started=True)
    assert volume.head.step("mount_reload") == ""
    assert int(volume.sh("df -B1 --output=size .").split()[1]) > 400 * MIB


@pytest.mark.long
@pytest.mark.parametrize("volume", ["ext3"], indirect=True)
def test_ext3_that_is_mounted_elsewhere_under_its_own_type_is_served(volume):
    volume.head.sh(f"mkdir /srv/other; mount -t ext3 {volume.device} /srv/other")
    volume.mount(4001)
    assert volume.ids(".") == ["4001:4001"]


def test_a_repeated_step_keeps_the_map_and_the_record(volume):
    volume.mount(4001)
    volume.mount(4002)
    assert volume.head.step("mount_start", volume.account) == ""
    assert volume.ids(".") == ["4002:4002"]
    assert json.loads(os.getxattr(volume.top, RECORD))["ids"] == ["u4001", "g4001"]
    assert volume.head.step("mount_stop") == ""
    assert not volume.head.is_mounted()


@pytest.mark.long
def test_a_mount_that_is_busy_for_a_moment_is_mapped(volume):
    volume.mount(4001)
    busy = f'python3() {{ sleep 1 <{MOUNT} >/dev/null 2>&1 & command python3 "$@"; }}'
    volume.mount(4002, stubs=busy)
    assert volume.ids(".") == ["4002:4002"]


@pytest.mark.long
def test_a_head_without_user_namespaces_says_so(volume):
    volume.mount(4001)
    refused = 'python3() { strace -fo /dev/null -e inject=unshare:error=ENOSPC python3 "$@"; }'
    volume.mount(4001, stubs=refused)
    assert "user.max_user_namespaces" in volume.attempt(4002, stubs=refused)
    assert not volume.head.directory.has("unusable")


@pytest.mark.long
@pytest.mark.parametrize("obstacle", ["chattr +i .", "cat /dev/zero >filler || true"])
def test_a_volume_that_cannot_take_the_record_is_mapped(volume, obstacle):
    volume.prepare(f"chown 27:28 .; {obstacle}")
    volume.mount(4001)
    assert volume.ids(".") == ["4001:4001"]


@pytest.mark.long
def test_a_group_that_was_given_to_the_top_directory_stays(volume):
    volume.prepare("touch own; chown 4001:4001 own; chown 4001:33 .")
    volume.mount(4001)
    volume.mount(4002)
    assert volume.ids(". own") == ["4002:33", "4002:4002"]


@pytest.mark.long
def test_an_adopted_volume_gets_each_heads_group_if_only_the_gid_differs(volume):
    volume.prepare("touch own; chown 4001:4005 . own")
    for gid in (4002, 4005):
        volume.mount(4001, gid)
        assert volume.ids(". own") == [f"4001:{gid}"] * 2


@pytest.mark.long
@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("4001:4001", "4001:4005"),
        ("4002:4003", "4002:4005"),
        ("4002:4003", "4002:4001"),
        ("4002:4003", "4005:4003"),
        ("4002:4003", "4001:4001"),
    ],
)
@pytest.mark.parametrize("then", ["power cut", "move"])
def test_files_follow_an_account_that_an_administrator_renumbers(volume, before, after, then):
    volume.mount(4001)
    volume.sh("touch own; chown 4001:4001 own")
    volume.mount(*before.split(":"), host="changed")
    volume.sh(f"chown -R {after} .")
    if then == "move":
        volume.set_account(*after.split(":"), host="changed")
    volume.mount(*after.split(":"), host="other" if then == "move" else "changed")
    assert volume.ids(". own") == [after] * 2
    for ids in ("4001:4001", after):
        volume.mount(*ids.split(":"))
        assert volume.ids(". own") == [ids] * 2


@pytest.mark.long
def test_an_unmount_asks_for_the_account_only_after_chgrp_and_does_not_need_it(volume):
    hung = 'timeout() { : >/run/asked; command timeout "$1" sleep infinity; }'
    for script in ("true", "chgrp -R 4005 ."):
        assert not volume.head.path("/run/asked").exists()
        volume.mount(4001)
        volume.sh(script)
        assert volume.head.step("mount_stop", hung) == ""
        assert not volume.head.is_mounted()
    assert volume.head.path("/run/asked").exists()


@pytest.mark.default_cases("4001-4002")
@pytest.mark.parametrize(("here", "there"), [(4001, 4002), (4002, 4001)])
def test_a_group_with_the_owners_gid_of_another_head_keeps_its_files(volume, here, there):
    volume.mount(4001)
    volume.mount(4001, here)
    volume.sh(f"touch given; chgrp -R {there} .")
    volume.mount(4001, here)
    volume.mount(4001, there)
    volume.sh(f"touch own; chgrp {there} own")
    volume.mount(4001, here)
    assert volume.ids(". given own") == [f"4001:{there}", f"0:{there}", f"0:{here}"]


@pytest.mark.long
@pytest.mark.parametrize(("changed", "other_gid"), [(".", 33), (". own", 4002)])
def test_another_group_is_not_taken_for_the_owners(volume, changed, other_gid):
    volume.mount(4001)
    before = volume.sh(f"touch own; chown 4001:4001 own; chgrp 33 {changed}; stat -c %u:%g . own")
    volume.mount(4002, other_gid)
    volume.mount(4001)
    assert volume.ids(". own") == before.split()


@pytest.mark.long
@pytest.mark.parametrize(("name", "number"), [("root", 0), ("web", 4002)])
def test_a_new_owner_gets_only_the_top_directory(volume, name, number):
    volume.mount(4001)
    volume.sh("touch own other; chown 4001:4001 own; chown 4002:4002 other")
    volume.mount(number, owner=name)
    assert volume.ids(". own other") == [f"{number}:{number}", "4001:4001", "4002:4002"]


@pytest.mark.long
def test_an_administrators_chown_replaces_the_record(volume):
    volume.mount(4001)
    volume.prepare("touch own; chown 4002:4002 . own")
    volume.mount(4002)
    assert (volume.ids(". own"), volume.is_mapped()) == (["4002:4002"] * 2, False)


@pytest.mark.long
@pytest.mark.parametrize("record", [[], {"name": "db"}, EXCHANGED | {"ids": ["u4002", "g-1"]}])
def test_a_damaged_record_is_replaced(volume, record):
    volume.prepare("chown 4002:4002 .", record)
    volume.mount(4001)
    assert volume.ids(".") == ["4001:4001"]


@pytest.mark.default_cases("4003-4002")
@pytest.mark.parametrize(("own", "other"), [(4001, 4002), (4002, 4001), (4003, 4002)])
def test_files_that_the_previous_release_has_displaced_get_their_ids_again(volume, own, other):
    volume.prepare("touch other; chown 4002:4002 .; chown 4001:4001 other", EXCHANGED)
    volume.mount(own)
    assert volume.ids(". other") == [f"{own}:{own}", f"{other}:{other}"]
    assert json.loads(os.getxattr(volume.top, RECORD)).items() >= EXCHANGED.items()


@pytest.mark.long
def test_a_group_that_the_previous_release_could_not_settle_is_not_exchanged(volume):
    record = EXCHANGED | {"displaced": {}, "unsettled": ["g4005", "g4002"]}
    volume.prepare("touch own; chown 4002:4002 .; chown 4002:4005 own", record)
    volume.mount(4002, 4005)
    assert volume.ids("own") == ["4002:4005"]


BEGUN = EXCHANGED | {"begun": [{"u4002": "u4003"}]}


@pytest.mark.default_cases("marked")
@pytest.mark.parametrize(
    ("link", "record"),
    [("begun", BEGUN), ("", BEGUN | {"unmarked": True}), ("4003:4003", None)],
    ids=["marked", "unmarked", "before-0.10.0"],
)
def test_an_unfinished_change_is_refused_until_it_is_repaired(volume, link, record):
    mark = f"ln -s {link} .vastsky-owner-{link}" if link else ""
    volume.prepare(f"touch own; chown 4002:4002 .; chown 4003 own; {mark}", record)
    remedy = "delete .vastsky-owner-*" if link else f"setfattr -x {RECORD}"
    assert remedy in volume.attempt(4001)
    assert volume.head.directory.has("unusable")
    volume.prepare("chown 4002 own; rm -f .vastsky-owner-*")
    if not link:
        os.removexattr(volume.top, RECORD)
    volume.mount(4001)
    assert volume.ids("own") == ["4001:0"]


@pytest.mark.long
def test_a_link_of_the_service_does_not_keep_it_from_starting(volume):
    volume.prepare("ln -s 7:7 .vastsky-owner-7:7; chown -h 4001:4001 . .vastsky-owner-7:7")
    volume.mount(4002)


IDS = st.sampled_from([0, 1, 2, 3, 7, 2**32 - 2])


@given(IDS, IDS, st.none() | IDS)
def test_a_map_covers_each_id_once_and_keeps_roots(stored, wanted, displaced):
    id_map = owners.permutation(stored, wanted, displaced)
    assert 0 not in id_map
    assert 0 in (stored, wanted) or id_map.get(stored, stored) == wanted
    rows = list(owners.ranges(id_map))
    for side in (0, 1):
        spans = sorted((row[side], row[side] + row[2]) for row in rows)
        assert [0, *(end for _, end in spans)] == [*(start for start, _ in spans), 2**32 - 1]
