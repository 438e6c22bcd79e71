"""Runs jobs side by side, as many as the CPUs carry. No job is retried."""

import math
import os
import signal
import subprocess
import time
from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

JOB_LIMIT_S = 2 * 3600
STOP_LIMIT_S = 60
POLL_S = 0.2
_ENDS_WITH_PARENT = ("setpriv", "--pdeathsig", "INT", "--")
"""A job has its own session, and would otherwise outlive a run that is killed."""


@dataclass(frozen=True)
class Job:
    """`cores` is its average load. A job that needs more than the machine has runs alone.
    `reasons` says why each of its tests or mutants was selected."""

    name: str
    command: Sequence[str]
    cores: float
    environment: Mapping[str, str] = field(default_factory=dict)
    reasons: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Outcome:
    job: Job
    passed: bool
    elapsed_s: float
    log: Path

    @property
    def last_line(self) -> str:
        return self.log.read_text(errors="replace").strip().rpartition("\n")[2].strip("= ")


class _Running:
    def __init__(self, job: Job, logs: Path, locks: Sequence[int]) -> None:
        self.job = job
        self._log = logs / f"{job.name}.log"
        self._started_s = time.monotonic()
        with self._log.open("wb") as output:
            self._process = subprocess.Popen(
                [*_ENDS_WITH_PARENT, *job.command],
                env={**os.environ, **job.environment},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
                pass_fds=locks,
            )

    def outcome(self, limit_s: float) -> Outcome | None:
        """Returns None while the job is running, and stops it at the limit."""
        elapsed_s, status = time.monotonic() - self._started_s, self._process.poll()
        if status is None and elapsed_s < limit_s:
            return None
        self.stop()
        return Outcome(self.job, status == 0, elapsed_s, self._log)

    def stop(self) -> None:
        """Interrupts the job first, so that it removes its guests and servers."""
        if self._process.poll() is None:
            os.killpg(self._process.pid, signal.SIGINT)
            try:
                self._process.wait(STOP_LIMIT_S)
            except subprocess.TimeoutExpired:
                os.killpg(self._process.pid, signal.SIGKILL)
                self._process.wait()


def run_jobs(
    jobs: Sequence[Job],
    cores: float,
    logs: Path,
    *,
    limit_s: float = JOB_LIMIT_S,
    start_within_s: float = math.inf,
    locks: Sequence[int] = (),
) -> Generator[Outcome]:
    """Starts each job as soon as it fits, in the given order, and yields the outcomes.

    After `start_within_s`, it only waits for the running jobs. Each job inherits the file
    descriptors in `locks`, which therefore stay locked until the last job has ended.
    """
    waiting = list(jobs)
    running: list[_Running] = []
    last_start_s = time.monotonic() + start_within_s
    try:
        while waiting or running:
            for job in list(waiting):
                if not running or job.cores + sum(each.job.cores for each in running) <= cores:
                    waiting.remove(job)
                    running.append(_Running(job, logs, locks))
            time.sleep(POLL_S)
            for each in list(running):
                if outcome := each.outcome(limit_s):
                    running.remove(each)
                    yield outcome
            if time.monotonic() >= last_start_s:
                waiting.clear()
    finally:
        for each in running:
            each.stop()
