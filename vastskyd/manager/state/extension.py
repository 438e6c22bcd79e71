"""Defines phases, job types, and what a feature on top of volumes can add to the manager."""

from collections.abc import Callable, Iterable, Mapping
from enum import Enum, auto
from typing import Any

import msgspec

from vastskyd.manager.state.cluster_state import Change, ClusterState, Transaction
from vastskyd.model.api.requests import ChangeRequest
from vastskyd.model.api.views import Problem, VolumeView
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.records import Volume
from vastskyd.model.ids import VolumeId
from vastskyd.model.metrics import Metric, Steps
from vastskyd.model.protocol.host_inventory import StackInventory
from vastskyd.model.record import Record
from vastskyd.model.state.desired_state import VolumeSpec


class Phase(Enum):
    """The phases of a reconcile pass, in order. All but the first repeat until nothing changes."""

    REPORTS = auto()
    """Records the reported leg states, which fencing and repairs need. It runs once, because a leg
    may advance only one state per report."""
    HARDWARE = auto()
    """Records nodes, disks and extents, so that later phases avoid failed disks and reuse space."""
    VOLUMES = auto()
    """Completes creation and growth. A full thin pool stops writes, so pools get space first."""
    SCHEDULES = auto()
    """Starts snapshots and backups, which need current pools."""
    TASKS = auto()
    """Assigns the scheduled work to heads, and requests attachments from the next phase."""
    ATTACHMENTS = auto()
    """A failover replaces the attachment of a lost head before that attachment can advance."""
    SERVICES = auto()
    """The jobs of mounts, shares and object stores end by the state of the attachment."""
    LEGS = auto()
    """Copying depends on the volume's head. Lost legs precede conversions and rebalancing."""
    SCRUBS = auto()
    """Scrubs use only the copy budget that rebuilds leave."""
    JOBS = auto()
    """Ends jobs and samples their progress, with the results of the whole round."""


CANCELLED = "it was cancelled"

Progress = tuple[int, str]
"""The bytes that are done, and the current activity or obstacle."""


class JobType[C](msgspec.Struct, frozen=True):
    """The functions for the running jobs of one kind. manager/job_table.py has examples."""

    progress: Callable[[C, Job], Progress]
    cancel: Callable[[C, Job], None] | None = None
    """Stops the work and fails the job with CancelledError, or raises ConflictError. None if the
    kind has a `refusal` in model/cluster/jobs.py."""
    follow: Callable[[C, Job], None] | None = None
    """Advances or ends the job; a VastskyError fails it. None if a rule ends the job as part of
    its other work."""
    phase: Phase = Phase.JOBS
    """`follow` runs in this phase, between the block layer's rules and those of features."""
    obstacle: Callable[[C, Job], str] | None = None
    """Returns why the job could not finish, for a dry run. Unreachable hosts need no function."""


class Evidence(msgspec.Struct, frozen=True):
    """What a database rebuild knows of a volume besides its disks: its earlier record, what its
    head runs, and whether newer settings may exist than those found."""

    before: Volume | None
    stack: StackInventory | None
    may_be_outdated: bool
    owner: Volume | None = None
    """The earlier record with its identity."""


Recovered = tuple[Volume, tuple[str, ...]]
"""A rebuilt volume, and notes for the user."""


class Extension[C](msgspec.Struct, frozen=True):
    """A feature's tables and hooks. All are optional, and all functions are pure.

    `C` is PlanningContext, which holds the extensions and therefore cannot be imported here.
    """

    commands: Mapping[type[Record], Callable[[C, Any], Record | None]] = {}
    queries: Mapping[type[Record], Callable[[C, Any], Record]] = {}
    jobs: Mapping[JobKind, JobType[C]] = {}
    """A row replaces the block layer's row of the same kind."""
    rules: Mapping[Phase, tuple[Callable[[C], None], ...]] = {}
    """Run after the block layer's rules of the same phase."""
    has_work: Callable[[C, Volume], bool] | None = None
    """Returns whether a rule may change the volume. Rules do not see volumes at rest."""

    check_request: Callable[[C, ChangeRequest], None] = lambda *_: None
    """May refuse any change request, before its command runs."""
    after_request: Callable[[C, ChangeRequest], None] = lambda *_: None
    check_deletion: Callable[[C, Volume], None] = lambda *_: None
    """May refuse a request that would delete the volume."""
    on_created: Callable[[C, Volume], None] = lambda *_: None
    on_deleted: Callable[[C, Volume], None] = lambda *_: None
    on_data_changed: Callable[[C, Volume], None] = lambda *_: None
    """Called when data may have changed without a write: by a scrub or a forced attach."""
    on_corruption: Callable[[C, Volume], None] = lambda *_: None
    """Called when a scrub has found differences, so earlier reads may have returned wrong data."""

    volume_spec: Callable[[C, Volume, VolumeSpec], VolumeSpec] = lambda _c, _v, spec: spec
    """Completes the volume's desired state for its head."""
    dependents: Callable[[ClusterState, Change], Iterable[VolumeId]] = lambda *_: ()
    """Returns the other volumes whose `volume_spec` depends on a changed record."""

    volume_view: Callable[[C, Volume, VolumeView], VolumeView] = lambda _c, _v, view: view
    problems: Callable[[C], Iterable[Problem]] = lambda _: ()
    notes: Callable[[C], Iterable[str]] = lambda _: ()
    metrics: Mapping[Callable[[Callable[[], C]], Steps], tuple[Metric, ...]] = {}
    """Maps each collector to the metrics that it yields."""

    recover_volume: Callable[[Volume, Evidence], Recovered] = lambda volume, _: (volume, ())
    """Completes a volume that a database rebuild has found."""
    finish_recovery: Callable[[Transaction], Iterable[str]] = lambda _: ()
    """Corrects the rebuilt records once all volumes are known, and returns notes for the user."""
