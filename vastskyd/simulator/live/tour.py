"""A short tour of the simulated cluster, which verifies the outcome of each step."""

import subprocess
from collections.abc import Callable

from vastskyd.model.api import requests, views
from vastskyd.model.errors import FailedError
from vastskyd.simulator.live.cluster import LiveCluster
from vastskyd.simulator.live.loop import fast_forward
from vastskyd.simulator.live.session import Session

_VOLUME = "data"
_HEAD = "host1"
_BLOCKS = 16
_TIMEOUT_S = 300


def run_tour(session: Session) -> None:
    """Raises FailedError if a command fails, or the cluster does not behave as described."""
    do = session.host.do
    _heading("Create a volume with three replicas, attach it, and write test blocks.")
    _run(session, f"vastskyctl volume create {_VOLUME} 1G")
    _run(session, f"vastskyctl volume attach {_VOLUME} {_HEAD}")
    do(lambda cluster: _write(cluster, range(_BLOCKS)))
    before = do(lambda cluster: _wait_for(cluster, "redundant", lambda disks: len(disks) == 3))
    victim = max(before.keys() - {_HEAD})
    disk = before[victim]

    _heading(f"Cut the power of {victim}, which stores a replica, and write more blocks.")
    _run(session, f"sim poweroff {victim}")
    do(lambda cluster: _write(cluster, range(_BLOCKS, 2 * _BLOCKS)))
    do(lambda cluster: _wait_for(cluster, "degraded", lambda disks: victim not in disks))
    _run(session, "vastskyctl volume list")

    _heading(f"Start {victim} without that disk: the lost replica is rebuilt automatically.")
    _run(session, f"sim pull {disk}")
    _run(session, f"sim poweron {victim}")
    after = do(lambda cluster: _wait_for(cluster, "redundant", lambda now: now.get(victim) != disk))
    _run(session, f"vastskyctl volume show {_VOLUME}")
    do(lambda cluster: _verify(cluster, range(2 * _BLOCKS)))
    print(
        f"\nVerified: writes continued without {victim}, its replica was rebuilt on"
        f" disk {after[victim]},\nand all {2 * _BLOCKS} test blocks read back"
        " correctly. Run this in a terminal to get a shell."
    )


def _heading(text: str) -> None:
    print(f"\n# {text}", flush=True)


def _run(session: Session, command: str) -> None:
    print(f"$ {command}", flush=True)
    try:
        subprocess.run(
            command.split(), env=session.environment, stdin=subprocess.DEVNULL,
            timeout=_TIMEOUT_S, check=True,
        )  # fmt: skip
    except subprocess.SubprocessError as error:
        raise FailedError(f"the tour failed at `{command}`") from error


async def _wait_for(
    cluster: LiveCluster, health: str, expected: Callable[[dict[str, str]], bool]
) -> dict[str, str]:
    """Waits for this health and the expected in-sync replicas, and returns their disks by host."""
    for _ in range(_TIMEOUT_S):
        (view,) = (await cluster.ask(requests.ListVolumes(), views.VolumeList)).volumes
        legs = (leg for leg in view.segments[0].legs if leg.state == "in-sync")
        disks = {str(leg.node): leg.disk_path.rpartition("/")[2] for leg in legs}
        if view.health == health and expected(disks):
            return disks
        await fast_forward(1.0)
    raise FailedError(f"volume {_VOLUME} did not become {health}: it is {view.health}")


async def _write(cluster: LiveCluster, blocks: range) -> None:
    for block in blocks:
        await cluster.world.hosts[_HEAD].write(_VOLUME, block, block + 1)


async def _verify(cluster: LiveCluster, blocks: range) -> None:
    for block in blocks:
        if await cluster.world.hosts[_HEAD].read(_VOLUME, block) != block + 1:
            raise FailedError(f"block {block} of volume {_VOLUME} has the wrong content")
