"""Decides which warnings follow from a failure, and when the notifier summarizes them."""

import math
from collections.abc import Sequence
from dataclasses import dataclass, field

from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.api.views import Problem, SubjectType
from vastskyd.model.cluster.events import Event, Severity

Key = tuple[str, str]
"""The kind of a problem or an event, and its `cause` or else its subject."""

_HOST_CAUSES = (ProblemKind.NODE_UNREACHABLE, ProblemKind.MANAGER_AWAY)
CAUSES = (*_HOST_CAUSES, ProblemKind.DISK_MISSING, ProblemKind.DISK_FAILED, ProblemKind.DISK_HUNG)
_OF_LEGS = (
    "leg-lost",
    "mending-ended",
    ProblemKind.VOLUME_DEGRADED,
    ProblemKind.REBUILD_LACKS_SPACE,
)
_OF_HOSTS = (
    "head-fenced",
    "use-revoked",
    ProblemKind.FAILOVER_MISSING,
    ProblemKind.MANAGER_AWAY,
    "manager-changed",
)
EFFECTS = (*_OF_LEGS, *_OF_HOSTS, ProblemKind.BACKUP_LATE)
_STOPPED = (ProblemKind.VOLUME_UNKNOWN, ProblemKind.VOLUME_UNAVAILABLE, ProblemKind.VOLUME_STALLED)
ONSET_S = 900.0  # by default, failovers have ended and the rebuild has begun by then
_SUMMARY_AGAIN_S = 86_400.0
_NOTIFICATIONS_MAX = 5


@dataclass(frozen=True)
class _Volumes:
    """`has_unlisted`: there are more, which the status only counts or has no space for."""

    listed: frozenset[str] = frozenset()
    has_unlisted: bool = False

    def __contains__(self, subject: str) -> bool:
        """The cluster, whose subject is empty, is affected as long as any volume is."""
        return self.has_unlisted or (subject in self.listed if subject else bool(self.listed))


@dataclass(eq=False)
class Incident:
    """A failure, from its first sign until its all-clear. It affects the volumes that become
    unhealthy during its onset, each until it has recovered."""

    key: Key
    began_s: float
    sent: Event | None = None
    """Its first notification."""
    held: list[Event] = field(default_factory=list)
    """The consequences that no notification has carried yet."""
    problems: dict[Key, bool] = field(default_factory=dict)
    """The problems that follow from it, and whether each is held or was sent."""
    summaries: int = 0
    summary_s: float = 0.0
    is_receding: bool = False
    """One of the problems that share its cause has just ended."""
    unlisted_s: float = math.inf
    """Since when the status does not list its cause, which has ended or is crowded out."""
    _subjects: frozenset[str] = frozenset()
    _has_outage: bool = False
    # At the previous poll and at this one, because an event may end its volume's problem.
    _impaired: tuple[_Volumes, _Volumes] = (_Volumes(), _Volumes())
    _stopped: tuple[_Volumes, _Volumes] = (_Volumes(), _Volumes())

    def observe(self, found: Sequence[Problem], now_s: float, *, is_complete: bool) -> None:
        def still(before: _Volumes, *kinds: str) -> frozenset[str]:
            subjects = (each.subject for each in found if each.kind in kinds)
            return frozenset(each for each in subjects if each in before or self._is_new(now_s))

        impaired = still(self._impaired[1], ProblemKind.VOLUME_DEGRADED, *_STOPPED)
        stopped = still(self._stopped[1], *_STOPPED)
        is_counted = any(each.volumes and self._concerns(each) for each in found)
        has_more = is_counted or (bool(impaired) and not is_complete)
        lacks_errors = not is_complete and found[-1].severity is Severity.ERROR
        self._impaired = self._impaired[1], _Volumes(impaired, has_more)
        self._stopped = self._stopped[1], _Volumes(stopped, bool(stopped) and lacks_errors)
        self._has_outage |= bool(stopped) and self.key[0] in CAUSES
        subjects = frozenset(each.subject for each in found if (each.kind, each.cause) == self.key)
        self.is_receding = is_complete and bool(self._subjects - subjects)
        self._subjects = subjects
        is_listed = any((each.kind, each.cause or each.subject) == self.key for each in found)
        self.unlisted_s = math.inf if is_listed else min(self.unlisted_s, now_s)

    def explains(self, key: Key, now_s: float) -> bool:
        kind, subject = key
        if key == self.key or self.key[0] not in CAUSES:
            return False
        if kind in _OF_LEGS:
            return self._is_new(now_s) or any(subject in each for each in self._impaired)
        is_stopped = any(each.has_unlisted or subject in each.listed for each in self._stopped)
        if kind in _OF_HOSTS:
            return self.key[0] in _HOST_CAUSES and (self._is_new(now_s) or is_stopped)
        return kind == ProblemKind.BACKUP_LATE and is_stopped

    def begin(self, sent: Event, now_s: float) -> None:
        self.sent, self.summary_s = sent, now_s + ONSET_S

    def is_summary_due(self, now_s: float) -> bool:
        """The last of several summaries is kept for the incident's end."""
        is_allowed = not self.summaries or self.summaries_left() > 1
        is_due = self.is_receding or (is_allowed and now_s >= self.summary_s)
        return bool(self.sent and self.held) and is_due

    def count_summary(self, now_s: float) -> None:
        self.summaries, self.summary_s = self.summaries + 1, now_s + _SUMMARY_AGAIN_S

    def summaries_left(self) -> int:
        """The cause needs two notifications, and so does an outage of its volumes."""
        return _NOTIFICATIONS_MAX - (4 if self._has_outage else 2) - self.summaries

    def _is_new(self, now_s: float) -> bool:
        return now_s - self.began_s < ONSET_S

    def _concerns(self, problem: Problem) -> bool:
        if subject := self.key[1]:
            return problem.subject == subject
        return problem.subject_type is SubjectType.NODE  # `manager-away` does not name its host
