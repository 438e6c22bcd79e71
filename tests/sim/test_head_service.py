"""The head role over the fake kernel: what it claims to know, and how a volume that moved away
comes down."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from tests.sim.by_hand import HEAD, Stack
from vastskyd.head.observer import observe
from vastskyd.head.planning.observed import kernel_name
from vastskyd.head.service import HeadRole
from vastskyd.model.device_names import LegName, is_abandoned
from vastskyd.model.errors import NotFoundError
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.ports.devicemapper import MultipathStatus
from vastskyd.ports.route_monitor import RouteMonitor
from vastskyd.simulator import loop
from vastskyd.simulator.kernel.blocks import PowerLostError
from vastskyd.simulator.kernel.devicemapper.dm import DmBlock
from vastskyd.simulator.kernel.host import FakeHost
from vastskyd.simulator.world import World

NOBODYS = HeadDesiredState()
LEG_TIMEOUT_S = 3.0


class Head:
    """A volume "data" on the head, which no document names."""

    def __init__(self, stack: Stack) -> None:
        self.stack = stack
        self.host: FakeHost = stack.world.hosts["head"]
        ports = stack.head
        self.role = HeadRole(
            HEAD,
            ports.addresses,
            8884,
            ports.kernel,
            ports.peers,
            ports.clock,
            LEG_TIMEOUT_S,
            lambda: None,
            routes=RouteMonitor(HEAD, ports.addresses, ports.peers, ports.clock),
        )

    async def fenced(self, within_s: float = 20.0) -> None:
        """Told again and again that it has no volumes."""
        for _ in range(int(within_s)):
            await self.role.converge(NOBODYS, 1)
            await asyncio.sleep(1)

    def names(self) -> list[str]:
        blocks = self.host.kernel.blocks.values()
        return [block.dm_name for block in blocks if isinstance(block, DmBlock)]


def sim(body: Callable[[Head], Awaitable[None]]) -> None:
    async def main() -> None:
        stack = Stack(World(1), 2)
        await stack.create()
        head = Head(stack)
        await body(head)
        await head.role.stop()

    loop.run(main())


def test_running_actions_use_the_desired_state_that_planned_them() -> None:
    """A manager that took the newer number for known would count on what is not so yet."""

    async def body(head: Head) -> None:
        head.host.mount("data")  # the volume takes some time to come down
        assert (await head.role.converge(NOBODYS, 5))[1] == 5
        await asyncio.sleep(0.1)
        assert head.role._batches.running
        assert (await head.role.converge(NOBODYS, 6))[1] == 5
        await head.fenced()
        assert (await head.role.converge(NOBODYS, 7))[1] == 7

    sim(body)


def test_a_fenced_head_takes_its_stack_down() -> None:
    async def body(head: Head) -> None:
        await head.fenced()
        assert head.names() == []
        assert await head.stack.head.kernel.md.arrays() == ()
        assert await head.stack.head.kernel.initiator.paths() == ()

    sim(body)


def test_writers_of_a_fenced_volume_get_no_acknowledgement() -> None:
    """The write is on one leg and held at the other: md calls it done when that one fails."""

    async def body(head: Head) -> None:
        await head.stack.write(3, 3)  # md's own records say already that it is written to
        head.stack.world.power_cut("store2")
        write = asyncio.create_task(head.stack.write(3, 33))
        await asyncio.sleep(5)
        assert not write.done()
        assert head.stack.on_medium(1, 3) == 33
        await head.fenced()
        with pytest.raises(PowerLostError):
            await write

    sim(body)


def test_fenced_volume_in_use_is_abandoned_and_frees_its_name() -> None:
    async def body(head: Head) -> None:
        volume = head.host._volume("data")
        volume.open("opened by tail (pid 9)")
        await head.fenced()
        assert [is_abandoned(name) for name in head.names()] == [True]
        with pytest.raises(NotFoundError):
            await head.stack.read(1)
        volume.close("opened by tail (pid 9)")
        await head.fenced(3)
        assert head.names() == []

    sim(body)


def test_connection_that_dies_during_observation_is_not_shown_alive() -> None:
    """It would seem that its server answers with errors, and the second time the leg is lost."""

    async def body(head: Head) -> None:
        stack, dm = head.stack, head.stack.head.kernel.dm
        status = dm.leg_statuses

        async def late_status(names: list[LegName]) -> dict[str, MultipathStatus]:
            if not cut:
                for number in stack.numbers():
                    stack.world.network.cut_data("head", f"store{number}", 0)
                cut.append(await stack.write(1, 11))
            return await status(names)

        cut: list[None] = []
        dm.leg_statuses = late_status
        observed = await observe(stack.head.kernel)
        alive = {kernel_name(path.device) for path in observed.paths if path.alive}
        failed = {name for leg in observed.legs.values() for name in leg.failed}
        assert failed
        assert not failed & alive

    sim(body)
