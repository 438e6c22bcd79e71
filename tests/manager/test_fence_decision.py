"""Which evidence lets a host of a pair switch the other one off."""

import itertools

import pytest
from msgspec.structs import replace

from vastskyd.manager.leadership.pair.fence_decision import (
    MANAGER_TURNS,
    STANDBY_TURNS,
    Evidence,
    Standing,
    StepAnswer,
    step_to_use,
)
from vastskyd.manager.state.managers.pair import Stakes
from vastskyd.model.protocol.pair_requests import (
    CONFIRM_S,
    POLL_S,
    POWER_OFF_S,
    WINDOW_S,
    RecordChanges,
)

ON = StepAnswer(shows_off=False, age_s=3, reachable_s=3)
OFF = replace(ON, shows_off=True)
STANDING = Standing(is_manager=True, quiet_s=5.5, left_s=30, announces_stop=True)
SILENT = Evidence(
    standing=STANDING, stakes=Stakes(2, 2, 0), is_silent=True, probe_age_s=0, hung_s=0, steps=(ON,)
)
HUNG = {"is_silent": False, "hung_s": 18, "quiet_s": 20}
STANDBY = {"is_manager": False, "quiet_s": 12}
# A manager of the previous release sends no such field.
OLDER = RecordChanges(term="", number=0, batch=0).announces_stop

CASES = {
    "a silent host": ({}, 0),
    "a hung host": (HUNG, 0),
    "a host that answers again": (HUNG | {"hung_s": 2}, None),
    "a vastskyd that may have been stopped": (HUNG | {"announces_stop": OLDER}, None),
    "an old probe": ({"probe_age_s": 1}, None),
    "a device that has only just answered": ({"steps": (replace(ON, reachable_s=1),)}, None),
    "a device that has stopped answering": ({"steps": (replace(ON, age_s=10),)}, None),
    "a dead first step": ({"steps": (None, ON)}, 1),
    "the turn of the other host": ({"quiet_s": 10}, None),
    "a manager that has restarted": ({"has_restarted": True}, None),
    "that manager in its last turn": ({"has_restarted": True, "quiet_s": 40}, 0),
    "a host that is off, before the first turn": ({"quiet_s": 4.8, "steps": (OFF,)}, None),
    "a host that is off, at any time": ({"quiet_s": 10, "steps": (OFF,)}, 0),
    "a device that shows a hung host as off": (HUNG | {"steps": (OFF,)}, None),
    "a host that a witness reaches": (STANDBY | {"is_seen": True}, None),
    "the end of the window": (STANDBY | {"left_s": 0, "steps": (OFF,)}, None),
    "a survivor without data": (STANDBY | {"stakes": Stakes(2, 0, 2)}, None),
    "a manager that would stop more than it keeps": ({"stakes": Stakes(3, 1, 2)}, None),
    "a standby manager that keeps one volume": (STANDBY | {"stakes": Stakes(3, 1, 2)}, 0),
    "no attached volumes": ({"stakes": Stakes(0, 0, 0)}, 0),
}


@pytest.mark.parametrize("case", CASES)
def test_the_step_for(case):
    changes, expected = CASES[case]
    own = {name: each for name, each in changes.items() if name in Standing.__struct_fields__}
    others = {name: each for name, each in changes.items() if name not in own}
    assert step_to_use(replace(SILENT, standing=replace(STANDING, **own), **others)) == expected


def test_a_tested_device_acts_before_the_other_host_has_its_turn():
    turns = sorted((*MANAGER_TURNS, *STANDBY_TURNS))
    assert turns[::2] == list(MANAGER_TURNS)
    for (_, end_s), (next_s, _) in itertools.pairwise(turns):
        assert next_s - end_s >= POWER_OFF_S
    assert STANDBY_TURNS[-1][0] + POLL_S + CONFIRM_S <= WINDOW_S
