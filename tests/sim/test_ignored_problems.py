"""Ignored problems leave their places among the worst ones to others."""

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.shapes import all_roles, simulated
from vastskyd.model.api import requests


@simulated(lambda: SimCluster(1, all_roles(2, 1)))
async def test_an_ignored_problem_hides_no_other(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("vastskyd.manager.derived.problems.WORST_MAX", 1)
    for disk in list(cluster.state().disks):
        await cluster.ask(requests.FailDisk(disk=disk))
    (first,) = (await cluster.status()).worst_problems
    for name in (first.subject, first.about):
        found = await cluster.ask(requests.ShowStatus(ignore=(f"{first.kind}:{name}",)))
        (second,) = found.worst_problems
        assert (second.kind, second.subject == first.subject) == (first.kind, False)
    found = await cluster.ask(requests.ShowStatus(ignore=(first.kind,)))
    assert first.kind not in [each.kind for each in found.worst_problems]
