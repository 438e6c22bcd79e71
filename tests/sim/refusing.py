"""A disk that works, and refuses writes by an error of its own."""

from vastskyd.model.units import GRAIN_BYTES
from vastskyd.simulator.kernel.disks import FakeMedia


def refuse_writes(media: FakeMedia, first_grain: int) -> None:
    """From that grain on, where whatever stood is lost."""
    for grain in range(first_grain, media.size_bytes // GRAIN_BYTES):
        media.unwritable[grain] = None
