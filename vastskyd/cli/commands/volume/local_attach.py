"""Defines `vastskyctl volume take` and `leave`, which vastsky-attach@.service runs.

Both wait for an unreachable manager, and neither changes a volume attached to another host.
"""

import time
from collections.abc import Callable

import click

from vastskyd.cli.commands.volume.arguments import ask_volume, name_argument
from vastskyd.cli.connect import Client, ask_local, connect
from vastskyd.cli.job_wait import ask_job, check_job
from vastskyd.cli.options import duration_s, json_option, option
from vastskyd.cli.output.text import print_result
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import Job
from vastskyd.model.cluster.records import AttachmentState, VolumeState
from vastskyd.model.errors import BusyError, ConflictError, NotFoundError, UnreachableError
from vastskyd.model.ids import NodeId

POLL_S = 0.5
# States in which the volume can be mounted. If it is stalled, reads may block.
_USABLE = ("active", "degraded", "rebuilding")


def _timeout_option(default: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    return option(
        "--timeout", "within_s", old_name="--within", callback=duration_s, default=default,
        show_default=True, metavar="TIME", help="Give up after this time, such as 30s or 5m.",
    )  # fmt: skip


@click.command()
@name_argument
@_timeout_option("75s")
@json_option
def take(name: str, within_s: float) -> None:
    """Ensure that a volume is attached to this host, and wait for its device.

    Refused if the volume is attached to another host, even an unreachable one.
    vastsky-attach@NAME.service runs this command at boot. Elsewhere, use `volume attach`.

    \b
    Example:
      vastskyctl volume take data --timeout 30s

    With --json: LocalVolume.
    """
    deadline_s = time.monotonic() + within_s
    with connect(within_s) as client:
        volume = _take(client, name, deadline_s)
    print_result(volume, f"volume {volume.name} is attached: {volume.device}", changed=False)


@click.command()
@name_argument
@_timeout_option("20s")
@json_option
def leave(name: str, within_s: float) -> None:
    """Ensure that a volume is not attached to this host.

    Refused while the volume is in use. vastsky-attach@NAME.service runs this command when it stops.
    A follower is detached with its group, unless the main volume is served. Outside of units, use
    `volume detach`.

    \b
    Example:
      vastskyctl volume leave data

    With --json: Done.
    """
    deadline_s = time.monotonic() + within_s
    with connect(within_s) as client:
        _leave(client, name, deadline_s)
    print_result(requests.Done(), f"volume {name} is not attached to this host", changed=False)


def _take(client: Client, name: str, deadline_s: float) -> views.LocalVolume:
    """Waits until the volume can be mounted. The manager is needed only if it is not attached
    yet."""
    job: Job | None = None
    why = "its device has not appeared"
    while True:
        try:
            local = _local(client)
            found = next((each for each in local.volumes if name in (each.name, each.id)), None)
            if found is not None and found.state in _USABLE:
                return found
            if found is not None:
                why = f"it is {found.state}" + (f": {found.message}" if found.message else "")
            job = _attach(client, name, local.node) if job is None else _refresh(client, job)
        except UnreachableError as error:
            why = error.message
        _wait(deadline_s, f"volume {name} was not attached in time: {why}")


def _attach(client: Client, name: str, me: str) -> Job | None:
    """Starts an attach job. Returns None if the volume is attached to, or detaching from, this
    host."""
    view = _view(client, name)
    attached = view.attachment not in (None, AttachmentState.UNFENCED)
    if view.state is VolumeState.CREATING:
        raise UnreachableError(f"volume {name} is still being created")
    if view.users:
        _check_user(view, me)
        return None
    if view.attachment is AttachmentState.DETACHING and view.head != me:
        raise UnreachableError(f"volume {name} is detaching on {view.head}")
    if attached and view.head != me:
        raise BusyError(
            f"volume {name} is {view.attachment} on {view.head}",
            hint=f"unmount it there, then run `vastskyctl volume detach {name}`; if {view.head} is"
            f" lost, `vastskyctl volume failover {name} {me}`",
        )
    if attached:
        return None
    return client.ask(requests.AttachVolume(volume=name, head=NodeId(me)), requests.JobStarted).job


def _check_user(view: views.VolumeView, me: str) -> None:
    """Raises BusyError unless this host is a user: only an administrator may add one."""
    if any(user.node == me for user in view.users):
        return
    raise BusyError(
        f"volume {view.name} is attached on {', '.join(user.node for user in view.users)}",
        hint=f"detach it there, or run `vastskyctl volume attach {view.name} {me} --also`",
    )


def _leave(client: Client, name: str, deadline_s: float) -> None:
    job: Job | None = None
    while True:
        try:
            me = ask_local(client).node
            view = _view(client, name)
            is_user = any(user.node == me for user in view.users)
            if not me or not (is_user if view.users else view.head == me):
                return
            if job is None:
                whole = _detached_as(client, view, me)
                request = requests.DetachVolume(volume=whole, head=me if view.shared else "")
                job = client.ask(request, requests.JobStarted).job
            job = _refresh(client, job)
            why = "this host has not detached it yet"
        except NotFoundError:
            return
        except UnreachableError as error:
            why = error.message
        _wait(deadline_s, f"volume {name} was not detached in time: {why}")


def _detached_as(client: Client, view: views.VolumeView, me: str) -> str:
    """Returns the volume to detach. The members of a group are unmounted in any order, and only the
    last of them can take the group along. A main volume with services is left to its head."""
    main = _view(client, view.follows) if view.follows and not view.shared else view
    return main.name if main.head == me and main.service is None else view.name


def _refresh(client: Client, job: Job) -> Job | None:
    """Returns the job's current state, or raises its error if it failed. Returns None if the job
    was lost with the manager's database."""
    try:
        now = _ask_manager(lambda: ask_job(client, job.id))
    except NotFoundError:
        return None
    return check_job(now)


def _view(client: Client, name: str) -> views.VolumeView:
    return _ask_manager(lambda: ask_volume(client, name))


def _ask_manager[T](query: Callable[[], T]) -> T:
    """Runs the query, converting ConflictError to UnreachableError so that callers retry. It means
    that the manager is rebuilding its database, or that this host has not joined a cluster yet."""
    try:
        return query()
    except ConflictError as error:
        raise UnreachableError(error.message, hint=error.hint) from error


def _local(client: Client) -> views.LocalView:
    local = ask_local(client)
    if not local.node:
        raise UnreachableError("this host is not in a cluster")
    return local


def _wait(deadline_s: float, why: str) -> None:
    if time.monotonic() + POLL_S > deadline_s:
        raise UnreachableError(why, hint="see `vastskyctl status` and `journalctl -u vastskyd`")
    time.sleep(POLL_S)
