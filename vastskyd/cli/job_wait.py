"""Starts jobs, waits for them with a progress bar, and reports their results."""

import re
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress

import msgspec

from vastskyd.cli import notices
from vastskyd.cli.batch import Batch
from vastskyd.cli.connect import Client, partly_done
from vastskyd.cli.options import RequestOptions
from vastskyd.cli.outcome import outcome, wants_json
from vastskyd.cli.output.text import print_json, print_result, print_script, say, summarize
from vastskyd.cli.validation import Changes, validate, validate_names
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import KINDS, Job, JobKind, JobState
from vastskyd.model.errors import DeniedError, UnreachableError, from_code
from vastskyd.model.ids import JobId
from vastskyd.model.record import Record

WAIT_S = 5.0  # the manager answers earlier if the job has changed
STALLED_S = 4.0
QUICK_S = 0.5  # no progress bar for shorter jobs
PAUSE_S = 0.2
RECONNECT_S = 60.0  # long enough for the manager or vastskyd to restart


def start_job(
    client: Client,
    request: requests.ChangeRequest,
    options: RequestOptions,
    verify: Callable[[Job], None] = lambda _: None,
) -> None:
    """Starts a job and waits for it, unless --no-wait. A dry run only validates the request."""
    request = options.apply(request)
    if options.dry_run:
        client.ask(request, requests.Done)
        print_accepted()
        return
    job = client.ask(request, requests.JobStarted).job
    if options.no_wait:
        print_result(job, _started(job))
    else:
        finish_job(client, job, verify)


def check_request(client: Client, request: requests.ChangeRequest) -> None:
    """Validates the request with a dry run, so that the user is not asked to confirm a request that
    would be refused. Skips the check if polkit would prompt for a password."""
    dry_run = msgspec.structs.replace(request, dry_run=True, idempotency_key="")
    with suppress(DeniedError):
        client.ask(dry_run, requests.Done, quietly=True)


def start_jobs(
    client: Client,
    changes: Changes,
    options: RequestOptions,
    *,
    batch: Batch | None = None,
    always_list: bool = False,
    started: Callable[[str, Job], None] = lambda *_: None,
) -> None:
    """Starts a job for each name, then waits for all. A failed job does not stop the others.

    A caller that has validated the names passes `batch`, with any earlier failures. The JSON output
    is a JobList of the started jobs, or the Job for a single name unless `always_list`.
    """
    changes = options.apply_each(changes)
    if batch is None:
        validate_names(client, changes)
        batch = Batch(tuple(changes))
    if batch.is_single and not always_list:
        start_job(client, next(iter(changes.values())), options)
        return
    if options.dry_run:
        batch.each(changes, lambda name: client.ask(changes[name], requests.Done))
        batch.end("each of the other requests would be accepted individually")
        print_accepted()
        return

    def start(name: str) -> Job:
        started(name, job := client.ask(changes[name], requests.JobStarted).job)
        return job

    jobs = batch.each(changes, start)

    def finish(name: str) -> None:
        running = [job for job in jobs.values() if job.state is JobState.RUNNING]
        jobs[name] = wait_visibly(client, jobs[name], running=running)
        report_end(jobs[name])

    try:
        if not options.no_wait:
            batch.each(tuple(jobs), finish)
        elif not wants_json():
            for job in jobs.values():
                say(_started(job))
        batch.end("the others have started" if options.no_wait else "the others are done")
    finally:
        if wants_json() and jobs:
            print_json(views.JobList(jobs=tuple(jobs.values())))


def run_in_sequence(
    client: Client, changes: Sequence[requests.ChangeRequest], advice: str = ""
) -> None:
    """Runs jobs one at a time and stops at the first failure, with the `advice` if one was done.
    The JSON output is a JobList."""
    jobs: list[Job] = []
    try:
        for request in changes:
            with partly_done(advice if jobs else ""):
                jobs.append(client.ask(request, requests.JobStarted).job)
                jobs[-1] = wait_visibly(client, jobs[-1])
                report_end(jobs[-1])
    finally:
        if wants_json() and jobs:
            print_json(views.JobList(jobs=tuple(jobs)))


