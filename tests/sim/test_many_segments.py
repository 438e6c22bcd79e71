"""A volume with hundreds of segments is provisioned and attached like a small one."""

import asyncio
from unittest.mock import Mock

import pytest

from tests.sim import runs
from tests.sim.shapes import INSTANT, LARGE_POLICY, converged
from vastskyd.head import service
from vastskyd.model.api import requests
from vastskyd.model.units import GRAIN_BYTES, TIB
from vastskyd.simulator import loop

# Each plan covers all segments. One for each connection would make the work quadratic.
PLANS_MAX = 40


@pytest.mark.default_cases("1")
@pytest.mark.parametrize("tib", [1, 16])
def test_volume_is_created_while_a_host_is_down_and_attached_with_three_copies(
    tib: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    plans, plan_volume = Mock(), service.plan_volume

    def counted(*arguments, **options):
        plans()
        return plan_volume(*arguments, **options)

    async def main() -> None:
        cluster = converged(
            0, 3, disk_bytes=12 * TIB, hardware=INSTANT, policy=LARGE_POLICY, auto_copies=True
        )

        def copies() -> set[int]:
            return {len(segment.legs) for segment in cluster.state_of("v").segments}

        await cluster.enrol_all()
        cluster.world.power_cut("n3")
        await asyncio.sleep(30)
        await cluster.do(requests.CreateVolume(name="v", size_bytes=tib * TIB, copies=0), 600)
        assert copies() == {2}
        cluster.power_on("n3")
        await cluster.until("it has its third legs", 600, lambda: copies() == {3})
        await cluster.do(requests.AttachVolume(volume="v", head="n1"), 600)
        segments = cluster.state_of("v").segments
        assert len(segments) == 16 * tib
        assert plans.call_count <= PLANS_MAX
        assert {len(segment.in_sync()) for segment in segments} == {3}
        for grain in (0, tib * TIB // GRAIN_BYTES - 1):
            assert await cluster.checker.write("n1", "v", grain)
        await cluster.checker.read_all("n1", "v")
        cluster.world.check()

    monkeypatch.setattr(service, "plan_volume", counted)
    # The comparison with full passes would itself be quadratic.
    (runs.run if tib == 1 else loop.run)(main())
