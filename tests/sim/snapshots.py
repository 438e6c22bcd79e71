"""Knows what snapshots have to contain.

What programs write to a place are rising numbers. So a snapshot has at least what was acknowledged
when it was asked for, and at most what was written when it was made.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.device_names import snapshot_dm_name
from vastskyd.simulator.kernel.blocks import Bio, Op
from vastskyd.simulator.kernel.devicemapper.cipher import UNWRITTEN
from vastskyd.simulator.kernel.devicemapper.dm import DmBlock

if TYPE_CHECKING:
    from tests.sim.cluster import SimCluster


@dataclass(frozen=True)
class Contents:
    """The least and the most that each place of a snapshot may have."""

    least: dict[int, int]
    most: dict[int, int]
    asked_s: float = 0.0
    ended_s: float = 0.0


@dataclass
class Snapshots:
    """The snapshots of a cluster's volumes, by VOLUME@SNAPSHOT."""

    cluster: "SimCluster"
    known: dict[str, Contents] = field(default_factory=dict)
    # Called with the volume, the snapshot, what is known of it, and the values that it holds.
    on_check: list[Callable[[str, str, Contents, dict[int, int]], None]] = field(
        default_factory=list
    )

    async def make(self, volume: str, name: str) -> Job:
        """Asks for one, and returns the job when it has ended."""
        least, asked_s = self.acknowledged(volume), self.cluster.world.now_s()
        request = requests.CreateSnapshot(volume=volume, name=name)
        job = await self.cluster.job(await self.cluster.start_job(request))
        if job.state is JobState.DONE:
            most, ended_s = self._written(volume), self.cluster.world.now_s()
            self.known[f"{volume}@{name}"] = Contents(least, most, asked_s, ended_s)
        return job

    async def clone(self, volume: str, name: str, head: str, copies: int = 0) -> Job:
        """Makes a clone and attaches it. From then on the checker knows what it has to contain.
        Returns the job that ends when it is copied."""
        least = self.acknowledged(volume)
        request = requests.CloneVolume(volume=volume, name=name, copies=copies)
        job = await self.cluster.start_job(request)
        await self.cluster.attach(name, head)
        for number, most in self._written(volume).items():
            grain = self.cluster.checker.grain(name, number)
            if not grain.acked:
                grain.acked = least.get(number, 0)
                grain.maybe |= set(range(grain.acked, most + 1))
        return job

    def forget(self, volume: str) -> None:
        for name in [name for name in self.known if name.startswith(f"{volume}@")]:
            del self.known[name]

    def acknowledged(self, volume: str) -> dict[int, int]:
        grains = self.cluster.checker.grains.get(volume, {})
        return {number: grains[number].acked for number in sorted(grains)}

    def _written(self, volume: str) -> dict[int, int]:
        grains = self.cluster.checker.grains.get(volume, {})
        return {number: max(grains[number].allowed()) for number in sorted(grains)}

    async def check(self, head: str, volume: str, name: str) -> None:
        """Reads all of it on the head that has the volume."""
        known = self.known[f"{volume}@{name}"]
        await self.cluster.do(requests.AttachSnapshot(volume=volume, snapshot=name))
        values = {}
        for number, most in known.most.items():
            value = values[number] = await self.read(head, volume, name, number)
            least = known.least.get(number, 0)
            if not least <= value <= most:
                raise AssertionError(
                    f"{volume}@{name}[{number}] reads {value}; right would be {least} to {most}"
                )
        for observer in self.on_check:
            observer(volume, name, known, values)
        await self.cluster.do(requests.DetachSnapshot(volume=volume, snapshot=name))

    async def check_all(self, head: str, volume: str) -> None:
        for snapshot in (await self.cluster.volume(volume)).snapshots:
            if f"{volume}@{snapshot.name}" in self.known:
                await self.check(head, volume, snapshot.name)

    async def read(self, head: str, volume: str, name: str, number: int) -> int:
        host = self.cluster.world.hosts[head]
        value = await host.user_io(self.block(head, volume, name), Bio(Op.READ, number))
        assert isinstance(value, int)
        return 0 if value == UNWRITTEN else value

    def block(self, head: str, volume: str, name: str) -> DmBlock:
        """Returns the snapshot's device."""
        dm_name = snapshot_dm_name(f"{volume}@{name}")
        blocks = self.cluster.world.hosts[head].kernel.blocks.values()
        (found,) = (b for b in blocks if isinstance(b, DmBlock) and b.dm_name == dm_name)
        return found
