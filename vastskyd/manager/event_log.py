"""Writes the cluster's events to the journal, with fields to search by."""

import logging

from vastskyd.model.cluster.events import Event, Severity

log = logging.getLogger(__name__)

_LEVELS = {
    Severity.INFO: logging.INFO,
    Severity.WARNING: logging.WARNING,
    Severity.ERROR: logging.ERROR,
}


def log_event(event: Event) -> None:
    fields = {"VASTSKY_EVENT": event.kind, "VASTSKY_SUBJECT": event.subject}
    log.log(_LEVELS[event.severity], "%s", event.message, extra=fields)
