"""Defines the answer to a dry run of rebalancing."""

from vastskyd.model.record import Record


class RebalancePlan(Record):
    """An estimate of what rebalancing would move."""

    legs: int
    """The number of legs that would move."""
    copied_bytes: int
    """How much would be copied. With parity, that is a leg's whole segment."""
    complete: bool
    """False if the cluster is too large to examine at once, so that more may move."""
    notes: tuple[str, ...]
    """The volumes and hosts that were left out, and why, as sentences."""
    message: str
    """The estimate as a sentence."""
