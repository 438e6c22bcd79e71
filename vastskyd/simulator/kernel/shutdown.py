"""Simulates systemd's shutdown, and the users of volumes that outlast its units."""

from vastskyd.ports.shutdown import ShutdownPhase
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.blocks import Bio, KernelState, Op
from vastskyd.simulator.kernel.devicemapper.device import DmBlock

_MOUNTS = ("mounted on ", "served at ")
_FLUSH_TIMEOUT_S = 90.0


class FakeShutdown:
    """Simulated programs ignore SIGTERM. Users other than programs and mounts cannot be removed."""

    def __init__(self, kernel: KernelState, door: Door) -> None:
        self._kernel = kernel
        self._door = door

    async def phase(self) -> ShutdownPhase:
        async with self._door.step("shutdown.phase"):
            if not self._kernel.is_shutting_down:
                return ShutdownPhase.NONE
            return ShutdownPhase.STOPPING if self._kernel.stopping_units else ShutdownPhase.WAITING

    async def is_powering_off(self) -> bool:
        return self._kernel.is_shutting_down and self._kernel.powers_off

    async def stop_programs(self, devices: tuple[str, ...], *, kill: bool) -> tuple[str, ...]:
        async with self._door.step("shutdown.stop_programs"):
            blocks = self._blocks(devices)
            programs = {name: end for each in blocks for name, end in each.programs.items()}
            for end in programs.values() if kill else ():
                end()
            return tuple(programs)

    async def release(self, devices: tuple[str, ...]) -> tuple[str, ...]:
        async with self._door.step("shutdown.release"):
            blocks = self._blocks(devices)
            mounts = [(b, user) for b in blocks for user in b.users if user.startswith(_MOUNTS)]
            for block, mount in mounts:
                block.close(mount)
            for steps in self._kernel.steps.values():
                steps.opened = [each for each in steps.opened if each not in mounts]
            return tuple(mount for _, mount in mounts)

    async def sync(self) -> None:
        """Simulated hosts have no page cache."""
        await self._door.point("shutdown.sync")

    async def flush(self, device: str) -> None:
        async with self._door.step("shutdown.flush"):
            flushing = self._kernel.find(device).submit(Bio(Op.FLUSH, 0))
            await self._kernel.call(f"flush {device}", flushing, _FLUSH_TIMEOUT_S)

    async def restart_daemon(self) -> None:
        self._door.exit()

    def _blocks(self, devices: tuple[str, ...]) -> list[DmBlock]:
        blocks = self._kernel.blocks.values()
        return [each for each in blocks if isinstance(each, DmBlock) and each.path in devices]
