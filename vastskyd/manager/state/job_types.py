"""Defines what the manager knows about a kind of job. manager/job_table.py has the rows."""

from collections.abc import Callable
from typing import Generic, TypeVar

import msgspec

from vastskyd.model.cluster.jobs import Job

C = TypeVar("C")
"""PlanningContext, which holds the job types and therefore cannot be imported here."""

CANCELLED = "it was cancelled"

Progress = tuple[int, str]
"""The bytes that are done, and the current activity or obstacle."""


class JobType(msgspec.Struct, Generic[C], frozen=True):
    """The functions for the running jobs of one kind."""

    progress: Callable[[C, Job], Progress]
    cancel: Callable[[C, Job], None] | str
    """Stops the work and fails the job with CancelledError, or raises ConflictError. A string is
    the refusal for a kind that can never be cancelled."""
