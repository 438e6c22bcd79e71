"""Unexpected exceptions, while a host joins or works, are reported and do not stop vastskyd."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.kernel.calls_here import CallsHere
from tests.node.daemon_fixtures import Booting, config, given
from tests.peers.certificate_fixtures import manager_of, token_for
from tests.peers.lab import HOST, Lab, soon
from vastskyd.kernel.clock import SystemClock
from vastskyd.ports.watchdog import Watchdog
from vastskyd.store import identity_file as identities


class Odd(Booting):
    """Its first attempt to join raises an unexpected exception."""

    tried = 0

    async def join(self, *given: Any) -> Any:
        self.tried += 1
        if self.tried == 1:
            raise TimeoutError("whatever it is")
        return await super().join(*given)


async def test_join_is_retried_after_an_unexpected_error(
    lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    faults: list[Any] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, said: faults.append(said))
    monkeypatch.setattr("vastskyd.node.joining.first_boot._JOIN_RETRY_S", 0.01)
    manager, _ = await manager_of(lab)
    credentials = given(
        tmp_path / "c", token=token_for(lab, manager).encode(), addresses=f"{HOST}, 127.0.0.9"
    )
    host = Odd(config(tmp_path), CallsHere(), credentials)
    await soon(host.run())
    assert identities.load(tmp_path / "state") is not None
    assert [repr(said["exception"]) for said in faults] == ["TimeoutError('whatever it is')"]


async def test_failing_tasks_are_listed_as_problems(tmp_path: Path) -> None:
    host = Booting(config(tmp_path), CallsHere())
    progress = Watchdog(SystemClock())
    host._member = SimpleNamespace(  # type: ignore[assignment]
        connected=True, local_volumes=tuple, local_disks=tuple, problems=progress.problems
    )
    assert host.local().problems == ()
    progress.tell("disks cannot be listed", "input/output error")
    assert host.local().problems == ("disks cannot be listed: input/output error; retrying",)
