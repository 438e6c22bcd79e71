"""When a poll runs the step that records a renumbered group."""

import asyncio
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from tests.services.serving_fixtures import ID, SERVICE, Host
from vastskyd.model.cluster.serving import Mount
from vastskyd.model.errors import DeviceError
from vastskyd.model.state.needs import Account
from vastskyd.services import target

OWNED = replace(SERVICE, serving=replace(SERVICE.serving, mount=Mount(owner="db"), address=""))


class Head(Host):
    def __init__(self, root):
        super().__init__(root)
        self.run = AsyncMock()
        self.target = target.ServedVolumes(self, self, root, root / "proc")

    async def serve_with(self, offset):
        """The owner's gid at the mount differs by `offset` from that of the top directory."""
        await self.target.serve(OWNED)
        (top := self.root / f"proc/1/root{OWNED.mount_point}").mkdir(parents=True, exist_ok=True)
        if offset is not None:
            (self.directory / "gid").write_text(str(top.stat().st_gid + offset))

    async def steps_in_three_polls(self):
        self.run.reset_mock()
        for _ in range(3):
            assert (await self.target.status(ID)).ready
        return [each.args[0][-1] for each in self.run.call_args_list]


@pytest.fixture
def head(tmp_path):
    return Head(tmp_path)


@pytest.mark.parametrize("offset", [0, None], ids=["owner's group", "previous release"])
async def test_an_ordinary_poll_runs_no_step(head, offset):
    await head.serve_with(offset)
    assert await head.steps_in_three_polls() == []


async def test_the_step_runs_once_for_each_gid_of_the_owner_and_each_mount(head, monkeypatch):
    await head.serve_with(1)
    for gid, steps in ((4001, 1), (4001, 0), (4005, 1)):
        monkeypatch.setattr(
            target, "accounts", AsyncMock(return_value=[Account(name="db", gid=gid)])
        )
        await head.target.accounts(())
        assert await head.steps_in_three_polls() == ["record_group"] * steps
    await head.target.stop(OWNED)
    await head.serve_with(1)
    assert await head.steps_in_three_polls() == ["record_group"]


async def test_a_failed_step_is_repeated_after_ever_longer_pauses(head, monkeypatch):
    await head.serve_with(1)
    head.run.side_effect = [DeviceError("the directory server does not answer")] * 7 + [None]
    loop, passed_s = asyncio.get_running_loop(), 0
    real = loop.time
    monkeypatch.setattr(loop, "time", lambda: real() + passed_s)
    assert await head.steps_in_three_polls() == ["record_group"]
    assert head.run.call_args.args[0][0] == "timeout"
    for pause_s in (10, 20, 40, 80, 160, 300, 300):
        passed_s += pause_s * 0.6
        assert await head.steps_in_three_polls() == []
        passed_s += pause_s * 0.4
        assert await head.steps_in_three_polls() == ["record_group"]
    passed_s += 1000
    assert await head.steps_in_three_polls() == []
