"""Mutants of fence agents: what confirms a power-off, and where their options may appear."""

from tools.mutants.mutant import mutant

_AGENTS = "vastskyd/kernel/fence/agents.py"
_OPTIONS = "vastskyd/kernel/fence/options.py"
_SECRETS = "vastskyd/kernel/fence/secret_options.py"
_TESTS = "tests/kernel/test_fence_agents.py"

MUTANTS = (
    mutant(
        "fence-status-2-confirms",
        "only status 1 of `off` is a failure",
        _AGENTS,
        ("is off\n        if answer.status != 0:", "is off\n        if answer.status == 1:"),
        f"{_TESTS}::test_only_status_0_of_the_agent_confirms",
    ),
    mutant(
        "fence-usage-error-is-off",
        "status 2 always means that the power is off",
        _AGENTS,
        (' and "Status: OFF" in answer.output.splitlines()', ""),
        f"{_TESTS}::test_a_usage_error_is_not_a_power_state",
    ),
    mutant(
        "fence-unsafe-option",
        "an agent may report success without switching",
        _OPTIONS,
        ('"help|version"', '"help"'),
        f"{_TESTS}::test_no_agent_starts_with_an_unsafe_option",
    ),
    mutant(
        "fence-error-quotes-options",
        "an agent's message is not redacted",
        _OPTIONS,
        ("if not found:", "if found:"),
        f"{_TESTS}::test_options_reach_neither_the_unit_nor_an_error",
    ),
    mutant(
        "fence-password-in-argument",
        "ipmitool gets the password as an argument",
        _SECRETS,
        ("options.pop(name", "options.get(name"),
        "tests/kernel/test_fence_secrets.py",
    ),
)
