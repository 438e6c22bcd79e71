"""Tests the count of restarts against sequences of what `systemctl show` reports."""

import pytest

from vastskyd.head.services.restarts import COUNT_MAX, RecentRestarts
from vastskyd.model.state.restarts import RESTART_WINDOW_S
from vastskyd.ports.volume_target import ServiceStatus
from vastskyd.services.units.progress import interruptions
from vastskyd.services.units.systemd import unit_state

STATES = {
    "runs": "ActiveState=active Result=success",
    "starts": "ActiveState=activating Result=success",
    "stops": "ActiveState=deactivating Result=success",
    "dies": "ActiveState=deactivating Result=watchdog",
    "pauses": "ActiveState=activating SubState=auto-restart Result=signal",
    "failed": "ActiveState=failed Result=exit-code",
    "ended": "ActiveState=inactive Result=success",
}


def status(poll: str) -> ServiceStatus:
    """Parses the states of the units a and b, each with an optional NRestarts, as in `runs:2`."""
    states = {}
    for unit, text in zip("ab", poll.split("+"), strict=False):
        state, _, count = text.partition(":")
        shown = f"LoadState=loaded {STATES[state]} NRestarts={count or 0}"
        states[unit] = unit_state(dict(each.split("=") for each in shown.split()))
    ready = all(each.running for each in states.values())
    return ServiceStatus(ready=ready, interruptions=interruptions(states))


@pytest.mark.parametrize(
    ("polls", "count", "cause"),
    [
        ("runs:7 runs:7", 0, ""),
        ("failed failed runs:1", 0, ""),
        ("runs:4 stops:4 starts runs", 0, ""),
        ("runs+runs starts+ended runs+runs", 0, ""),
        ("runs:7 runs:9", 2, "a ended, and systemd restarted it"),
        ("runs:7 runs:1", 1, "a ended, and systemd restarted it"),
        ("runs starts:1 runs:1", 1, "a ended, and systemd restarted it"),
        ("runs+runs runs:1+runs:1", 1, "a ended, and systemd restarted it"),
        ("runs dies pauses starts:1 runs:1", 1, "a failed (watchdog)"),
        ("runs pauses:1 runs:1", 1, "a failed (signal)"),
        ("runs failed failed runs ended", 2, "a ended"),
        ("runs+runs ended+failed", 1, "b failed (exit-code)"),
        ("runs runs:4000000000", COUNT_MAX, "a ended, and systemd restarted it"),
    ],
)
def test_each_crash_counts_once(polls: str, count: int, cause: str) -> None:
    recent = RecentRestarts()
    for poll in polls.split():
        recent.observe(status(poll), 0.0, 0.0)
    report = recent.report(0.0)
    assert (report.count, report.cause) == (count, cause)


def test_warning_lasts_until_an_hour_after_the_last_restart() -> None:
    recent = RecentRestarts()
    for count, now_s in enumerate((0.0, 10.0, 20.0, 1000.0)):
        assert not recent.report(now_s).unstable
        recent.observe(status(f"runs:{count}"), now_s, now_s)
    late = recent.report(RESTART_WINDOW_S + 999)
    assert (late.count, late.unstable) == (1, True)
    recent.observe(status("runs:4"), RESTART_WINDOW_S + 1000, 0.0)
    assert not recent.report(RESTART_WINDOW_S + 1000).unstable
