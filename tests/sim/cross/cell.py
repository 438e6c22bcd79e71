"""Runs one cell of the cross matrix: one operation, in one state, in one setup."""

import asyncio
import contextlib
import re
import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

from tests.sim.cluster import SimCluster
from tests.sim.cross.operations import OPERATIONS, Operation
from tests.sim.cross.scenario import SETUPS, Scenario
from tests.sim.cross.states import STATES, State
from tests.sim.shapes import simulate
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.errors import VastskyError

# A job without progress for this long is waiting, and has to say what for.
PATIENCE_S = 30.0
LIMIT_S = 3600.0


class Cell(NamedTuple):
    setup: str
    state: str
    operation: str

    def __str__(self) -> str:
        return "/".join(self)


def cells() -> Iterator[Cell]:
    for setup_name, setup in SETUPS.items():
        for state_name, state in STATES.items():
            for name, operation in OPERATIONS.items():
                if setup.only and name not in setup.only:
                    continue
                without_other = state.without_other
                if state.applies(setup) and operation.applies(setup, without_other=without_other):
                    yield Cell(setup_name, state_name, name)


class Result(StrEnum):
    DONE = "done"
    REFUSED = "refused"
    WAITS = "waits"


@dataclass(frozen=True)
class Outcome:
    result: Result
    message: str = ""
    job: Job | None = None

    def says(self, pattern: str) -> bool:
        return bool(pattern and re.search(pattern, self.message))


def run(cell: Cell, seed: int = 0) -> Outcome:
    """Returns the outcome of the operation while the state lasted. Raises AssertionError if it is
    wrong, or anything is afterwards."""
    setup, outcomes = SETUPS[cell.setup], []

    async def body(cluster: SimCluster) -> None:
        scenario = Scenario(cluster, setup)
        state, operation = STATES[cell.state](scenario), OPERATIONS[cell.operation](scenario)
        try:
            outcomes.append(await _cross(scenario, state, operation))
            await _survive(scenario)
        finally:
            cluster.world.check()  # a violated invariant explains more than its consequence

    simulate(body, lambda: setup.build(seed + zlib.crc32(repr(cell).encode())), LIMIT_S)
    return outcomes[0]


async def _cross(scenario: Scenario, state: State, operation: Operation) -> Outcome:
    await scenario.start()
    await state.prepare()
    await operation.prepare()
    await state.begin()
    first = await _attempt(operation, state.reason(operation))
    if not state.blocks_writes:
        await scenario.overwrite(scenario.places)
    await scenario.read_back()
    is_impossible = first.says(operation.impossible())
    if first.result is Result.WAITS and is_impossible:
        await operation.give_up()
    await state.end()
    if is_impossible or first.result is Result.DONE:
        return first
    if first.result is Result.WAITS:
        assert first.job is not None
        last = await _follow(operation, first.job, patience_s=3 * PATIENCE_S)
        _judge(last, operation.impossible())
    else:
        await scenario.settle("backup-failed")  # which lasts until the next backup
        last = await _attempt(operation)
    if last.result is Result.WAITS:
        await operation.give_up()
    return first


async def _survive(scenario: Scenario) -> None:
    """Verifies everything after the state has ended, and again after a crash and a failover."""
    await scenario.settle()
    await scenario.overwrite(scenario.places[::3])
    await scenario.verify()
    await scenario.crash_head()
    await scenario.settle()
    if scenario.setup.hosts > 1:
        await scenario.fail_over()
        await scenario.settle()
    await scenario.verify()


def _judge(outcome: Outcome, *reasons: str) -> None:
    if outcome.result is not Result.DONE and not any(map(outcome.says, reasons)):
        true = " or ".join(filter(None, reasons)) or "none"
        raise AssertionError(f"{outcome.result}: {outcome.message!r}; true reasons: {true}")


async def _attempt(operation: Operation, *reasons: str) -> Outcome:
    """Requests the operation. Unless it completes, it has to give one of the reasons."""
    scenario = operation.scenario
    operation.asked_s = scenario.world.now_s()
    try:
        job = await operation.start()
    except VastskyError as error:
        outcome = Outcome(Result.REFUSED, error.message)
        volume = scenario.cluster.state_of(scenario.name)
        if operation.is_exclusive and volume.growing_to_bytes == volume.size_bytes:
            reasons = (*reasons, "pool .* is being")
    else:
        if job is None:
            await operation.completed(None)
            return Outcome(Result.DONE)
        outcome = await _follow(operation, job, PATIENCE_S)
    _judge(outcome, operation.impossible(), *reasons)
    return outcome


def _progress(job: Job) -> tuple[int, list[str]]:
    return job.done_bytes, re.findall(r"\S+ \S+ remaining to be zeroed", job.message)


async def _follow(operation: Operation, job: Job, patience_s: float) -> Outcome:
    """Waits until the job has ended, or has made no progress for `patience_s`."""
    cluster = operation.cluster
    while job.state is JobState.RUNNING:
        before = _progress(job)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(patience_s):
                await cluster.job(job)
        (job,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
        if job.state is JobState.RUNNING and _progress(job) == before:
            return Outcome(Result.WAITS, job.message, job)
    if job.state is JobState.FAILED:
        return Outcome(Result.REFUSED, job.message, job)
    await operation.completed(job)
    return Outcome(Result.DONE, job.message, job)
