"""Mutants of how long a head waits for a leg."""

from tools.mutants.mutant import mutant

_WAIT = "vastskyd/head/planning/leg_wait.py"
_LEGS = "vastskyd/head/legs/"
_ENUMERATION = (
    "tests/head/test_leg_wait.py::test_every_wait_ends_within_the_documented_bound[False-3]"
)
_MANY = "tests/sim/test_many_legs.py::test_"
_SILENT = "tests/sim/test_silent_addresses.py::test_"
_QUEUE_LIMIT = "min(facts.served_s, wait.since_s + timeouts.extension_s)"

MUTANTS = (
    mutant(
        "wait-outage-ends-search",
        "a bad sector costs its leg after an outage of all legs",
        _WAIT,
        ("max(self.since_s, self.outage_s)", "self.since_s"),
        "tests/head/test_leg_wait.py::test_an_outage_without_other_legs_leaves_time_for_a_search",
    ),
    mutant(
        "wait-second-timeout",
        "a dropped leg that is still slow holds writes for another timeout",
        _WAIT,
        ("min(wait.timed_s, leg.cut_timed_s)", "wait.timed_s"),
        "tests/head/test_leg_wait.py::test_a_stall_soon_after_a_cut_keeps_the_deadline",
    ),
    mutant(
        "wait-verdict-withdrawn",
        "a quick reconnection saves a leg that has stalled for too long",
        _WAIT,
        (" or leg.cut_s >= timed_s", ""),
        "tests/head/test_leg_wait.py::test_a_new_path_does_not_excuse_a_stall",
    ),
    mutant(
        "wait-after-release",
        "requests wait on the connection of a dropped leg",
        _WAIT,
        ("return is_connected and", "return False and"),
        _ENUMERATION,
    ),
    mutant(
        "wait-unlimited",
        "a leg waits for ever in the queue of its host",
        _WAIT,
        (_QUEUE_LIMIT, "facts.served_s"),
        _ENUMERATION,
    ),
    mutant(
        "wait-path-is-progress",
        "each new connection restarts the wait",
        _WAIT,
        ("(stall.since_s if stall else now_s) <", "now_s <"),
        _ENUMERATION,
    ),
    mutant(
        "wait-queue-ignored",
        "legs are dropped while their host reconnects others",
        _WAIT,
        (_QUEUE_LIMIT, "NEVER"),
        _MANY + "network_cut[24-4-14]",
    ),
    mutant(
        "wait-address-ignored",
        "sessions to a silent address are cut only as they stall",
        _WAIT,
        ("facts.is_unreachable or ", ""),
        _SILENT + "all_its_sessions_are_cut_together",
    ),
    mutant(
        "wait-firewall-cuts",
        "a blocked port of vastskyd ends working sessions",
        _LEGS + "address_probes.py",
        ("endpoint.port, _TARGET_S", "port, _TARGET_S"),
        _SILENT + "a_blocked_daemon_port_costs_no_session",
    ),
    mutant(
        "wait-late-probe",
        "a host is probed only after a whole pass",
        _LEGS + "watch.py",
        ("look(self._notice)", "look()"),
        _MANY + "power_cut[three-6-400]",
    ),
    mutant(
        "wait-deadline-missed",
        "a long pass decides just before a deadline",
        _LEGS + "pacing.py",
        ("left_s < _PASS_FACTOR * self._read_s", "False"),
        _MANY + "power_cut[three-6-400]",
    ),
    mutant(
        "wait-answer-missed",
        "a long pass begins just before the manager's answer",
        _LEGS + "pacing.py",
        ("not self._held.isdisjoint(kept)", "False"),
        _MANY + "power_cut[two-6-360]",
    ),
    mutant(
        "wait-spins",
        "dm-multipath spins for a pass after a disconnect",
        _LEGS + "monitor.py",
        ("    if ending:", "    if False:"),
        _MANY + "one_pass_disconnects_and_suspends_a_leg",
    ),
)
