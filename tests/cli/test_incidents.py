"""Which warnings `events --exec` adds to the notifications of an incident."""

from itertools import count

import pytest
from msgspec.structs import replace

from tests.dbus.fake_cluster import STATUS
from tests.sim.fixtures.administrator import Mailbox
from vastskyd.model.api import views
from vastskyd.model.cluster.events import Event, Severity

HOUR_S, DAY_S = 3600, 86_400
ERRORS = ("disk-missing", "volume-unknown")
DISK, HOST = "disk-missing:d1", "node-unreachable:n3"


class Site:
    """Problems and events are written as KIND:SUBJECT:CAUSE, which is also their message."""

    def __init__(self) -> None:
        self.mailbox, self.now_s, self.counted = Mailbox(), 0.0, 0
        self._events: list[Event] = []
        self._numbers = count(1)
        self.poll()

    def poll(self, *problems: str, events: str = "", after_s: float = 10) -> list[str]:
        self.now_s += after_s
        for each in map(self._problem, events.split()):
            members = {
                name: getattr(each, name) for name in ("severity", "kind", "subject", "cause")
            }
            number = next(self._numbers)
            self._events.append(Event(number=number, time_s=1, message=each.message, **members))
        found = tuple(map(self._problem, problems))[: views.WORST_MAX]
        before = len(self.mailbox.received)
        status = replace(STATUS, worst_problems=found)
        self.mailbox.deliver(views.EventList(events=tuple(self._events)), status, self.now_s)
        return [each.kind for each in self.mailbox.received[before:]]

    def last(self, *problems: str, after_s: float = 10) -> list[str]:
        return self.poll(*problems, after_s=after_s) + self.poll(*problems, after_s=60)

    def _problem(self, text: str) -> views.Problem:
        kind, subject, cause, *_ = f"{text}::".split(":")
        is_volume = subject.startswith("v")
        return views.Problem(
            kind=kind,
            severity=Severity.ERROR if kind in ERRORS else Severity.WARNING,
            message=text,
            subject_type=views.SubjectType.VOLUME if is_volume else views.SubjectType.CLUSTER,
            subject=subject,
            cause=cause,
            volumes=self.counted if text in (DISK, HOST) else 0,
        )

    def warned(self) -> str:
        """Returns what passes a filter on severity."""
        received = self.mailbox.received
        return " | ".join(each.message for each in received if each.severity is not Severity.INFO)


def during(*problems: str) -> Site:
    """Returns a site whose incident, the first of the problems, is an hour old."""
    site = Site()
    site.poll(*problems, events=problems[0])
    site.last(*problems)
    site.poll(*problems, after_s=HOUR_S)
    return site


@pytest.mark.parametrize("cause", [DISK, HOST])
@pytest.mark.parametrize(
    "other",
    ["backup-late:v2", "volume-degraded:v2", "failover-missing", "manager-away"],
)
def test_an_unrelated_problem_is_sent_after_a_minute(cause: str, other: str) -> None:
    known, kind = (cause, "volume-degraded:v1"), other.partition(":")[0]
    site = during(*known)
    for _ in range(2):
        assert site.last(*known, other) == [kind]
        assert site.last(*known) == [f"{kind}-resolved"]


@pytest.mark.parametrize("known", [(DISK,), (HOST, "volume-unknown:v1"), ("other",)])
@pytest.mark.parametrize("kind", ["head-fenced", "use-revoked", "manager-changed"])
def test_an_unrelated_event_is_sent_at_once(known: tuple[str, ...], kind: str) -> None:
    site = during(*known)
    site.counted = 3
    for subject in ("v2", "v3"):
        assert site.poll(*known, events=f"{kind}:{subject}") == [kind]


def test_a_disk_explains_only_lost_legs() -> None:
    site = Site()
    assert site.poll(DISK, events=f"{DISK} head-fenced:v1") == ["disk-missing", "head-fenced"]
    assert site.last(DISK, "backup-late:v1") == ["backup-late"]


def test_a_lost_leg_is_unrelated_once_the_rebuild_has_ended() -> None:
    site = during(DISK, "volume-degraded:v1")
    site.last(DISK)
    sent = site.poll(DISK, events="leg-lost:v1") + site.poll(DISK, after_s=120)
    assert sent == ["leg-lost"]


