"""Tests the options of shares that older releases lack, and SMB sessions."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import SimCluster
from tests.sim.shapes import simulated
from tests.sim.shares import LAN, add_user, new_share, served, share_view
from vastskyd.head.share_sessions import LISTED_MAX
from vastskyd.model.api import requests, views
from vastskyd.model.errors import ConflictError, InvalidError

OPEN = replace(LAN, insecure=True, all_squash=True)
CHANGES = (
    add_user(read_only=True),
    requests.SetShare(volume="docs", add_nfs=(OPEN,)),
    requests.SetShare(volume="docs", nfs=(), time_machine=True),
    new_share("other", address="192.0.2.11/24", nfs=(OPEN,)),
)


@simulated(lambda: SimCluster(1))
async def test_options_reach_the_head_and_the_view(cluster: SimCluster) -> None:
    cluster.world.power_cut("h2")
    await asyncio.sleep(30)
    await cluster.do(new_share(head="h1", nfs=(OPEN,)))
    assert (await share_view(cluster)).nfs == (OPEN,)
    for change in ({"time_machine": True}, {"nfs": (replace(OPEN, root_squash=False),)}):
        with pytest.raises(InvalidError):
            await cluster.ask(requests.SetShare(volume="docs", **change))
    for request in CHANGES[:3]:
        await cluster.do(request)
    share = served(cluster, "h1").serving.share
    assert share.streams
    for each in (share, await share_view(cluster)):
        assert (each.time_machine, each.users[0].read_only) == (True, True)


def session(user: str, client: str, *paths: str) -> views.ShareSession:
    files = tuple(views.ShareOpenFile(path, True, False) for path in paths)
    return views.ShareSession(user, client, len(files), files)


@simulated(lambda: SimCluster(3))
async def test_sessions_are_selected_and_ended(cluster: SimCluster) -> None:
    async def users(kind: type = requests.ListShareSessions, **selection: str) -> list[str]:
        return [
            each.user for each in (await cluster.ask(kind(volume="docs", **selection))).sessions
        ]

    await cluster.do(new_share(head="h2"))
    cluster.world.hosts["h2"].kernel.steps[served(cluster, "h2").volume].sessions = [
        (1, session("alice", "192.0.2.7", "plans/a")),
        (1, session("bob", "192.0.2.7")),
        (2, session("carol", "2001:db8::1", *(f"plans{n}" for n in range(LISTED_MAX)))),
    ]
    found = await cluster.ask(requests.ListShareSessions(volume="docs"))
    assert (found.truncated, sum(len(each.files) for each in found.sessions)) == (True, LISTED_MAX)
    assert await users(path="\\Plans\\") == await users(user="Alice") == ["alice"]
    assert await users(client="2001:DB8:0::1") == ["carol"]
    assert await users(path="./plans//a") == await users(user="PC\\alice") == ["alice"]
    assert await users(client="::ffff:192.0.2.7") == ["alice", "bob"]
    paths = (
        "/",
        "Z:\\plans",
        "\\\\host\\docs\\plans",
        "smb://host/docs",
        "/srv/vastsky/docs",
        "a/..",
    )
    others = (
        {},
        {"client": "laptop"},
        {"user": "alice@ad.test"},
        {"user": "AD\\", "path": "plans"},
    )
    for selection in (*others, *({"path": each} for each in paths)):
        with pytest.raises(InvalidError):
            await users(requests.EndShareSessions, **selection)
    assert await users(requests.EndShareSessions, user="alice", client="192.0.2.8") == []
    assert await users(requests.EndShareSessions, user="alice") == ["alice", "bob"]
    assert await users() == ["carol"]
    await cluster.do(requests.DetachVolume(volume="docs"))
    with pytest.raises(ConflictError, match="does not serve SMB"):
        await users()
