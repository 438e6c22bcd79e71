"""A head that shuts down: vastskyd has stopped, and nothing of its stacks may hold the host up."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from unittest.mock import Mock

import pytest

from tests.sim.by_hand import Stack
from vastskyd.head import shutdown
from vastskyd.head.closing import CLOSE_MAX_S, TERMINATE_S
from vastskyd.head.shutdown import AT_MOST_S, GENTLY_S, HeadShutdown
from vastskyd.model.device_names import is_abandoned
from vastskyd.model.units import GRAIN_BYTES
from vastskyd.ports.md import MemberState
from vastskyd.simulator import loop
from vastskyd.simulator.kernel.blocks import PowerLostError
from vastskyd.simulator.kernel.devicemapper.dm import DmBlock, FakeDm
from vastskyd.simulator.world import World

USER = "opened by tail (pid 9)"


class Host:
    """A head with the volume "data" of two legs, without vastskyd."""

    def __init__(self, stack: Stack) -> None:
        self.stack = stack
        self.world = stack.world
        self.host = stack.world.hosts["head"]
        self.kernel = stack.head.kernel

    async def let_go(self) -> float:
        began_s = self.world.now_s()
        await HeadShutdown(self.kernel, self.stack.head.clock).run()
        return self.world.now_s() - began_s

    def names(self) -> list[str]:
        blocks = self.host.kernel.blocks.values()
        return [block.dm_name for block in blocks if isinstance(block, DmBlock)]

    async def nothing_is_left(self) -> None:
        assert [name for name in self.names() if not is_abandoned(name)] == []
        assert await self.kernel.md.arrays() == ()
        assert await self.kernel.initiator.paths() == ()

    def lose(self, *stores: str) -> None:
        for store in stores:
            self.world.power_cut(store)


def sim(body: Callable[[Host], Awaitable[None]]) -> None:
    async def main() -> None:
        stack = Stack(World(1), 2)
        await stack.create()
        await body(Host(stack))

    loop.run(main())


def test_idle_volume_is_stopped_and_returns_in_sync() -> None:
    async def body(host: Host) -> None:
        await host.stack.write(3, 3)
        assert await host.let_go() < GENTLY_S
        await host.nothing_is_left()
        await host.stack.assemble(1, 2)
        (array,) = await host.kernel.md.arrays()
        assert set(array.members.values()) == {MemberState.IN_SYNC}

    sim(body)


def test_a_slow_removal_is_not_forced_while_it_advances(monkeypatch: pytest.MonkeyPatch) -> None:
    """As on a head with hundreds of volumes."""
    remove = FakeDm.remove

    async def slowly(dm: FakeDm, name: str) -> None:
        await asyncio.sleep(0.6 * GENTLY_S)
        await remove(dm, name)

    async def body(host: Host) -> None:
        monkeypatch.setattr(FakeDm, "remove", slowly)
        monkeypatch.setattr(shutdown, "next_actions", plan := Mock(wraps=shutdown.next_actions))
        with suppress(TimeoutError):
            await asyncio.wait_for(host.let_go(), 2 * GENTLY_S)
        assert len(host.names()) < 4
        assert not any(call.kwargs["forced"] for call in plan.call_args_list)

    sim(body)


def test_a_volume_in_use_that_works_is_left_alone() -> None:
    async def body(host: Host) -> None:
        before = sorted(host.names())
        host.host._volume("data").open(USER)
        assert await host.let_go() < 1
        assert sorted(host.names()) == before
        await host.stack.write(3, 3)
        assert await host.stack.read(3) == 3
        assert len(await host.kernel.initiator.paths()) == 4

    sim(body)


@pytest.mark.parametrize("user", ["mounted on /srv", "held by a kernel module"])
def test_a_shutdown_leaves_no_volume_in_use(user: str) -> None:
    async def body(host: Host) -> None:
        host.host.kernel.is_shutting_down = True
        host.host._volume("data").open(user)
        assert await host.let_go() < GENTLY_S
        await host.nothing_is_left()
        assert bool(host.names()) == user.startswith("held"), "only that one needs force"

    sim(body)


@pytest.mark.parametrize(("units", "limit_s"), [(0, TERMINATE_S), (1, CLOSE_MAX_S)])
def test_a_program_that_never_exits_is_killed_at_the_limit(units: int, limit_s: float) -> None:
    async def body(host: Host) -> None:
        host.host.kernel.is_shutting_down, host.host.kernel.stopping_units = True, units
        (volume := host.host._volume("data")).open(USER)
        volume.programs["tail"] = kill = Mock()
        shutting_down = asyncio.create_task(host.let_go())
        await asyncio.sleep(limit_s - 1)
        assert not kill.called
        await host.stack.write(3, 3)
        assert await shutting_down < limit_s + 2 * GENTLY_S
        assert kill.called
        await host.nothing_is_left()

    sim(body)


@pytest.mark.parametrize("lost", [("store2",), ("store1", "store2")], ids=["one", "all"])
def test_shutdown_completes_without_the_storage_hosts(lost: tuple[str, ...]) -> None:
    async def body(host: Host) -> None:
        await host.stack.write(3, 3)
        host.lose(*lost)
        assert await host.let_go() < AT_MOST_S
        await host.nothing_is_left()

    sim(body)


@pytest.mark.parametrize("lost", [("store2",), ("store1", "store2")], ids=["one", "all"])
def test_stuck_write_ends_without_being_acknowledged(
    lost: tuple[str, ...],
) -> None:
    """As that of an unmounting that systemd no longer waits for."""

    async def body(host: Host) -> None:
        await host.stack.write(3, 3)
        host.host._volume("data").open(USER)
        host.lose(*lost)
        write = asyncio.create_task(host.stack.write(3, 33))
        await asyncio.sleep(30)
        assert not write.done()
        assert await host.let_go() < AT_MOST_S
        with pytest.raises((PowerLostError, OSError)):
            await write
        await host.nothing_is_left()

    sim(body)


def test_a_kernel_call_that_hangs_does_not_hold_the_host_up() -> None:
    async def body(host: Host) -> None:
        async def never(_: str) -> None:
            await asyncio.Event().wait()

        host.kernel.md.stop = never  # type: ignore[assignment,method-assign]
        assert await host.let_go() == pytest.approx(AT_MOST_S, abs=1)

    sim(body)


def test_write_waiting_for_the_manager_ends_without_being_acknowledged() -> None:
    """md has lost a leg, and nobody will say any more that the other is enough."""

    async def body(host: Host) -> None:
        await host.stack.write(3, 3)
        (array,) = await host.kernel.md.arrays()
        await host.kernel.md.hold_writes(array.device, 0, 8 * GRAIN_BYTES)
        host.host._volume("data").open(USER)
        write = asyncio.create_task(host.stack.write(3, 33))
        await asyncio.sleep(30)
        assert not write.done()
        assert await host.let_go() < AT_MOST_S
        with pytest.raises((PowerLostError, OSError)):
            await write
        await host.nothing_is_left()

    sim(body)
