"""Heads whose accounts have different IDs."""

import asyncio
import os

import pytest

from tests.stories.site_fixtures import MOUNT, story
from vastskyd.head.volume_services import POLL_S

CAPABILITY = bytes.fromhex("0100000200200000") + bytes(12)  # CAP_NET_RAW


async def serve_two_accounts(site):
    await site.serve("--owner db")
    for name in ("db", "web"):
        site.n1.sh(f"install -d -m 700 -o {name} -g {name} {MOUNT}/{name}")
        write = f"ExecStartPre=sh -ec 'echo >>{MOUNT}/{name}/starts; sync -f {MOUNT}'"
        site.install(
            f"{name}.service", f"[Service]\nUser={name}\n{write}\nExecStart=sleep infinity"
        )
    await site.run("volume serve db --mount --unit db.service --unit web.service")


def accounts(head):
    return head.sh(f"cd {MOUNT}; stat -c %U:%G db/starts web/starts lost+found").split()


@story
async def test_two_accounts_with_exchanged_ids_fail_over_and_return(site):
    site.n1.add_accounts(db=4001, web=4002)
    site.n2.add_accounts(web=4001, db=4002)
    await serve_two_accounts(site)
    program = f"{MOUNT}/db/program"
    site.n1.sh(f"install -m 6755 -o db -g web /dev/null {program}")
    os.setxattr(site.n1.path(program), "security.capability", CAPABILITY)
    site.n1.sh(f"sync -f {MOUNT}")
    site.power_cut("n1")
    await site.reaches("serving", "n2")
    assert accounts(site.n2) == ["db:db", "web:web", "root:root"]
    site.power_on("n1")
    await site.until("db is healthy", 300, lambda: is_ok(site))
    await site.run("volume move db n1")
    assert accounts(site.n1) == ["db:db", "web:web", "root:root"]
    assert site.n1.sh(f"stat -c %a:%U:%G {program}") == "6755:db:web"
    assert os.getxattr(site.n1.path(program), "security.capability") == CAPABILITY


def renumber(head, gid):
    """Like `groupmod --gid`, which cannot replace the head's files."""
    (head.disk / "etc/passwd").write_text(f"root:x:0:0::/:\ndb:x:4001:{gid}::/:\n")
    (head.disk / "etc/group").write_text(f"root:x:0:\ndb:x:{gid}:\n")


@pytest.mark.default_cases("4005-4005-4005")
@pytest.mark.parametrize(
    ("here", "there", "shown"), [(4005, 4005, 4005), (4005, 4001, 4001), (4001, 4005, 4001)]
)
@story
async def test_files_stay_with_their_group_after_chgrp_and_a_power_cut(site, here, there, shown):
    """In the last case the group is not the owner's, but has the owner's gid of the next head."""
    renumber(site.n1, 4001)
    renumber(site.n2, there)
    site.n2.sh("hostname other")
    await site.serve("--owner db")
    site.n1.sh(f"install -o db -g db /dev/null {MOUNT}/table")
    await asyncio.sleep(POLL_S + 1)
    renumber(site.n1, here)
    site.n1.sh(f"chgrp -R 4005 {MOUNT}; sync -f {MOUNT}")
    await asyncio.sleep(POLL_S + 1)
    site.power_cut("n1")
    await site.reaches("serving", "n2")
    assert site.n2.sh(f"cd {MOUNT}; stat -c %g . table").split() == [str(shown)] * 2


async def is_ok(site):
    return (await site.attempt("status --check")).code == 0


@pytest.mark.long
@story
async def test_a_move_to_a_head_with_other_ids_returns_without_damage(site):
    site.n1.add_accounts(db=4001, web=4002)
    site.n2.add_accounts(db=4002, web=4003)
    await serve_two_accounts(site)
    await site.refused("volume move db n2")
    await site.reaches("serving", "n1")
    assert accounts(site.n1) == ["db:db", "web:web", "root:root"]


@pytest.mark.long
@story
async def test_a_volume_with_an_immutable_file_moves(site):
    site.n1.add_accounts(db=4001, web=4002)
    site.n2.add_accounts(web=4001, db=4002)
    await serve_two_accounts(site)
    site.n1.sh(f"install -o db /dev/null {MOUNT}/db/fixed; chattr +i {MOUNT}/db/fixed")
    await site.run("volume move db n2")
    assert accounts(site.n2) == ["db:db", "web:web", "root:root"]
    assert site.n2.sh(f"stat -c %U {MOUNT}/db/fixed") == "db"


@pytest.mark.long
@story
async def test_a_new_owner_on_a_head_with_other_ids_exchanges_no_files(site):
    site.n1.add_accounts(db=4001, web=4002)
    site.n2.add_accounts(web=4001, db=4002)
    await serve_two_accounts(site)
    await site.run("volume move db n2")
    await site.run("volume serve db --mount --owner web")
    assert accounts(site.n2) == ["db:db", "web:web", "root:root"]
    await site.run("volume move db n1")
    assert accounts(site.n1) == ["db:db", "web:web", "root:root"]
    assert site.n1.sh(f"stat -c %U:%G {MOUNT}") == "web:web"


@pytest.mark.long
@story
async def test_an_imported_file_system_gets_the_heads_ids(site):
    site.n1.add_accounts(db=4001)
    site.install("db.service", f"[Service]\nUser=db\nType=oneshot\nExecStart=cat {MOUNT}/table")
    site.n1.sh("install -D -m 600 -o 27 -g 27 /etc/passwd /srv/old/table")
    await site.create(mkfs="mkfs.ext4 -q -E root_owner=27:27 -d /srv/old {}")
    await site.run("volume serve db --mount --owner db --unit db.service")
    assert site.n1.sh(f"cd {MOUNT}; stat -c %U:%G . table").split() == ["db:db", "db:db"]


@pytest.mark.long
@pytest.mark.parametrize("first", ["--owner db", ""], ids=["older-release", "no-owner"])
@story
async def test_a_new_owner_exchanges_no_files_on_a_volume_without_a_record(site, first):
    site.n1.add_accounts(db=4001, web=4002)
    await site.serve(first)
    site.n1.sh(f"cd {MOUNT}; touch table page; chown db: . table; chown web: page")
    if first:
        os.removexattr(site.n1.path(MOUNT), "trusted.vastsky.owner")
    for owner in ("web", "db"):
        await site.run(f"volume serve db --mount --owner {owner}")
        found = site.n1.sh(f"cd {MOUNT}; stat -c %U:%G . table page").split()
        assert found == [f"{owner}:{owner}", "db:db", "web:web"]
