"""Defines the state of a rotation of the cluster's CA."""

from enum import StrEnum

from vastskyd.model.ids import NodeId
from vastskyd.model.record import PointInTime, SparseRecord


class CaStep(StrEnum):
    NONE = "none"
    MADE = "made"  # the new CA exists and is being distributed to hosts
    SIGNS = "signs"  # the new CA issues certificates; the old one is still trusted


class CaChange(SparseRecord):
    """The state of the cluster's CA and its rotation."""

    wanted: bool = False
    """An administrator asked for a CA with a new key, which does not exist yet."""
    ends_s: PointInTime = 0.0
    """When the CA that signs certificates expires; 0 if not known."""
    step: CaStep = CaStep.NONE
    since_s: PointInTime = 0.0
    """When the rotation reached this step."""
    waits_for: tuple[NodeId, ...] = ()
    """The hosts that have not completed this step."""
