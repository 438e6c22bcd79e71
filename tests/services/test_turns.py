"""Starts wait for each other only while the CPUs are saturated, and only for a limited time."""

import asyncio
import os

import pytest

from vastskyd.services.turns import POLL_S, STOP_PATIENCE_S, STOP_WAIT_MAX_S, TURN_S, Turns
from vastskyd.simulator import loop


def start_times(proc, durations_s, *, is_idle=False, is_nice=False, cancelled=(), stops=()):
    """Returns when each start gets its turn on one CPU."""

    async def count_time():
        while True:
            ticks = round(clock() * os.sysconf("SC_CLK_TCK"))
            (proc / "stat").write_text(f"cpu  {ticks} {ticks * is_nice} 0 {ticks * is_idle} 0 0\n")
            await asyncio.sleep(POLL_S / 4)

    async def start(number):
        async with turns.turn(is_stop=number in stops):
            began_s[number] = round(clock() - zero_s)
            await asyncio.sleep(durations_s[number])

    async def run():
        nonlocal zero_s
        zero_s, counter = clock(), asyncio.create_task(count_time())
        starts = [asyncio.create_task(start(number)) for number in range(len(durations_s))]
        await asyncio.sleep(1)
        for number in cancelled:
            starts[number].cancel()
        await asyncio.wait(starts)
        counter.cancel()

    def clock():
        return asyncio.get_running_loop().time()

    turns, began_s, zero_s = Turns(proc, cpus=1), {}, 0.0
    loop.run(run())
    return began_s


def test_starts_on_a_saturated_cpu_run_in_their_order_of_arrival(tmp_path):
    assert start_times(tmp_path, [3, 5, 4, 4, 1]) == {0: 0, 1: 0, 2: 3, 3: 5, 4: 7}


def test_starts_that_leave_the_cpu_idle_delay_no_other(tmp_path):
    assert start_times(tmp_path, [60] * 5, is_idle=True) == dict.fromkeys(range(5), 0)


def test_programs_with_a_low_priority_delay_no_start(tmp_path):
    assert start_times(tmp_path, [60] * 5, is_nice=True) == dict.fromkeys(range(5), 0)


def test_stops_wait_for_each_other_while_they_end(tmp_path):
    assert start_times(tmp_path, [4] * 9, stops=range(9))[8] == 16


def test_no_stop_waits_for_as_long_as_a_shutdown_does(tmp_path):
    assert start_times(tmp_path, [4] * 30, stops=range(30))[29] == STOP_WAIT_MAX_S


@pytest.mark.parametrize("stops", [range(9), [8]], ids=["behind stops", "behind starts"])
def test_all_stops_begin_once_the_others_hang(tmp_path, stops):
    """Their head may be cut off, so that the next head gets their addresses."""
    assert start_times(tmp_path, [2, *[60] * 8], stops=stops)[8] == 2 + STOP_PATIENCE_S


def test_a_hanging_start_loses_its_turn(tmp_path):
    assert start_times(tmp_path, [60, 60, 1])[2] == TURN_S


@pytest.mark.parametrize("cancelled", [(0, 2), (2, 1)])
def test_a_cancelled_start_leaves_its_turn_and_its_place_to_the_next(tmp_path, cancelled):
    assert start_times(tmp_path, [5] * 4, cancelled=cancelled) == {0: 0, 1: 0, 3: 1}
