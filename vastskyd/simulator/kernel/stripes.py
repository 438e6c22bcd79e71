"""Computes the rows of a simulated parity array. A chunk is one grain.

Parity is a weighted sum in a prime field. Like md's syndromes it restores any two missing chunks,
and a row that does not match its parity restores numbers that no program has written.
"""

from collections.abc import Mapping
from dataclasses import dataclass

_PRIME = 2**89 - 1
_BASE = 0x1F3D_5B79_A2C4_E687_0B1D_2F
# Mixed contents have small negative numbers (see contents.py).
_NEGATIVE_MAX = 2**32


@dataclass(frozen=True)
class Stripes:
    """The geometry of an array. A row's columns are its data chunks, followed by P and Q."""

    data_legs: int
    parity_legs: int

    @property
    def data_columns(self) -> range:
        return range(self.data_legs)

    @property
    def parity_columns(self) -> range:
        return range(self.data_legs, self.data_legs + self.parity_legs)

    @property
    def columns(self) -> range:
        return range(self.data_legs + self.parity_legs)

    def slot(self, row: int, column: int) -> int:
        """Returns the leg of a column, in md's left-symmetric order (raid5_compute_sector).

        >>> [[Stripes(2, 1).slot(row, column) for column in range(3)] for row in range(3)]
        [[0, 1, 2], [2, 0, 1], [1, 2, 0]]
        """
        return (column + self.parity_legs - 1 - row) % len(self.columns)

    def parity(self, data: Mapping[int, int]) -> dict[int, int]:
        """Returns the parity columns of the data columns; absent ones count as zeros."""
        return {
            column: _signed(sum(_weight(power, at) * value for at, value in data.items()))
            for power, column in enumerate(self.parity_columns, start=1)
        }

    def updated_parity(self, old: Mapping[int, int], column: int, value: int) -> dict[int, int]:
        """Returns the parity after a write, from the old parity and the old chunk alone."""
        change = self.parity({column: value - old[column]})
        return {at: _signed(old[at] + change[at]) for at in self.parity_columns}

    def restored(self, known: Mapping[int, int]) -> dict[int, int]:
        """Returns the whole row, given at least `data_legs` of its columns.

        >>> stripes = Stripes(3, 2)
        >>> parity = stripes.parity({0: 7, 1: 0, 2: -4})
        >>> [stripes.restored({1: 0} | parity)[column] for column in range(3)]
        [7, 0, -4]
        """
        data = {at: known[at] for at in self.data_columns if at in known}
        missing = [at for at in self.data_columns if at not in known]
        partial = self.parity(data)
        rests = {
            power: known[at] - partial[at]
            for power, at in enumerate(self.parity_columns, start=1)
            if at in known
        }
        if len(missing) == 2:
            first, last = (_weight(1, at) for at in missing)
            value = _divided(rests[2] - first * rests[1], last * (last - first))
            data[missing.pop()] = value
            rests[1] -= last * value
        if missing:
            power = min(rests)
            data[missing[0]] = _divided(rests[power], _weight(power, missing[0]))
        return {**data, **self.parity(data), **known}


def _weight(power: int, column: int) -> int:
    return pow(_BASE, power * (column + 1), _PRIME)


def _divided(value: int, divisor: int) -> int:
    return _signed(value * pow(divisor, -1, _PRIME))


def _signed(value: int) -> int:
    return (value + _NEGATIVE_MAX) % _PRIME - _NEGATIVE_MAX
