"""Defines what a head reports about the restarts of a volume's services."""

from vastskyd.model.record import PointInTime, SparseRecord

RESTART_WINDOW_S = 3600.0


class RestartReport(SparseRecord):
    """The restarts of a volume's services on its present head, within RESTART_WINDOW_S."""

    count: int = 0
    unstable: bool = False
    """Whether they are frequent enough for a warning."""
    time_s: PointInTime = 0.0
    """When the head noticed the last one, by its clock. `unit` and `cause` also describe that."""
    unit: str = ""
    cause: str = ""
