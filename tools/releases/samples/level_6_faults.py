"""Records three small clusters: during a salvage, with a reverted disk, and with old records."""

import asyncio
from typing import Any
from unittest.mock import patch

from tests.sim.cluster import SimCluster
from tests.sim.disaster.images import DatabaseImage, DiskImage
from tests.sim.fixtures.reversions import Machines
from vastskyd.model.api import requests
from vastskyd.simulator import loop

from .faults import capture, lose_a_block


def export() -> dict[str, Any]:
    return {
        "salvage": loop.run(capture(_salvage()), 3600),
        "reverted_disk": loop.run(capture(_revert_a_disk()), 3600),
        "reverted_database": loop.run(capture(_revert_the_database(), queries=()), 3600),
    }


async def _salvage() -> SimCluster:
    """Completes a salvage, but keeps the records of its start, which alone have the order."""
    cluster = await lose_a_block()
    await asyncio.sleep(60)
    job = await cluster.start_job(requests.SalvageVolume(volume="v"))
    started = cluster.records.load()
    assert (await cluster.job(job)).state == "done"
    patch.object(cluster.records, "load", return_value=started).start()
    return cluster


async def _machines() -> Machines:
    site = Machines(1, 2)
    await site.enrol_all()
    await site.fill("--copies 1", "n2")
    return site


async def _revert_a_disk() -> SimCluster:
    site = await _machines()
    (host,) = site.holders()
    image = DiskImage(site, host)
    await site.overwrite()
    await site.revert([host], image)
    await site.shows("was reverted")
    return site


async def _revert_the_database() -> SimCluster:
    site = await _machines()
    image = DatabaseImage(site)
    await site.ctl("volume create w 8M")
    await site.revert(["n1"], image)
    await site.shows("its database is older")
    return site
