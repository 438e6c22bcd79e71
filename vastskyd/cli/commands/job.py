"""Defines the commands of `vastskyctl job`."""

from functools import partial

import click

from vastskyd.cli.aliases import group
from vastskyd.cli.completion import job_ids, running_job_ids
from vastskyd.cli.connect import connect
from vastskyd.cli.job_wait import ask_job, change_now, finish_job
from vastskyd.cli.options import RequestOptions, change_options, json_option, option
from vastskyd.cli.output.table import Column, print_table
from vastskyd.cli.output.text import format_share, format_time, paint, print_properties
from vastskyd.cli.output.watch import print_answer, print_query, watch_options
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import Job
from vastskyd.model.ids import JobId
from vastskyd.model.units import format_size

_COLUMNS = (
    Column("ID"), Column("KIND"), Column("ABOUT", least=20), Column("STATE"), Column("DONE"),
    Column("STARTED", spare=1), Column("MESSAGE", least=20),
)  # fmt: skip


@group
def job() -> None:
    """Monitor and cancel long-running operations."""


@job.command("list")
@option("--running", field=requests.ListJobs.running, is_flag=True)
@watch_options
def list_(running: bool, watch: bool) -> None:
    """List jobs and their progress.

    \b
    Example:
      vastskyctl job list --running

    With --json: JobList.
    """
    print_query(requests.ListJobs(running=running), _show_list, watch=watch)


def _show_list(found: views.JobList) -> None:
    print_table(_COLUMNS, [_row(each) for each in found.jobs])


def _row(each: Job) -> tuple[str, ...]:
    share = format_share(each.done_bytes, each.total_bytes)
    started = format_time(each.started_s)
    return (each.id, each.kind, each.about, paint(each.state), share, started, each.message)


@job.command()
@click.argument("job_id", metavar="ID", shell_complete=job_ids)
@json_option
def show(job_id: str) -> None:
    """Show a job's state and progress.

    \b
    Example:
      vastskyctl job show 3f9c0a1b5d7e2468

    With --json: Job.
    """
    with connect() as client:
        print_answer(lambda: ask_job(client, JobId(job_id)), _show)


def _show(found: Job) -> None:
    done = f"{format_size(found.done_bytes)} of {format_size(found.total_bytes)}"
    print_properties(
        ("Job", found.id),
        ("Operation", f"{found.kind} {found.about}"),
        ("State", paint(found.state)),
        ("Done", done if found.total_bytes else ""),
        ("Rate", f"{format_size(found.rate_bytes)}/s" if found.rate_bytes else ""),
        ("Started", format_time(found.started_s)),
        ("Started by", found.started_by or "the cluster"),
        ("Expected end", format_time(found.expected_end_s)),
        ("Ended", format_time(found.ended_s)),
        ("Error", found.error_code),
        ("Message", found.message),
        ("Hint", found.hint),
    )


@job.command()
@click.argument("job_id", metavar="ID", shell_complete=running_job_ids)
@json_option
def wait(job_id: str) -> None:
    """Wait for a job to finish, and exit with an error if it fails.

    \b
    Example:
      vastskyctl job wait 3f9c0a1b5d7e2468 && mount /dev/vastsky/data /srv

    With --json: Job.
    """
    with connect() as client:
        finish_job(client, ask_job(client, JobId(job_id)))


@job.command()
@click.argument("job_id", metavar="ID", shell_complete=running_job_ids)
@change_options
def cancel(job_id: str, options: RequestOptions) -> None:
    """Cancel a running job.

    A partly created or restored volume is deleted, a partly attached one is detached, and a partial
    backup is discarded. A partly evacuated disk or set stays in use, and moved legs stay where they
    are. For a change of managers, a new job restores the previous ones. Scrubs, maintenance, and
    the preparation of a growth or compaction can be cancelled too. If a job cannot be cancelled,
    such as a rebuild, a detach or an enrolment, the error gives the reason.

    \b
    Example:
      vastskyctl job cancel 3f9c0a1b5d7e2468

    With --json: Job.
    """
    request = requests.CancelJob(job=JobId(job_id))
    with connect() as client:
        view = partial(ask_job, client, request.job)
        change_now(client, request, options, f"cancel {job_id}: done", view=view)
