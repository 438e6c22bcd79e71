"""Decides which recorded results count for a release run, and describes them."""

from collections import Counter
from collections.abc import Iterator, Sequence
from enum import StrEnum

from tools.qualify.checkout import Checkout
from tools.qualify.results import Attempt, Results, selection_of
from tools.qualify.scheduler import Job


class Status(StrEnum):
    PASSED = "ok"
    FAILED = "FAILED"
    NOT_RUN = "not run"
    WITHDRAWN = "due: its repetition was requested"
    UNCOMMITTED = "due: it ran in a modified work tree"
    OTHER_HISTORY = "due: its commit is not in the history of HEAD"
    OTHER_SELECTION = "due: it now selects other tests"


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}{'s' * (number != 1)}"


def _commit_of(attempt: Attempt) -> str:
    return attempt.commit[:8] if attempt.commit else "no commit"


class Summary:
    """The state of all jobs of a run. `history` starts with the commit of `checkout`."""

    def __init__(
        self, jobs: Sequence[Job], results: Results, checkout: Checkout, history: Sequence[str]
    ) -> None:
        self._jobs, self._results = jobs, results
        self._checkout, self._history = checkout, history

    def status(self, job: Job) -> Status:
        """Judges a job by its last attempt."""
        if not (attempts := self._results.of(job.name)):
            return Status.NOT_RUN
        last = attempts[-1]
        obstacles = {
            Status.FAILED: not last.passed,
            Status.WITHDRAWN: last.withdrawn,
            Status.UNCOMMITTED: last.commit is None,
            Status.OTHER_HISTORY: last.commit not in self._history,
            Status.OTHER_SELECTION: last.selection != selection_of(job),
        }
        return next((status for status, holds in obstacles.items() if holds), Status.PASSED)

    def having(self, status: Status) -> list[Job]:
        return [job for job in self._jobs if self.status(job) is status]

    @property
    def passed(self) -> bool:
        return len(self.having(Status.PASSED)) == len(self._jobs)

    def lines(self) -> Iterator[str]:
        for job in self._jobs:
            yield from self._job_lines(job.name, self.status(job))
        planned = {job.name for job in self._jobs}
        for name, last in {each.job: each for each in self._results.attempts}.items():
            if name not in planned and not last.passed:
                yield from self._job_lines(name, f"{Status.FAILED}, but is not a job of this run")
        yield self._verdict()
        yield from self._commit_lines()
        if self._checkout.changes:
            yield "    no result counts for the uncommitted changes in the work tree"

    def _job_lines(self, name: str, status: str) -> Iterator[str]:
        attempts = self._results.of(name)
        commit = _commit_of(attempts[-1]) if attempts else ""
        took = f"{attempts[-1].elapsed_s / 60:.1f} min" if attempts else ""
        yield f"{name:28} {commit:9} {took:>9}  {status}"
        for number, failure in enumerate((each for each in attempts if not each.passed), 1):
            yield f"    failure on {_commit_of(failure)}: {self._results.failure_log(name, number)}"

    def _verdict(self) -> str:
        title, total = f"release run with seed {self._results.seed}", len(self._jobs)
        passed, failed = len(self.having(Status.PASSED)), len(self.having(Status.FAILED))
        if passed < total:
            counts = f"{passed} passed, {failed} failed, {total - passed - failed} to run"
            return f"{title}: {'FAILED' if failed else 'INCOMPLETE'}; of {total} jobs, {counts}"
        if earlier := total - self._commits()[self._history[0]]:
            return f"{title}: all {total} jobs passed, {earlier} of them before HEAD"
        return f"{title}: all {total} jobs passed on HEAD"

    def _commits(self) -> Counter[str | None]:
        return Counter(self._results.of(job.name)[-1].commit for job in self.having(Status.PASSED))

    def _commit_lines(self) -> Iterator[str]:
        commits = self._commits()
        for age, commit in enumerate(self._history):
            if commit in commits:
                place = f"{_count(age, 'commit')} before HEAD" if age else "HEAD"
                yield f"    {_count(commits[commit], 'job')} passed on {commit[:8]} ({place})"
