"""Defines `vastskyctl volume move`."""

import click

from vastskyd.cli.batch import Batch
from vastskyd.cli.commands.volume.arguments import ask_volume
from vastskyd.cli.completion import head_names, volume_names
from vastskyd.cli.connect import Client, connect
from vastskyd.cli.job_wait import print_accepted, report_end, start_job, wait_visibly
from vastskyd.cli.options import RequestOptions, job_options, not_empty, option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.text import print_json, say, summarize
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import Job
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId


def _complete(ctx: click.Context, param: click.Parameter, typed: str) -> list[str]:
    given = ctx.params.get("names") or ()
    if ctx.params.get("home") or not given:
        return volume_names(ctx, param, typed)
    return [] if given[1:] else head_names(ctx, param, typed)


@click.command()
@click.argument("names", nargs=-1, metavar="NAME HEAD | --home [NAME...]", callback=not_empty,
                shell_complete=_complete)  # fmt: skip
@option("--home", is_flag=True, help="Return the named services, or all, to their homes.")
@job_options
def move(names: tuple[str, ...], home: bool, options: RequestOptions) -> None:
    """Move a service, a share, or a shared or idle volume to HEAD.

    Services stop cleanly, and the command waits until they run on HEAD. If they do not start, it
    fails, and the volume returns. The users of a shared volume keep their devices; their I/O waits
    during the move. Any other volume must not be in use. No data is copied.

    The home of a service is the head to which an administrator has last attached or moved it. A
    failover or a maintenance does not change it. With --home, services return one at a time. Those
    whose home is offline, in maintenance or not ready are skipped, and the exit code is then 4.

    \b
    Examples:
      vastskyctl volume move vm17 head2
      vastskyctl volume move --home
      vastskyctl volume move --home db files

    With --json: Job; JobList with --home.
    \f
    To make the present head of a service its home, move it there; that interrupts nothing.

    A shared volume moves only while no write waits for a leg or for space. If the manager is lost
    during the move, I/O waits until a manager runs again.
    """
    if home and options.no_wait:
        raise click.UsageError("--home cannot be combined with --no-wait")
    if not home and len(names) != 2:
        raise click.UsageError("specify either NAME and HEAD, or --home")
    with connect() as client:
        if home:
            _move_home(client, _away(client, names), options)
        else:
            start_job(client, requests.MoveVolume(volume=names[0], head=NodeId(names[1])), options)


def _away(client: Client, names: tuple[str, ...]) -> list[views.VolumeView]:
    """Returns the main volumes of those services that are away. No names stand for all."""
    if not names:
        return [*client.ask(requests.ListVolumes(away=True, brief=True), views.VolumeList).volumes]
    found = [ask_volume(client, name) for name in names]
    mains = {each.name: each for each in found if not each.follows}
    for name in sorted({each.follows for each in found if each.follows} - mains.keys()):
        mains[name] = ask_volume(client, name)
    if homeless := next((each for each in mains.values() if not each.home), None):
        name, lack = homeless.name, "served" if homeless.head else "attached"
        move = f"`vastskyctl volume move {name} HEAD`"
        attach = f"`vastskyctl volume attach {name} HEAD`"
        raise ConflictError(
            f"volume {name} has no home: it is not {lack}",
            hint=f"name a head: {move if homeless.head else attach}",
        )
    return [each for each in mains.values() if each.is_away()]


def _move_home(client: Client, away: list[views.VolumeView], options: RequestOptions) -> None:
    changes = options.apply_each(
        {each.name: requests.MoveVolume(volume=each.name, head=NodeId(each.home)) for each in away}
    )
    listed, batch = {each.name: each for each in away}, Batch(tuple(changes))
    jobs: list[Job] = []

    def return_home(name: str) -> None:
        # The earlier moves may have taken minutes.
        view = listed[name] if options.dry_run else ask_volume(client, name)
        if view.home != listed[name].home:
            return
        if view.home_obstacle:
            raise ConflictError(
                f"volume {name} stays on {view.head}: {view.home_obstacle}",
                hint=f"repeat the command later, or make {view.head} its home:"
                f" `vastskyctl volume move {name} {view.head}`",
            )
        if options.dry_run:
            client.ask(changes[name], requests.Done)
            if not wants_json():
                say(f"would move volume {name} from {view.head} to {view.home}")
            return
        jobs.append(client.ask(changes[name], requests.JobStarted).job)
        jobs[-1] = wait_visibly(client, jobs[-1])
        report_end(jobs[-1])

    try:
        batch.each(changes, return_home)
        batch.end(f"the others {'can return' if options.dry_run else 'have returned'}")
    finally:
        if wants_json() and jobs:
            print_json(views.JobList(jobs=tuple(jobs)))
    if options.dry_run:
        print_accepted()
    elif not jobs and wants_json():
        print_json(views.JobList(jobs=()))
    elif not jobs:
        summarize("no service has to return to its home")
