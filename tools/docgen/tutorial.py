"""Runs the tutorial and the README's example on a simulated cluster, and records their output.

`python -m tools.docgen.tutorial` updates the pages. Commands are the `$ ` lines of their `console`
blocks. The comment `<!-- wait until VOLUME is HEALTH -->` stands for the reader's waiting.
"""

import asyncio
import re
import subprocess
from collections.abc import Awaitable, Callable
from pathlib import Path

from vastskyd.model.api import requests, views
from vastskyd.simulator.live.cluster import LiveCluster, shape_of
from vastskyd.simulator.live.loop import fast_forward
from vastskyd.simulator.live.session import Session, open_session

_TOP = Path(__file__).resolve().parents[2]
PAGES = (_TOP / "README.md", _TOP / "docs/tutorial.md")

_STEP = re.compile(
    r"^```console\n(?P<block>.*?)^```|^<!-- wait until (?P<volume>\S+) is (?P<health>\S+) -->",
    re.M | re.S,
)
_TIMEOUT_S = 300
# On a busy machine, the rebuild must not start before the degraded state has been shown.
_CLOCK_SPEED = 0.25

Sleep = Callable[[float], Awaitable[None]]


def with_output(page: str, *, real_time: bool = False) -> str:
    """Returns the page with the current output of each command. Raises if a command fails.

    Only in `real_time` do the timestamps show how long the cluster has waited.
    """
    sleep = asyncio.sleep if real_time else fast_forward
    with open_session(1.0 if real_time else _CLOCK_SPEED, shape=shape_of("3")) as session:
        return _STEP.sub(lambda step: _perform(session, step, sleep), page)


def _perform(session: Session, step: re.Match[str], sleep: Sleep) -> str:
    if step["block"] is None:
        session.host.do(lambda cluster: _wait_for(cluster, step["volume"], step["health"], sleep))
        return step[0]
    commands = re.findall(r"^\$ (.+)$", step["block"], re.M)
    transcript = "".join(f"$ {command}\n{_run(session, command)}" for command in commands)
    return f"```console\n{transcript}```"


def _run(session: Session, command: str) -> str:
    done = subprocess.run(
        ["sh", "-c", command], env=session.environment | {"TZ": "UTC", "LC_ALL": "C.UTF-8"},
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        encoding="utf-8", timeout=_TIMEOUT_S, check=False,
    )  # fmt: skip
    if done.returncode != 0:
        raise RuntimeError(f"`{command}` exited with status {done.returncode}:\n{done.stdout}")
    return done.stdout


async def _wait_for(cluster: LiveCluster, volume: str, health: str, sleep: Sleep) -> None:
    """Also waits for the manager to notice hosts that lost or regained power."""
    for _ in range(_TIMEOUT_S):
        volumes = (await cluster.ask(requests.ListVolumes(), views.VolumeList)).volumes
        nodes = (await cluster.ask(requests.ListNodes(), views.NodeList)).nodes
        if (volume, health) in {(each.name, each.health) for each in volumes} and all(
            (node.state == "online") == cluster.world.hosts[node.id].powered for node in nodes
        ):
            return
        await sleep(1.0)
    raise TimeoutError(f"volume {volume} did not become {health}")


if __name__ == "__main__":
    for each in PAGES:
        each.write_text(with_output(each.read_text(), real_time=True))
