"""Defines the simulated tables that consist only of other devices."""

from dataclasses import dataclass, field

from vastskyd.model.cluster.records import Transport
from vastskyd.model.ranges import Range
from vastskyd.model.units import GRAIN_BYTES
from vastskyd.ports.devicemapper import MultipathStatus, PathCondition
from vastskyd.simulator.kernel.blocks import Bio, Block, IoError, MediumError, Op
from vastskyd.simulator.kernel.nbd import NbdBlock


@dataclass(frozen=True)
class LinearTable:
    """A concatenation of devices, each with its first grain and its number of grains."""

    ranges: tuple[tuple[Block, int, int], ...]


@dataclass(frozen=True)
class CipherTable(LinearTable):
    """The table of dm-crypt, which encrypts with the volume `key`."""

    key: int
    discards: bool


class SplitTable(LinearTable):
    """The table of dm-delay. Its first range gets the reads, and its last all other requests."""


class MaskedError(MediumError):
    """The error of a masked read, which arises above the adapter."""


@dataclass(frozen=True)
class MaskTable(LinearTable):
    masked: tuple[Range, ...]

    def path_for(self, bio: Bio) -> Block:
        is_masked = any(start <= bio.grain * GRAIN_BYTES < end for start, end in self.masked)
        if is_masked and bio.op is not Op.FLUSH:
            error = IoError if bio.op in (Op.WRITE, Op.WRITE_META) else MaskedError
            raise error(f"grain {bio.grain} is masked")
        return self.ranges[0][0]


@dataclass(frozen=True)
class Adapter:
    """Stands for the adapters below a leg. It never breaks, because the port replaces real ones."""

    uncached: bool = False

    async def submit(self, path: Block, bio: Bio) -> object:
        try:
            return await through_path(path, bio)
        except IoError as error:
            if bio.op is Op.FLUSH and self.uncached:
                return None
            if bio.op is Op.FLUSH or isinstance(error, MaskedError):
                raise
            raise IoError(str(error)) from error


@dataclass
class MultipathTable:
    """`adapter` is None for a link, and for a leg that an earlier release has set up."""

    paths: tuple[Block, ...]
    adapter: Adapter | None = None
    queues_io: bool = True
    failed: dict[str, None] = field(default_factory=dict)
    turn: int = 0
    _shown: tuple[object, MultipathStatus] | None = field(default=None, compare=False)

    def status(self, *, is_leg: bool) -> MultipathStatus:
        """Returns the status, which is cached until it changes."""
        now = (self.queues_io, tuple(self.failed), self.adapter, is_leg)
        if self._shown is None or self._shown[0] != now:
            paths = tuple(
                (p.name, PathCondition.FAILED if p.name in self.failed else PathCondition.ACTIVE)
                for p in self.paths
            )
            lacks = is_leg and self.adapter is None and not all(map(_is_nbd, self.paths))
            ignores = self.adapter is not None and self.adapter.uncached
            self._shown = (now, MultipathStatus(paths, self.queues_io, lacks, ignores))
        return self._shown[1]

    def next_path(self) -> Block | None:
        """Returns the good paths round-robin, like the kernel's selectors, so a dead one is hit
        soon.
        """
        good = [path for path in self.paths if path.name not in self.failed]
        self.turn += 1
        return good[self.turn % len(good)] if good else None


def _is_nbd(path: Block) -> bool:
    return isinstance(path, NbdBlock) and path.shown().transport is Transport.NBD


async def through_path(path: Block, bio: Bio) -> object:
    try:
        return await path.submit(bio)
    except MediumError as error:
        if isinstance(path, NbdBlock) and not path.tells_of_media:
            raise IoError(str(error)) from error
        raise
