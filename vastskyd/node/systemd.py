"""Reads systemd's watchdog limit, and writes vastskyd's log to the journal.

Structured journal fields need systemd-python, the `journal` extra. Without it the journal receives
each message and its priority through stderr.
"""

import logging
import math
import os
import sys

# Leaves ten seconds for a restart, before the manager fences a hung standby manager.
_FENCED_WATCHDOG_S = 10.0
_SYSLOG_PRIORITIES = {logging.CRITICAL: 2, logging.ERROR: 3, logging.WARNING: 4, logging.INFO: 6}
_SYSLOG_DEBUG = 7


def watchdog_limit_s(*, is_fenced: bool) -> float | None:
    """Returns the unit's WatchdogSec, or less on a host that is switched off if its vastskyd hangs.
    Returns None without a watchdog."""
    allowed_us = os.environ.get("WATCHDOG_USEC", "")
    if not allowed_us.isdigit():
        return None
    return min(int(allowed_us) / 1e6, _FENCED_WATCHDOG_S if is_fenced else math.inf)


def _is_journal(stream: int) -> bool:
    """Compares device and inode with JOURNAL_STREAM, as systemd.exec(5) describes: the variable
    alone may be inherited from a session."""
    status = os.fstat(stream)
    return os.environ.get("JOURNAL_STREAM") == f"{status.st_dev}:{status.st_ino}"


class _PriorityFormatter(logging.Formatter):
    """Prefixes each line with its priority, as sd-daemon(3) describes."""

    def format(self, record: logging.LogRecord) -> str:
        priority = _SYSLOG_PRIORITIES.get(record.levelno, _SYSLOG_DEBUG)
        return "\n".join(f"<{priority}>{line}" for line in super().format(record).splitlines())


def journal_handler() -> logging.Handler:
    """Returns a journal handler, which logs each record's extras as fields, if stderr is connected
    to the journal. Otherwise returns a handler for stderr."""
    handler: logging.Handler = logging.StreamHandler(sys.stderr)
    if _is_journal(sys.stderr.fileno()):
        try:
            from systemd.journal import JournalHandler  # noqa: PLC0415 — only under systemd
        except ImportError:
            handler.setFormatter(_PriorityFormatter())
            sys.stderr.write(
                "logging without journal fields such as VASTSKY_EVENT; they need systemd-python:"
                " install the `journal` extra, vastskyd[journal]\n"
            )
        else:
            handler = JournalHandler(SYSLOG_IDENTIFIER="vastskyd")
    return handler
