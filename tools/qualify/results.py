"""Stores the results of a release run's jobs, so that the run can be resumed in any clone."""

import fcntl
import hashlib
import json
import os
import shutil
import sys
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from tools.qualify.scheduler import Job, Outcome

_FILE = "results.json"


class ResultsError(Exception):
    """The results cannot be used. The message says what to do."""


@dataclass(frozen=True)
class Attempt:
    """One execution of a job to its end. `commit` is None if the work tree differed from every
    commit. `withdrawn` means that the user has asked for the job to be repeated."""

    job: str
    commit: str | None
    seed: int
    selection: str
    passed: bool
    elapsed_s: float
    withdrawn: bool = False


def selection_of(job: Job) -> str:
    """Returns a digest of what a job runs, which is the same in every clone."""
    words = ["python" if word == sys.executable else word for word in job.command]
    text = json.dumps([words, dict(job.environment)], sort_keys=True)
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def recorded_seeds(directory: Path) -> list[int]:
    names = (path.parent.name.removeprefix("seed-") for path in directory.glob(f"seed-*/{_FILE}"))
    return sorted(int(name) for name in names if name.removeprefix("-").isdecimal())


class Results:
    """The attempts and the logs of one seed."""

    def __init__(self, directory: Path, seed: int) -> None:
        self.directory, self.seed = directory, seed
        self.folder = directory / f"seed-{seed}"
        self.attempts = self._load()

    def _load(self) -> list[Attempt]:
        path = self.folder / _FILE
        try:
            attempts = [Attempt(**each) for each in json.loads(path.read_text())]
        except FileNotFoundError:
            return []
        except OSError as error:
            raise ResultsError(f"{error}; check --results") from error
        except (ValueError, TypeError) as error:
            advice = "restore it, or remove it to start again"
            raise ResultsError(f"{path} is damaged ({error}); {advice}") from error
        if others := {each.seed for each in attempts} - {self.seed}:
            seed = others.pop()
            raise ResultsError(f"{path} has results of seed {seed}; move it to seed-{seed}/")
        return attempts

    @contextmanager
    def locked(self) -> Iterator[int]:
        """Excludes other runs, and yields the lock's file descriptor."""
        try:
            self.folder.mkdir(parents=True, exist_ok=True)
            lock = (self.folder / "lock").open("w")
        except OSError as error:
            raise ResultsError(f"{error}; choose another directory with --results") from error
        with lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise ResultsError(
                    f"another run, or a job of a killed run, still uses {self.folder}; wait for"
                    f" it to end (`fuser -v {lock.name}` lists its processes)"
                ) from None
            self.attempts = self._load()
            yield lock.fileno()

    def of(self, job: str) -> list[Attempt]:
        return [each for each in self.attempts if each.job == job]

    def failure_log(self, job: str, number: int) -> Path:
        return self.folder / f"{job}.failure-{number}.log"

    def record_seed(self) -> None:
        """Lets `recorded_seeds` find a run that is killed before its first job ends."""
        self._store(self.attempts)

    def withdraw(self, jobs: Collection[str]) -> None:
        """Makes these jobs due again, even if this run ends before it reaches them."""
        self._store([replace(a, withdrawn=True) if a.job in jobs else a for a in self.attempts])

    def add(self, outcome: Outcome, commit: str | None) -> None:
        job, passed = outcome.job, outcome.passed
        if not passed:
            number = 1 + sum(not each.passed for each in self.of(job.name))
            shutil.copyfile(outcome.log, self.failure_log(job.name, number))
        elapsed_s = round(outcome.elapsed_s, 1)
        attempt = Attempt(job.name, commit, self.seed, selection_of(job), passed, elapsed_s)
        self._store([*self.attempts, attempt])

    def _store(self, attempts: list[Attempt]) -> None:
        """Replaces the file atomically, so that a kill or a power cut leaves a complete one."""
        draft = self.folder / f"{_FILE}.new"
        with draft.open("w") as file:
            print(json.dumps([asdict(each) for each in attempts], indent=1), file=file, flush=True)
            os.fsync(file.fileno())
        draft.replace(self.folder / _FILE)
        folder = os.open(self.folder, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)
        self.attempts = attempts
