"""Records a manager and its standby manager, with fence devices, after two takeovers."""

import asyncio
from contextlib import closing
from pathlib import Path
from typing import Any

from tests.sim.pair.site import PairSite
from vastskyd.simulator import loop
from vastskyd.store.database_file import SqliteDatabaseFile
from vastskyd.store.pair_files import LocalPairFiles

from .faults import capture
from .text import pack_directory


def export(state: Path) -> dict[str, Any]:
    """`files` has the directory `pair` of both hosts: the manager's lead, and the copy."""
    sites: list[PairSite] = []

    async def take_over() -> PairSite:
        sites.append(site := PairSite())
        await site.set_up(fenced=True)
        await site.write_on(site.manager, "a")
        site.world.power_cut(site.manager)
        await site.write_on("n1", "a", "b")
        await site.await_health()
        return site

    captured = loop.run(capture(take_over(), queries=()), 4 * 3600)
    (site,) = sites
    manager, standby = (site.world.pair_disks[host] for host in ("n1", "n2"))
    with closing(open_files(state)) as files:
        files.save_lead(manager.lead)
        asyncio.run(files.save_copy(standby.state, list(standby.copy.rows()), replace=True))
    return captured | {"files": pack_directory(state)}


def open_files(state: Path) -> LocalPairFiles:
    return LocalPairFiles(state, state, SqliteDatabaseFile(state / "manager.db"), lambda _: None)
