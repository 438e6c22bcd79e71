"""Selects cells of the cross matrix that contain every pair of its dimensions."""

import random
from collections.abc import Sequence

from tests.sim.cross.cell import Cell, cells
from tests.sim.cross.scenario import SETUPS

Pairs = Sequence[tuple[str, str]]

ALL_PAIRS: Pairs = (("state", "operation"), ("setup", "state"), ("setup", "operation"))
RELEASE_PAIRS: Pairs = ALL_PAIRS[:1]
_EXPENSIVE = 8
"""How much less often the seed selects a large or parity setup that no pair needs."""


def pairs_of(cell: Cell, dimensions: Pairs) -> set[tuple[str, ...]]:
    return {(a, getattr(cell, a), b, getattr(cell, b)) for a, b in dimensions}


def cover(seed: int, dimensions: Pairs) -> list[Cell]:
    """Takes the cells that add the most pairs first. The seed chooses among equal ones."""
    rng = random.Random(seed)

    def rank(cell: Cell) -> float:
        setup = SETUPS[cell.setup]
        return rng.expovariate(1) * (_EXPENSIVE if setup.is_large or setup.has_parity else 1)

    candidates, covered, chosen = sorted(cells(), key=rank), set(), []
    for gain in range(len(dimensions), 0, -1):
        for cell in candidates:
            if len(new := pairs_of(cell, dimensions) - covered) == gain:
                covered |= new
                chosen.append(cell)
    return sorted(chosen)