def change_now(
    client: Client,
    request: requests.ChangeRequest,
    options: RequestOptions,
    text: str,
    *,
    view: Callable[[], Record] = requests.Done,
) -> None:
    """Sends a request that starts no job, then prints `text`, or the result of `view` as JSON."""
    client.ask(options.apply(request), Record)
    if options.dry_run:
        print_accepted()
    elif wants_json():
        print_json(view())
    else:
        summarize(text if outcome().changed else f"{text} (nothing changed)")


def send_settings(client: Client, changes: Changes) -> None:
    """Validates all requests, then sends them in order."""
    if len(changes) > 1 and not any(each.dry_run for each in changes.values()):
        for request in changes.values():
            validate(client, request)
    for request in changes.values():
        client.ask(request, Record)


def change_each(
    client: Client, changes: Changes, options: RequestOptions, verb: str, participle: str
) -> None:
    """Sends one request per name, for requests that start no job. `verb` and `participle` name the
    operation, for example "remove" and "removed"."""
    changes, dry_run = options.apply_each(changes), options.dry_run
    validate_names(client, changes)
    batch = Batch(tuple(changes))
    done = batch.each(changes, lambda name: client.ask(changes[name], requests.Done))
    if not (dry_run or wants_json()):
        for name in done:
            summarize(f"{verb} {name}: done")
    batch.end(f"the others {'can be' if dry_run else 'were'} {participle}")
    if dry_run:
        print_accepted()
    elif wants_json():
        print_json(requests.Done())


def run_quietly(client: Client, request: requests.ChangeRequest) -> None:
    """Runs a job without output. Raises the job's error if it fails."""
    check_job(_wait_for_end(client, client.ask(request, requests.JobStarted).job))


def _started(job: Job) -> str:
    return f"{job.kind} {job.about}: job {job.id} has started"


def print_accepted() -> None:
    print_result(requests.Done(), "dry run: the request would be accepted; nothing was changed")


def finish_job(client: Client, job: Job, verify: Callable[[Job], None] = lambda _: None) -> None:
    """Waits for the job and prints its result. Raises the job's error if it failed, and otherwise
    that of `verify`."""
    job = wait_visibly(client, job)
    try:
        check_job(job)
        verify(job)
        report_end(job)
    finally:
        if wants_json():
            print_json(job)


def wait_visibly(
    client: Client,
    job: Job,
    *,
    running: Sequence[Job] = (),
    until: Callable[[], bool] | None = None,
) -> Job:
    """Waits for the job, or for `until` to be true, and returns the job. On Ctrl-C, prints how to
    resume waiting for it, or for all `running` jobs."""
    try:
        return _wait(client, job, until, quiet=wants_json())
    except KeyboardInterrupt:
        say(err=True)
        for each in running or (job,):
            text = f"job {each.id} continues; to wait for it: `vastskyctl job wait {each.id}`"
            say(text, err=True)
            if not KINDS[each.kind].refusal:
                say(f"to stop it: `vastskyctl job cancel {each.id}`", err=True)
        raise


def report_end(job: Job) -> None:
    """Prints the job's result, or raises its error."""
    check_job(job)
    if not wants_json():
        summarize(_outcome(job))
        if job.commands:
            print_script(
                ("# To apply the settings of the original, review and run:", *job.commands)
            )


def _outcome(job: Job) -> str:
    """Formats the job's result. A message that names the volume or disk needs no prefix."""
    if re.search(rf"(?<!\w){re.escape(job.about)}(?!\w)", job.message):
        return job.message
    return f"{job.kind} {job.about}: done" + (f" ({job.message})" if job.message else "")


def check_job(job: Job) -> Job:
    """Returns the job, or raises its error if it has failed."""
    if job.state is JobState.FAILED:
        raise from_code(job.error_code, f"{job.kind} {job.about} failed: {job.message}", job.hint)
    return job


