"""Fixtures for hosts that talk over real sockets, including those of tests/peers."""

import asyncio
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.idle_time_loop import pytest_asyncio_loop_factories
from tests.node.host_files import complete_host
from tests.peers.conftest import ca, lab, nothing_leaks
from vastskyd.config.settings import Config
from vastskyd.model.cluster.identity import Identity
from vastskyd.node import bootstrap, daemon, preflight
from vastskyd.node.manager_storage import ManagerStorage
from vastskyd.node.prerequisites import find_missing
from vastskyd.ports.shared_records import SharedLimits
from vastskyd.simulator.world import World

__all__ = ["ca", "lab", "nothing_leaks", "pytest_asyncio_loop_factories"]


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    root = complete_host(tmp_path / "root")
    monkeypatch.setattr(preflight, "find_missing", partial(find_missing, root=root))
    monkeypatch.setattr(preflight, "_INTERVAL_S", 0.25)
    return root


@pytest.fixture
async def world() -> World:
    return World(1)


@pytest.fixture
def fake_etcd(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Replaces only etcd: hosts restart their services and renew their certificates as usual."""
    world.shared.limits, world.shared.lost_answers = SharedLimits(election_s=0.5), 0.0

    class Storage(ManagerStorage):
        def __init__(self, identity: Identity, config: Config, *others: Any) -> None:
            super().__init__(identity, config, *others)
            ports = world.ports(identity.node)
            self.members = ports.members  # type: ignore[assignment]
            if self.shared is not None:
                world.stores[identity.node].records.clear()
                if bootstrap.database(config).exists():
                    world.stores[identity.node].commit((("in", "use", b""),), ())
                self.shared = ports.shared  # type: ignore[assignment]

        async def run(self, certificates_changed: asyncio.Event) -> None:
            if not self._has_member:
                await self.members.end()

        def close(self) -> None:
            self._file.close()
            self._pair_files.close()

    monkeypatch.setattr(daemon, "ManagerStorage", Storage)
