"""Records small clusters in which moves, a change of managers, a backup and a scrub have failed."""

from typing import Any

from tests.sim import backups, shapes
from tests.sim.cluster import SimCluster
from tests.sim.fixtures import managers, moves
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import UnreachableError
from vastskyd.model.units import MIB
from vastskyd.simulator import loop

from .faults import capture


def export() -> dict[str, Any]:
    return {
        "failed_moves": loop.run(capture(_fail_twice()), 3600),
        "failed_managers": loop.run(capture(_fail_a_change(), (requests.ShowStatus(),)), 3600),
        "failed_backup": loop.run(capture(_fail_a_backup()), 3600),
        "partial_scrub": loop.run(capture(_skip_segments(), queries=()), 2 * 3600),
    }


async def _fail_twice() -> SimCluster:
    """The head loses its power, and the first standby head cannot start the service."""
    cluster = moves.three_hosts(hosts=4)
    await cluster.enrol_all()
    await moves.start(cluster, "service")
    moves.break_services(cluster, moves.FIRST)
    cluster.world.power_cut(moves.SOURCE)
    await moves.until_on(cluster, moves.SECOND, 300)
    return cluster


async def _fail_a_change() -> SimCluster:
    cluster = managers.new_cluster()
    await cluster.enrol_all()
    cluster.world.shared.dead.add("n3")
    await cluster.join("n3", Role.HEAD, disk_bytes=0)
    await cluster.until("it fails", 900, lambda: cluster.state().the_cluster().managers_failures)
    return cluster


async def _fail_a_backup() -> SimCluster:
    cluster = shapes.converged(1, 2)
    await cluster.enrol_all()
    target = await backups.prepare(cluster, labels=("namespace=shop",))
    await cluster.do(backups.BACK_UP)
    await cluster.ask(requests.ListBackups())
    target.error = UnreachableError("the target does not answer")
    await cluster.job(await cluster.start_job(backups.BACK_UP))
    return cluster


async def _skip_segments() -> SimCluster:
    """A leg's host loses its power after the scrub has compared the first segment."""
    cluster = shapes.converged(1, 2)
    await cluster.enrol_all()
    await cluster.do(requests.CreateVolume(name="v", size_bytes=24 * MIB))
    await cluster.attach(head="n1")
    job = await cluster.start_job(requests.ScrubVolume(volume="v"))
    await cluster.until("a segment is compared", 600, lambda: cluster.state_of("v").scrub.segment)
    cluster.world.power_cut("n2")
    await cluster.job(job)
    return cluster
