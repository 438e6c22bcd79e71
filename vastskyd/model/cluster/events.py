"""Defines the entries of the cluster's event log."""

from enum import StrEnum

from vastskyd.model.record import PointInTime, Record


class Severity(StrEnum):
    INFO = "info"
    WARNING = "warning"
    ERROR = "error"


class Event(Record):
    """An entry of the cluster's event log."""

    number: int
    """The event's sequence number."""
    time_s: PointInTime
    """When the event happened."""
    severity: Severity
    """How serious the event is."""
    kind: str
    """The kind of event, as a fixed identifier."""
    subject: str
    """The id of the object that the event is about."""
    message: str
    """A human-readable description of the event."""
    user: str = ""
    """The user whose request recorded the event, such as `root on head1`; otherwise empty."""
    cause: str = ""
    """An opaque value that events and problems of one kind share if they have the same cause;
    empty if that is unknown."""
