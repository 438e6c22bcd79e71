"""Simulated clusters have the product's defaults, except for the deviations that are named here."""

from typing import Any

import pytest
from msgspec.structs import asdict

from tests.sim import runs, season
from tests.sim.__main__ import MODES, _mode_of
from tests.sim.cluster import TOGETHER, SimCluster, has_defaults
from tests.sim.cross.scenario import SETUPS
from tests.sim.fixtures.disks import SPREAD
from tests.sim.fixtures.managers import default_cluster, new_cluster, settle_on
from tests.sim.shapes import all_roles, converged, simulate
from tests.sim.storm import Storm
from vastskyd.config.settings import Config
from vastskyd.kernel.clock import SystemClock
from vastskyd.model.api import requests
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.ids import NodeId
from vastskyd.model.units import TIB
from vastskyd.node.bootstrap import new_cluster as new_record
from vastskyd.node.daemon import tuning
from vastskyd.simulator.cluster import DaemonCluster, Shape, with_default_managers
from vastskyd.simulator.live.cluster import THREE_HOSTS, LiveCluster

_WAITING = "shortened, because waiting costs CPU time in a test, and patience in the simulator"
REASONS = {
    "rebuild_delay_s": _WAITING,
    "attach_timeout_s": _WAITING,
    "leg_timeout_s": _WAITING,
    "smart_interval_s": _WAITING,
    "zeroing_bytes_s": "costs CPU time for every disk; its own tests and some storms enable it",
    "segment_max_bytes": "small volumes need several segments, and huge ones only a few",
    "write_back_on_fast_disks": "simulated disks are fast, so write-back would never be used",
    "sync_rate_max_kib_s": "copies must overlap with the next step, and terabytes must finish",
    "wipe_chunk_bytes": "terabytes are wiped in fewer steps",
    "allowed_units": "the guide's example of a service must work",
    "encryption": "only NBD has TLS, and these runs change transports",
    "auto_managers": "as with --one-manager, or after an upgrade: the scripts fail any two other"
    " hosts, or stop the manager and change its database",
    "auto_copies": "as after an upgrade: most scripts need a host without a leg",
}
ALWAYS = {"leg_timeout_s", "smart_interval_s", "zeroing_bytes_s"}
SMALL = ALWAYS | {
    "rebuild_delay_s", "attach_timeout_s", "segment_max_bytes", "write_back_on_fast_disks",
    "auto_copies",
}  # fmt: skip
CROSS = SMALL | {"encryption", "sync_rate_max_kib_s"}
FIXTURES = {
    "--simulate": (
        lambda: LiveCluster(THREE_HOSTS, "demo", FailureDomain.HOST, lambda: None),
        ALWAYS | {"rebuild_delay_s", "allowed_units"},
    ),
    "scripts with up to two heads": (lambda: SimCluster(0), SMALL),
    "scripts with more heads": (lambda: SimCluster(0, TOGETHER), SMALL | {"auto_managers"}),
    "scripts with large disks": (
        lambda: converged(0, 2, disk_bytes=TIB),
        SMALL - {"attach_timeout_s"} | {"sync_rate_max_kib_s", "wipe_chunk_bytes"},
    ),
    "fault matrix": (lambda: default_cluster(SPREAD), SMALL),
    "cross matrix with three managers": (lambda: SETUPS["three-managers"].build(0), CROSS),
    "cross matrix with one": (lambda: SETUPS["three-hosts"].build(0), CROSS | {"auto_managers"}),
    "storm": (lambda: Storm(1).cluster, SMALL - {"auto_copies"}),
    "long run": (
        lambda: season.Season(1, season.Mode.SAFETY, 1).cluster,
        ALWAYS | {"segment_max_bytes"},
    ),
}


def deviations(cluster: DaemonCluster) -> set[str]:
    config, init = Config(), requests.InitCluster(name="sim")
    policy, tuned = tuning(config)
    defaults = asdict(policy) | asdict(tuned)
    defaults["auto_managers"] = not init.one_manager
    founded = new_record(config, SystemClock(), init, NodeId("n1"), None)
    defaults["auto_copies"] = founded.auto_copies
    defaults["transport"] = init.transport
    defaults["encryption"] = config.placement.data_encryption
    found = asdict(cluster.policy) | asdict(cluster.tuning) | asdict(cluster.state().the_cluster())
    return {name for name, value in defaults.items() if found[name] != value}


@pytest.mark.parametrize(("build", "named"), FIXTURES.values(), ids=FIXTURES)
def test_each_deviation_has_a_reason(build: Any, named: set[str]) -> None:
    async def main() -> None:
        assert deviations(build()) == named <= REASONS.keys()

    runs.run(main())


def test_half_of_the_seeds_of_each_mode_have_the_defaults() -> None:
    seeds = filter(has_defaults, range(2 * len(MODES)))
    assert tuple(_mode_of(seed, MODES) for seed in seeds) == MODES


def test_these_seeds_have_three_automatic_managers() -> None:
    async def main() -> None:
        for seed in filter(has_defaults, range(16)):
            cluster = Storm(seed).cluster
            assert deviations(cluster) <= SMALL
            assert len(cluster.state().the_cluster().managers) == 3

    runs.run(main())


@pytest.mark.parametrize("shape", [SPREAD, all_roles(4, disks=0)], ids=["spread", "converged"])
def test_fixtures_start_with_the_managers_that_the_cluster_would_choose(shape: Shape) -> None:
    expected = list(with_default_managers(shape))[:3]
    simulate(lambda cluster: settle_on(cluster, *expected), lambda: new_cluster(shape))