def test_an_unrelated_warning_does_not_wait_after_an_all_clear() -> None:
    site = during(HOST)
    assert site.last() == ["node-unreachable-resolved"]
    assert site.last("backup-late:v1") == ["backup-late"]


def test_a_brief_absence_does_not_leave_its_warnings_to_another_incident() -> None:
    site = during(DISK)
    assert site.poll(DISK, "manager-away", events="manager-changed:n1") == []
    assert site.poll(DISK) == ["manager-changed"]


def test_a_consequence_that_ends_before_the_summary_is_sent() -> None:
    site = Site()
    site.poll(DISK, events=DISK)
    assert site.last(DISK, "volume-degraded:v1") + site.last(DISK) == []
    assert site.last() == ["disk-missing", "disk-missing-resolved"]
    assert "volume-degraded:v1" in site.warned()
    assert site.mailbox.received[-1].severity is Severity.INFO


@pytest.mark.parametrize("volumes", [2, 30])
def test_a_long_outage_sends_five_notifications_with_all_warnings(volumes: int) -> None:
    site, known = Site(), (HOST, "manager-away")
    unknown = [f"volume-unknown:v{number}" for number in range(volumes)]
    site.counted = 5
    site.poll("manager-away", events="manager-changed:n1 leg-lost:v90")
    site.poll(*unknown, *known, events=HOST)
    site.last(*unknown, *known)
    site.poll(*unknown, *known, events="head-fenced:v91")
    site.poll(*unknown, *known, after_s=HOUR_S)
    site.last(*unknown, *known, "backup-late:v1", after_s=DAY_S)
    site.poll(*known, events=f"head-fenced:v{volumes - 1}")
    for day in range(7):
        site.poll(*known, events=f"leg-lost:v8{day}", after_s=DAY_S)
    site.last()
    site.last(after_s=DAY_S)
    assert len(site.mailbox.received) == 5
    expected = ["manager-changed", "leg-lost:v90", "leg-lost:v86", "head-fenced:v91"]
    expected += ["backup-late:v1"] * (volumes < views.WORST_MAX)
    assert [each for each in expected if each not in site.warned()] == []


@pytest.mark.parametrize("volumes", [6, 30])
def test_failures_with_one_cause_send_five_notifications(volumes: int) -> None:
    site, failed = Site(), [f"backup-failed:v{number}:nas" for number in range(volumes)]
    for number, each in enumerate(failed, 1):
        sent = site.poll(*failed[:number], events=each, after_s=DAY_S / 2)
        assert sent or number > 1
    for other in ("backup-failed:v0:far", "backup-failed:v1", "snapshot-failed:v2"):
        assert site.poll(*failed, events=other) == [other.partition(":")[0]]
        site.mailbox.received.pop()
    for number in range(volumes):
        site.last(*failed[number + 1 :], after_s=HOUR_S)
    kinds = [each.kind for each in site.mailbox.received]
    assert kinds == [*["backup-failed"] * 4, "backup-failed-resolved"]
    assert site.mailbox.received[-1].severity is Severity.INFO
    assert all(each in site.warned() for each in failed[:20])


def test_a_backup_that_is_never_retried_does_not_hide_later_outages() -> None:
    stale, *others = (f"backup-failed:v{number}:nas" for number in range(3))
    site = during(stale)
    for _ in range(4):
        assert site.poll(stale, others[0], events=others[0]) == ["backup-failed"]
        assert site.poll(stale, *others, events=others[1]) == []
        assert site.last(stale) == ["backup-failed"]


@pytest.mark.parametrize(("before", "after"), [("a", "b"), ("a", ""), ("", "a")])
def test_a_backup_that_fails_for_another_cause_is_not_resolved(before: str, after: str) -> None:
    site, failed = during(f"backup-failed:v1:{before}"), f"backup-failed:v1:{after}"
    assert site.poll(failed, events=failed) + site.last(failed) == ["backup-failed"]
    assert set(site.last()) == {"backup-failed-resolved"}


@pytest.mark.parametrize("failure", [HOST, "backup-failed:v1:nas"])
def test_a_full_status_does_not_hide_later_failures(failure: str) -> None:
    site, others = during(failure), [f"other:v{number}" for number in range(views.WORST_MAX)]
    for _ in range(5):
        site.last(*others)
        sent = site.poll(failure, *others, events=failure, after_s=HOUR_S)
        assert sent == [failure.partition(":")[0]]
