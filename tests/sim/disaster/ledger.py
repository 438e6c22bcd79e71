"""Writes to volumes wherever they appear, and finds the acknowledged writes that were lost.

Each write notes the value that it replaces. The final value of a grain thus leads back through its
whole history, so a loss is found even if the grain was overwritten later, or on two heads at once.
"""

import asyncio
import contextlib
import math
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from vastskyd.model.errors import NotFoundError
from vastskyd.model.units import GRAIN_BYTES
from vastskyd.simulator.kernel.blocks import IoError, PowerLostError
from vastskyd.simulator.world import World

GRAINS = (0, 5, 9)  # the last one exists after the volume has grown
PAUSE_S = (2.0, 12.0)
READ_WITHIN_S = 60.0
_FIRST_TAG = 1_000_000
_LOSS = re.compile(r"\b(lost|lose|loses|loss|discard\w*|abandon\w*|delete|damaged)\b", re.I)


@dataclass
class Write:
    tag: int
    volume: str
    grain: int
    head: str
    replaces: int
    began_s: float
    is_acknowledged: bool = False


@dataclass(frozen=True)
class Consent:
    """The administrator accepted a loss in this volume, with a command that ran in this period."""

    volume: str
    began_s: float
    ended_s: float


class Ledger:
    def __init__(self, world: World, volumes: Iterable[str], with_parity: Iterable[str]) -> None:
        self.volumes = tuple(volumes)
        self.writes: dict[int, Write] = {}
        self.used_clones: set[str] = set()
        self._world = world
        self._with_parity = set(with_parity)
        self._consents: list[Consent] = []
        self._destroyed_hosts: set[str] = set()
        self._excused: set[int] = set()
        self._programs: dict[tuple[str, str], asyncio.Task[None]] = {}

    async def keep_writing(self) -> None:
        rng = self._world.rng("writes")
        while True:
            self.used_clones.update(filter(self.heads_of, (f"{v}_clone" for v in self.volumes)))
            for volume in self.volumes:
                for head in self.heads_of(volume):
                    last = self._programs.get((head, volume))
                    if last is None or last.done():
                        write = self.write(head, volume, rng.choice(GRAINS))
                        self._programs[head, volume] = self._world.spawn(write)
            await asyncio.sleep(rng.uniform(*PAUSE_S))

    def heads_of(self, volume: str) -> list[str]:
        return [name for name, host in self._world.hosts.items() if host.has_volume(volume)]

    async def write(self, head: str, volume: str, grain: int) -> None:
        host = self._world.hosts[head]
        with contextlib.suppress(NotFoundError, IoError, PowerLostError):
            if not self._has_grain(head, volume, grain):
                return
            old = await host.read(volume, grain)
            tag = _FIRST_TAG + len(self.writes)
            write = self.writes[tag] = Write(tag, volume, grain, head, old, self._world.now_s())
            await host.write(volume, grain, tag)
            await host.flush(volume)
            write.is_acknowledged = True
            self._world.log(f"{head} wrote {volume}[{grain}] = {tag} over {old}")

    def _has_grain(self, head: str, volume: str, grain: int) -> bool:
        return grain * GRAIN_BYTES < self._world.hosts[head]._volume(volume).size_bytes

    async def _read(self, head: str, volume: str, grain: int) -> int:
        exists = self._has_grain(head, volume, grain)
        return await self._world.hosts[head].read(volume, grain) if exists else 0

    def accept(self, warning: str, began_s: float) -> None:
        """Notes the volumes that a line of the warning names together with a loss. One that is
        "lost unless its disks return" must return with them."""
        for line in filter(_LOSS.search, warning.splitlines()):
            for volume in () if " unless " in line else self.named_in(line):
                self._consents.append(Consent(volume, began_s, self._world.now_s()))

    def named_in(self, line: str) -> list[str]:
        return [word for word in re.findall(r"[\w-]+", line) if word in self.volumes]

    async def inspect(self, other: str, head: str) -> bool:
        """Reads the other history of a split brain. Its writes were offered, and are not lost."""
        with contextlib.suppress(NotFoundError, IoError, PowerLostError, TimeoutError):
            async with asyncio.timeout(READ_WITHIN_S):
                self._excused |= await self.history_of(other, head)
            return True
        return False

    async def history_of(self, volume: str, head: str) -> set[int]:
        """Returns the tags of the writes that have led to the volume's contents."""
        tags = [await self._read(head, volume, grain) for grain in GRAINS]
        return {write.tag for tag in tags for write in self._history(tag)}

    def give_up_history(self, volume: str) -> None:
        """Accepts a loss on one side of a split brain, which the other side has always seen."""
        self._consents.append(Consent(volume, 0.0, self._world.now_s()))

    def destroy(self, host: str) -> None:
        """Excuses the writes that only this host's disks hold."""
        before = self._held()
        self._destroyed_hosts.add(host)
        self._excused |= before - self._held()

    def _held(self) -> set[int]:
        hosts = (h for name, h in self._world.hosts.items() if name not in self._destroyed_hosts)
        tags = {tag for host in hosts for media in host.media for tag in media.data.values()}
        if len(self._destroyed_hosts) < 2:
            tags |= {tag for tag, each in self.writes.items() if each.volume in self._with_parity}
        return {write.tag for tag in tags for write in self._history(tag)}

    def _history(self, tag: int) -> Iterator[Write]:
        while write := self.writes.get(tag):
            yield write
            tag = write.replaces

    async def check(self, volume: str, head: str) -> None:
        """Fails if the volume lacks a write without an excuse. Without a head, it lacks all."""
        for grain in GRAINS:
            writes = [w for w in self.writes.values() if (w.volume, w.grain) == (volume, grain)]
            for _ in range(3):  # reads go to the legs in turn
                due = [each for each in writes if each.is_acknowledged]
                tag = await self._read(head, volume, grain) if head else 0
                kept = list(self._history(tag))
                lost = [each for each in due if not (each in kept or self._is_excused(each, kept))]
                found = f"{head} reads {tag}" if head else "the volume is gone"
                assert not lost, f"an acknowledged write is lost: {lost[-1]}; {found}"

    def _is_excused(self, write: Write, kept: list[Write]) -> bool:
        """A consent covers neither later writes, nor a loss that programs have already seen."""
        seen_s = min((w.began_s for w in kept if w.began_s > write.began_s), default=math.inf)
        return write.tag in self._excused or any(
            each.volume == write.volume and write.began_s <= each.ended_s and each.began_s <= seen_s
            for each in self._consents
        )
