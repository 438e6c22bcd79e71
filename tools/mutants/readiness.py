"""Mutants of the checks of standby heads."""

from tools.mutants.mutant import mutant

_TESTS = "tests/sim/test_standby_readiness.py::test_"

MUTANTS = (
    mutant(
        "readiness-short-fault",
        "a fault of a few seconds is reported",
        "vastskyd/head/standby_checks.py",
        ("lasting=_findings(lasting)", "lasting=_findings(found)"),
        _TESTS + "short_faults_are_not_reported[port]",
    ),
    mutant(
        "readiness-idle-port",
        "an export port without a server counts as blocked",
        "vastskyd/ports/route_monitor.py",
        ("is_unused=True", "is_unused=False"),
        _TESTS + "a_port_without_a_server_or_without_a_leg_is_no_obstacle",
    ),
    mutant(
        "readiness-rebooted-store",
        "a storage host's reboot counts against the standby heads",
        "vastskyd/manager/rules/readiness.py",
        (" and _is_settled(context, fault.target)", ""),
        _TESTS + "a_reboot_is_not_reported[100]",
    ),
)
