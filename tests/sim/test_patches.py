"""Patches leave hosts and the manager with the same states as complete messages."""

from typing import Any

import pytest

from tests.sim import season, shapes, storm
from tests.sim.cluster import SimCluster
from tests.sim.sharing import TWO_HOSTS
from vastskyd.manager.derived import desired_state_builder
from vastskyd.manager.service import Manager
from vastskyd.model.api import requests
from vastskyd.model.errors import UnreachableError
from vastskyd.model.protocol.peer_requests import PatchDesiredState, PatchReport
from vastskyd.model.units import GIB, MIB
from vastskyd.node import agent
from vastskyd.node.cluster_node import ClusterNode


@pytest.fixture(autouse=True)
def _always_patch(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(desired_state_builder, "_PATCHES_FROM", 0)


def run(body: Any) -> None:
    shapes.simulate(body, lambda: SimCluster(1, TWO_HOSTS, disk_bytes=GIB))


def deletes(patch: PatchDesiredState | PatchReport) -> bool:
    if isinstance(patch, PatchReport):
        return any(each.condition == "gone" for each in patch.report.storage.extents)
    return any(each.presence == "release" for each in patch.desired.storage.extents)


def intercept(monkeypatch: pytest.MonkeyPatch, kind: Any, fault: str = "") -> list[Any]:
    """Returns the requests of that kind to and from h1. The first deletion has the fault."""
    route, seen = ClusterNode._route, []

    async def faulty(member: ClusterNode, peer: Any, request: Any) -> Any:
        if "h1" in (peer, member.identity.node) and isinstance(request, kind):
            is_first = deletes(request) and not any(map(deletes, seen))
            seen.append(request)
            if is_first and fault == "ignored":
                return requests.Done()
            if is_first and fault == "unanswered":
                await route(member, peer, request)
                raise UnreachableError("no answer")
        return await route(member, peer, request)

    monkeypatch.setattr(ClusterNode, "_route", faulty)
    return seen


@pytest.mark.parametrize("fault", ["ignored", "unanswered"])
@pytest.mark.parametrize("kind", [PatchDesiredState, PatchReport])
def test_lost_patch_is_made_up_for(monkeypatch: pytest.MonkeyPatch, kind: Any, fault: str) -> None:
    seen = intercept(monkeypatch, kind, fault)

    async def body(cluster: SimCluster) -> None:
        await cluster.create("old", 8 * MIB)
        await cluster.ask(requests.DeleteVolume(volume="old"))
        await cluster.until("a patch is lost", 5, lambda: any(map(deletes, seen)))
        await cluster.create("v", 8 * MIB)
        # The periodic report would come later.
        await cluster.until("only v has extents", 10, lambda: len(cluster.state().extents) == 2)
        await cluster.attach("v", "h1")

    run(body)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(11, 14))
def test_patches_match_under_random_faults(monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    take, patch_of, whole, matches = Manager._take_report, agent.report_patch, {}, set()

    def remembered(old: Any, new: Any) -> PatchReport:
        whole[new.life, new.sequence] = new
        return patch_of(old, new)

    def checked(manager: Manager, node: Any, request: Any, at_s: float) -> None:
        take(manager, node, request, at_s)
        if report := whole.pop(manager._last_reports.get(node), None):
            status = manager._node_status[node]
            matches.add(status == status.with_report(report, manager._shared))

    monkeypatch.setattr(agent, "report_patch", remembered)
    monkeypatch.setattr(Manager, "_take_report", checked)
    storm.run(seed, None)
    for mode in season.Mode:
        whole.clear()
        season.run(seed, mode, 0.5)
    assert matches == {True}
