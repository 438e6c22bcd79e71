"""Defines the base classes of requests, and the answers that many requests share."""

from typing import ClassVar

from vastskyd.model.cluster.jobs import Job
from vastskyd.model.record import Record, SparseRecord


class Done(SparseRecord):
    """The command succeeded."""

    changed: bool = True
    """Whether anything was changed, or would be without `--dry-run`."""
    warnings: tuple[str, ...] = ()
    """Consequences of the request, and in a dry run what its job would wait for."""
    changed_settings: tuple[str, ...] = ()
    """A line for each setting that was changed, with its old and its new value."""
    important_warnings: tuple[str, ...] = ()
    """Those of `warnings` that appear on standard error even in a script."""
    planned_changes: tuple[str, ...] = ()
    """In a dry run, a line for each object that would be created, deleted or rolled back, and
    for each volume that a maintenance would move."""


PAGE_MAX = 500
LONG_POLL_MAX_S = 30.0
"""The maximum duration of a long poll."""


class UserRequest(Record, forbid_unknown_fields=True):
    """Base of administrative requests. Unknown options are rejected, not ignored."""

    ANSWER: ClassVar[type[Record]]


class ChangeRequest(UserRequest, kw_only=True):
    """Base of the requests that change the cluster. The receiving vastskyd sets `asked_by`."""

    ANSWER: ClassVar[type[Record]] = Done

    dry_run: bool = False
    """Validate the request without changing anything. API: Returns `/` instead of a job, and an
    empty string instead of a token. Problems that only the affected host can detect are not
    reported."""
    idempotency_key: str = ""
    """Make retries safe: requests with the same key are executed only once. API: 1 to 128
    characters. The manager remembers the last 1000 keys for a day, and returns the same job for a
    retry. Reusing a key for a different request is a `Conflict`."""
    asked_by: str = ""

    def named_volumes(self) -> tuple[str, ...]:
        """Returns the names or ids of the existing volumes that the request would use or change."""
        return (self.volume,) if hasattr(self, "volume") else ()


class Paged(UserRequest, kw_only=True):
    """Base of the requests that return one page of a list."""

    after: str = ""
    """The page token from the previous answer."""
    limit: int = 200
    """The maximum number of records to return, 1 to 500."""


class JobStarted(Record):
    """The started job. It has no id for a dry run."""

    job: Job
    changed: bool = True
    warnings: tuple[str, ...] = ()
    changed_settings: tuple[str, ...] = ()
    important_warnings: tuple[str, ...] = ()
    planned_changes: tuple[str, ...] = ()


class JobRequest(ChangeRequest):
    """Base of the requests that start a job."""

    ANSWER = JobStarted


def long_poll_s(wait_s: float) -> float:
    """Returns the duration of a long poll. The order of the limits turns NaN into 0."""
    return max(0.0, min(wait_s, LONG_POLL_MAX_S))
