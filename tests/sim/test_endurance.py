"""The daemons' memory follows what exists, and not what has existed."""

import asyncio
import itertools
from collections import Counter
from contextlib import ExitStack
from unittest.mock import patch

import pytest

from tests.sim.fixtures.footprint import footprint
from tests.sim.fixtures.lives import LIVES, Life, prepare, volume_with
from tests.tiers import long_except
from vastskyd.head.unmapping import Unmapping
from vastskyd.simulator import loop

ROUNDS = 4
REST_S = 30.0
_IN_CI = ("volume", "clone", "use", "share", "backup", "lost_block", "failed_host", "failed_disk")
LOW_LIMITS = {
    "head.planning.backlogs._RATE_SAMPLES": 1,
    "head.legs.connections._FORGET_S": 10.0,
    "head.legs.pauses._REMEMBERED_S": 10.0,
    "manager.commands.dispatch.REMEMBERED_MAX": 1,
    "manager.commands.join._EXPIRED_KEPT_S": 0.0,
    "manager.features.backups.state.REPOSITORIES_MAX": 1,
    "manager.features.shares.exports._REMEMBERED_MAX": 1,
    "manager.rules.hosts.disk_discovery.RETIRED_MAX": 1,
    "manager.rules.hosts.revocation.REVOKED_MAX": 1,
    "manager.rules.stalls.DROPOUT_WINDOW_S": 10.0,
    "manager.state.context.EVENTS_MAX": 8,
    "manager.state.context.JOBS_MAX": 8,
    "manager.state.node_status._SHARED_MAX": 1,
    "model.ondisk.disk_metadata.DELETED_MAX": 1,
    "ports.device_changes._FORGET_S": 10.0,
    "ports.route_monitor._UNUSED_S": 10.0,
    "simulator.kernel.devicemapper.pools.SNAPSHOT_TIMES_MAX": 1,
}
"""The limits of the tables that keep a history on purpose. The first lives reach them."""


def growth(life: Life) -> dict[str, list[int]]:
    """Returns the sizes of the containers that have grown with each repetition."""

    async def main() -> list[Counter[str]]:
        cluster, found = await prepare(), []
        for number in range(ROUNDS):
            await life(cluster, f"name{number}")
            await asyncio.sleep(REST_S)
            found.append(footprint(cluster))
        return found

    with ExitStack() as stack:
        for name, limit in LOW_LIMITS.items():
            stack.enter_context(patch(f"vastskyd.{name}", limit))
        found = loop.run(main())
    sizes = {name: [each[name] for each in found] for name in found[-1]}
    sizes.pop("DeviceChanges.signalled", None)  # each pass replaces it, from `_events`
    return {n: s for n, s in sizes.items() if all(a < b for a, b in itertools.pairwise(s))}


@pytest.mark.parametrize("life", long_except(LIVES, *_IN_CI))
def test_repeated_lives_leave_nothing_behind(life: str) -> None:
    assert growth(LIVES[life]) == {}


def test_a_table_that_is_never_pruned_is_named() -> None:
    with patch.object(Unmapping, "keep_only"):
        assert growth(volume_with("")) == {"Unmapping.users": [1, 2, 3, 4]}
