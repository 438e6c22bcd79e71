"""A standby head is reported if the accounts of a service would not own their files there."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import SimCluster
from tests.sim.served import OTHER_UNIT, UNIT, hosts, kernel_of, mounted, until_state
from tests.sim.shapes import simulated
from vastskyd.head.standby_checks import CHECK_AGAIN_S
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.serving import Mount, Serving
from vastskyd.model.ids import NodeId
from vastskyd.model.state.account_ids import mismatches
from vastskyd.model.state.needs import Account


def accounts(db: int = 100, web: int = 101, logs: int = 4, unrelated: int = 7) -> list[Account]:
    return [
        Account(name="db", uid=db, gid=db + 50),
        Account(name="db", uid=db, gid=db + 50, unit=UNIT),
        Account(name="db", gid=db + 50, unit=UNIT),
        Account(name="web", uid=web, gid=web + 50, unit=UNIT),
        Account(name="logs", gid=logs, unit=UNIT),
        Account(name="unrelated", uid=unrelated, gid=unrelated, unit=OTHER_UNIT),
    ]


@pytest.mark.parametrize(
    ("owner", "other", "expected"),
    [
        ("", accounts(unrelated=8), []),
        ("", accounts(db=102), ["db", "db"]),
        ("", accounts(logs=5), ["logs"]),
        ("", [], []),
        ("db", accounts(db=102), []),
        ("db", accounts(db=101, web=100), []),
        ("db", accounts(db=101, web=102), ["web"]),
        ("db", accounts(web=102), ["web"]),
        ("db", accounts(db=102)[1:], []),
    ],
)
def test_only_ids_that_no_head_changes_must_be_equal(
    owner: str, other: list[Account], expected: list[str]
) -> None:
    serving = Serving(initiators=(), user="", secret="", mount=Mount(owner=owner), units=(UNIT,))
    assert [each.name for each in mismatches(serving, accounts(), other)] == expected


async def unready(cluster: SimCluster) -> list[views.Problem]:
    await asyncio.sleep(CHECK_AGAIN_S + 15)
    return [p for p in (await cluster.status()).worst_problems if p.kind == "standby-unready"]


@simulated(lambda: hosts(4))
async def test_a_head_with_other_ids_is_reported_and_chosen_last(cluster: SimCluster) -> None:
    for head, uid in (("n2", 101), ("n3", 102), ("n4", 101)):
        kernel_of(cluster, head).accounts = accounts(web=uid)
    await mounted(cluster, "n2")
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("n3"), NodeId("n4"))))
    problems = await unready(cluster)
    assert len(problems) == 1
    problem = problems[0]
    assert "n3 is not ready for v: the user web has uid 101 on n2, but 102 on n3" in problem.message
    assert "on n3, run `usermod --uid 101 web`" in problem.hint
    cluster.world.power_cut("n2")
    await cluster.until("moved", 120, lambda: cluster.state_of("v").attachment.head != "n2")
    await until_state(cluster, "serving", within_s=120)
    assert (await cluster.volume("v")).head == "n4"
    kernel_of(cluster, "n3").accounts = accounts()
    assert await unready(cluster) == []


@simulated(lambda: hosts(3))
async def test_a_head_that_cannot_map_the_owners_ids_is_reported(cluster: SimCluster) -> None:
    hardened = Account(name="db", uid=100, gid=100, can_map=False)
    for head in ("n2", "n3"):
        kernel_of(cluster, head).accounts = [hardened]
    await mounted(cluster, "n2", owner="db")
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("n3"),)))
    assert await unready(cluster) == []
    # With the same ids, n2 may still be mapping those of a former head.
    for present in (replace(hardened, gid=101), replace(hardened, can_map=True)):
        kernel_of(cluster, "n2").accounts = [present]
        (problem,) = await unready(cluster)
        assert "n3 has no user namespaces" in problem.message
        assert "user.max_user_namespaces" in problem.hint


@simulated(lambda: hosts(3))
async def test_removing_the_owner_warns_if_the_heads_ids_differ(cluster: SimCluster) -> None:
    kernel_of(cluster, "n2").accounts = [Account(name="db", uid=100, gid=100)]
    await mounted(cluster, "n2", owner="db")
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("n3"),)))
    for uid, owner, warns in ((100, "", False), (101, None, False), (101, "", True)):
        kernel_of(cluster, "n3").accounts = [Account(name="db", uid=uid, gid=100)]
        await asyncio.sleep(CHECK_AGAIN_S + 15)
        request = requests.ServeMount(volume="v", owner=owner, no_units=True, dry_run=True)
        done = await cluster.ask(request)
        assert any("`--owner db`" in each for each in done.warnings) == warns