def ask_job(client: Client, job: JobId) -> Job:
    return client.ask(requests.ShowJob(job=job), views.JobList).jobs[0]


def _wait(client: Client, job: Job, until: Callable[[], bool] | None, *, quiet: bool) -> Job:
    if job.state is JobState.RUNNING:
        job = _next(client, job, QUICK_S)
    if job.state is not JobState.RUNNING or (until is not None and until()):
        return job
    if quiet:
        return _wait_for_end(client, job, until=until)
    if not sys.stderr.isatty():
        return _wait_for_end(client, job, _with_hint(_reason_printer()), until)
    from vastskyd.cli.output.progress_bar import JobBar  # noqa: PLC0415 - rich is slow to load

    with JobBar() as progress:
        return _wait_for_end(client, job, _with_hint(progress.show), until)


@contextmanager
def show_progress(text: str, total_bytes: int = 0) -> Iterator[Callable[..., None]]:
    """Yields a callback for the bytes done, and optionally their total. A bar needs a terminal."""
    if not sys.stderr.isatty():
        yield lambda *_: None
        return
    from vastskyd.cli.output.progress_bar import JobBar  # noqa: PLC0415 - rich is slow to load

    with JobBar() as bar:
        yield lambda done_bytes, total=total_bytes: bar.count(text, done_bytes, total)


def _reason_printer() -> Callable[[Job], None]:
    """Returns a function that prints each reason once for which a job does not advance."""
    last, since_s, printed = (0, ""), 0.0, set()

    def show(job: Job) -> None:
        nonlocal last, since_s
        reason = re.sub(r"\d+", "", job.message)  # without countdowns
        waits = job.waiting or job.kind in (JobKind.RETIRE, JobKind.MAINTAIN)
        if last != (job.done_bytes, reason):
            last, since_s = (job.done_bytes, reason), time.monotonic()
        elif waits and reason not in printed and time.monotonic() - since_s >= STALLED_S:
            printed.add(reason)
            say(f"{job.kind} {job.about}: {job.message}", err=True)

    return show


def _with_hint(show: Callable[[Job], None]) -> Callable[[Job], None]:
    """Extends `show` to print the first hint of a running job. A script gets only those that it
    always has: about a change of managers, and about the time that zeroing will take."""
    is_printed = is_logged = False

    def show_with_hint(job: Job) -> None:
        nonlocal is_printed, is_logged
        if job.hint and not is_printed:
            is_zeroing = job.kind is JobKind.CREATE and job.expected_end_s > 0
            if is_zeroing or job.kind is JobKind.MANAGE or notices.is_attended():
                is_printed = True
                say(f"hint: {job.hint}", err=True)
            elif not is_logged:
                is_logged = True
                notices.write_to_journal(f"hint: {job.hint}")
        show(job)

    return show_with_hint


def _wait_for_end(
    client: Client,
    job: Job,
    show: Callable[[Job], None] | None = None,
    until: Callable[[], bool] | None = None,
) -> Job:
    while job.state is JobState.RUNNING and not (until is not None and until()):
        if show is not None:
            show(job)
        job = _next(client, job, WAIT_S if until is None else QUICK_S)
        if job.state is JobState.RUNNING:
            time.sleep(PAUSE_S)
    return job


def _next(client: Client, job: Job, wait_s: float) -> Job:
    """Returns the job when it changes, or after `wait_s`. Retries for RECONNECT_S while vastskyd or
    the manager is unreachable."""
    give_up = time.monotonic() + RECONNECT_S
    while True:
        try:
            request = requests.ShowJob(job=job.id, wait_s=wait_s, seen=job)
            return client.ask(request, views.JobList).jobs[0]
        except UnreachableError as error:
            if time.monotonic() > give_up:
                raise UnreachableError(
                    error.message,
                    hint=f"the job may continue; to wait for it: `vastskyctl job wait {job.id}`",
                ) from None
            time.sleep(1.0)
