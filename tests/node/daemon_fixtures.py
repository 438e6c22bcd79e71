"""Configuration and clocks for the tests of the daemon."""

import asyncio
from pathlib import Path

from tests.peers.lab import NOW_S
from vastskyd.config.settings import Config
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.protocol.certificates import DAY_S
from vastskyd.node.credentials import ADDRESSES, JOIN_TOKEN, NODE_KEY, Credentials
from vastskyd.node.daemon import Host

YEAR_S = 365 * DAY_S


class MovedClock:
    """Changes the calendar, but not the length of waits."""

    def __init__(self, years: float = 0.0) -> None:
        self.ahead_s = years * YEAR_S

    def now_s(self) -> float:
        return NOW_S + self.ahead_s

    def monotonic_s(self) -> float:
        return asyncio.get_running_loop().time()

    async def sleep(self, duration_s: float) -> None:
        await asyncio.sleep(duration_s)

    def new_token(self, digits: int) -> str:
        return "f" * digits


class Booting(Host):
    """A host that joins its cluster, but does not start its roles."""

    async def _run_node(self, identity: Identity) -> None:
        del identity


def given(directory: Path, **named: str) -> Credentials:
    directory.mkdir()
    names = {"token": JOIN_TOKEN, "addresses": ADDRESSES, "key": NODE_KEY}
    for name, content in named.items():
        (directory / names[name]).write_text(content + "\n")
    return Credentials(directory)


def config(directory: Path) -> Config:
    return Config(state_dir=str(directory / "state"), runtime_dir=str(directory / "run"))
