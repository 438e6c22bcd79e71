"""Mutants of the conditions under which a service returns to its home."""

from tools.mutants.mutant import mutant

_FAILBACK = "vastskyd/manager/rules/attachment/failback.py"
_HOMES = "vastskyd/manager/rules/attachment/homes.py"
_RETURNS = "tests/sim/test_failback.py::test_"
_TESTS = "tests/sim/test_homes.py::test_"

MUTANTS = (
    mutant(
        "failback-never-gives-up",
        "a service keeps alternating between two heads",
        _FAILBACK,
        ("failbacks=on.history.failbacks + 1", "failbacks=0"),
        f"{_RETURNS}false_alarms_end_the_failback",
    ),
    mutant(
        "failback-ignores-legs",
        "a service fails back while a leg is behind",
        _FAILBACK,
        (">= volume.copies_of(segment)", ">= 1"),
        f"{_RETURNS}failback_waits_while_a_leg_is_behind",
    ),
    mutant(
        "failback-adds-up-readiness",
        "a home that keeps losing its link gets the service",
        _FAILBACK,
        ("name == _READY and timed not in waiting", "False"),
        f"{_RETURNS}flapping_home_gets_nothing[link]",
    ),
    mutant(
        "failback-ignores-failures",
        "a service returns to a home on which it has just failed",
        _FAILBACK,
        ("if home in failed_heads(context, volume):", "if False:"),
        f"{_RETURNS}home_on_which_the_service_fails_is_left_alone",
    ),
    mutant(
        "failback-of-all-at-once",
        "all services of a home stop at the same time",
        _FAILBACK,
        (" or _is_turn_taken(context)", ""),
        f"{_RETURNS}services_return_one_at_a_time",
    ),
    mutant(
        "failback-ignores-pause",
        "a paused service is moved",
        _HOMES,
        ("if volume.serving and volume.serving.paused:", "if False:"),
        f"{_RETURNS}paused_service_is_left_alone",
    ),
    mutant(
        "failback-undoes-a-move",
        "an administrator's move leaves the home unchanged",
        _HOMES,
        ("if on.history.chosen == on.head", "if False"),
        f"{_RETURNS}move_by_hand_is_not_undone",
    ),
    mutant(
        "return-leaves-a-mount",
        "a unit starts at its home without a mount that it may need",
        _HOMES,
        ("others := counterparts(context, volume)", "others := ()"),
        f"{_TESTS}service_is_not_taken_from_a_mount_that_it_may_need",
    ),
)
