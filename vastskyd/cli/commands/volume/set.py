"""Defines `vastskyctl volume set`."""

from typing import TYPE_CHECKING, Any

import click

from vastskyd.cli.commands.volume.arguments import ask_volume, check_head, name_argument
from vastskyd.cli.commands.volume.layout_options import NO_LEGS, Legs, check_count, legs_option
from vastskyd.cli.completion import class_names, head_names
from vastskyd.cli.connect import connect
from vastskyd.cli.job_wait import change_settings, send_settings, start_job
from vastskyd.cli.options import (
    RequestOptions,
    choice,
    job_options,
    not_empty,
    option,
    optional_duration_s,
)
from vastskyd.cli.validation import validate
from vastskyd.model.api import requests
from vastskyd.model.cluster.pools import SNAPSHOTS_MAX
from vastskyd.model.cluster.records import COPIES_MAX, CacheMode, Layout, Transport
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId

if TYPE_CHECKING:
    from vastskyd.cli.client import Client

_KEEP = 24


@click.command("set")
@name_argument
@option("--copies", field=requests.SetCopies.copies, type=click.IntRange(1, COPIES_MAX),
        metavar="N")  # fmt: skip
@option("--layout", field=requests.SetLayout.layout, type=choice(Layout))
@legs_option("unchanged, or the number of storage hosts")
@option("--class", "disk_class", field=requests.SetVolumeClass.disk_class, metavar="CLASS",
        callback=not_empty, shell_complete=class_names)  # fmt: skip
@option("--no-class", is_flag=True, help="Allow the volume on any disk.")
@option("--local-copy/--no-local-copy", field=requests.SetLocalCopy.local_copy, default=None)
@option("--standby", field=requests.SetStandby.heads, multiple=True, metavar="HEAD",
        shell_complete=head_names)  # fmt: skip
@option("--no-standby", is_flag=True, help="Remove all standby heads, disabling failover.")
@option("--transport", field=requests.SetVolumeTransport.transport, type=choice(Transport))
@option("--cache", field=requests.SetVolumeCache.cache, type=choice(CacheMode))
@option("--label", "labels", field=requests.SetLabels.add, multiple=True, metavar="LABEL")
@option("--remove-label", "removed", field=requests.SetLabels.remove, multiple=True,
        metavar="LABEL")  # fmt: skip
@option("--for-guest/--no-for-guest", field=requests.SetForGuest.for_guest, default=None)
@option("--shared/--no-shared", field=requests.SetShared.shared, default=None)
@option("--snapshot-every", "every_s", field=requests.SetSnapshotSchedule.every_s,
        callback=optional_duration_s, metavar="TIME")  # fmt: skip
@option("--keep", field=requests.SetSnapshotSchedule.keep, metavar="N",
        type=click.IntRange(1, SNAPSHOTS_MAX // 2),
        default_text=f"unchanged, initially {_KEEP}")  # fmt: skip
@job_options
def set_(
    name: str,
    standby: tuple[str, ...],
    no_standby: bool,
    copies: int | None,
    layout: str | None,
    legs: Legs,
    disk_class: str | None,
    no_class: bool,
    every_s: float | None,
    keep: int | None,
    options: RequestOptions,
    no_wait: bool,
    as_json: bool,
    **settings: Any,
) -> None:
    """Change a volume's redundancy, placement, standby heads, labels or other settings.

    All settings except --for-guest and --shared can be changed online. New copies are synchronized
    in the background. When the number of copies is reduced, copies on failing or retiring disks are
    removed first, then copies that share a host or drive.

    \b
    Examples:
      vastskyctl volume set data --copies 3
      vastskyctl volume set data --layout raid6
      vastskyctl volume set archive --legs 5
      vastskyctl volume set archive --layout raid1 --copies 2
      vastskyctl volume set data --class hdd
      vastskyctl volume set data --local-copy
      vastskyctl volume set data --standby head1 --standby head2
      vastskyctl volume set data --no-standby
      vastskyctl volume set data --transport iscsi
      vastskyctl volume set data --cache write-back
      vastskyctl volume set data --label owner=web --remove-label new
      vastskyctl volume set vm17 --shared
      vastskyctl volume set data --snapshot-every 1h --keep 24

    With --json: VolumeView; Job with --copies, --layout, --legs, --class or --no-class.
    \f
    A removed copy is wiped before its space is reused. Adding a copy to a `linear` volume converts
    it to `raid1`; converting to `linear` requires `--copies 1`.

    A change of the layout or of the number of legs copies the volume one segment at a time, without
    reducing redundancy. It needs free space for all new legs of one segment (64 GiB of data by
    default). A new --copies, --layout or --legs supersedes a change in progress.

    A transport change switches one leg at a time, and I/O to that leg pauses for a few seconds.
    On an attached volume, it waits while the only manager is in maintenance.

    The schedule never deletes snapshots that were created manually. Turning it off keeps the
    existing snapshots.
    """
    changes = _settings(name, standby, no_standby, **settings)
    reshaped = copies or layout or legs != NO_LEGS
    if disk_class or no_class:
        if reshaped or (disk_class and no_class):
            raise click.UsageError(
                "specify only one of --class, --no-class and a change of copies, layout or legs"
            )
        changes["class"] = requests.SetVolumeClass(volume=name, disk_class=disk_class or "")
    scheduled = every_s is not None or keep is not None
    if (standby and no_standby) or not (changes or reshaped or scheduled):
        raise click.UsageError(
            "specify at least one of --copies N, --layout, --legs N, --transport, --cache,"
            " --label, --remove-label, --for-guest, --no-for-guest, --class CLASS, --local-copy,"
            " --shared, --snapshot-every TIME, and either --standby HEAD or --no-standby"
        )
    transport, shared = settings["transport"], settings["shared"]
    with connect() as client:
        for head in standby if layout or transport or shared else ():
            check_head(client, head, settings=(layout, transport, shared and "shared"))
        if reshaped:
            changes["copies"] = _reshape(client, name, copies, layout, legs)
        if scheduled:
            changes["snapshots"] = _schedule(client, name, every_s, keep)
        _send(client, name, options.apply_each(changes), no_wait=no_wait, as_json=as_json)


def _settings(
    name: str,
    standby: tuple[str, ...],
    no_standby: bool,
    local_copy: bool | None,
    transport: str | None,
    cache: str | None,
    labels: tuple[str, ...],
    removed: tuple[str, ...],
    for_guest: bool | None,
    shared: bool | None,
) -> dict[str, requests.ChangeRequest]:
    """Returns the requests that start no job and need no current values."""
    changes: dict[str, requests.ChangeRequest] = {}
    if for_guest is not None:
        changes["for-guest"] = requests.SetForGuest(volume=name, for_guest=for_guest)
    if labels or removed:
        changes["labels"] = requests.SetLabels(volume=name, add=labels, remove=removed)
    if shared is not None:
        changes["shared"] = requests.SetShared(volume=name, shared=shared)
    if standby or no_standby:
        heads = tuple(NodeId(head) for head in standby)
        changes["standby"] = requests.SetStandby(volume=name, heads=heads)
    if transport:
        by = Transport(transport)
        changes["transport"] = requests.SetVolumeTransport(volume=name, transport=by)
    if cache:
        changes["cache"] = requests.SetVolumeCache(volume=name, cache=CacheMode(cache))
    if local_copy is not None:
        changes["local-copy"] = requests.SetLocalCopy(volume=name, local_copy=local_copy)
    return changes


def _reshape(
    client: "Client", name: str, copies: int | None, layout: str | None, legs: Legs
) -> requests.ChangeRequest:
    if copies and not layout and legs == NO_LEGS:
        return requests.SetCopies(volume=name, copies=copies)
    chosen = Layout(layout) if layout else ask_volume(client, name).layout
    check_count(chosen, copies, legs)
    return requests.SetLayout(volume=name, layout=chosen, copies=copies or 0, **legs)


def _schedule(
    client: "Client", name: str, every_s: float | None, keep: int | None
) -> requests.SetSnapshotSchedule:
    """Returns the schedule request. Options that were not given keep their current values."""
    if every_s is None or keep is None:
        now = ask_volume(client, name)
        every_s = now.snapshot_every_s if every_s is None else every_s
        if keep is not None and not every_s:
            raise click.UsageError("--keep needs --snapshot-every TIME, such as 1h")
        keep = keep or now.snapshot_keep or _KEEP
    return requests.SetSnapshotSchedule(volume=name, every_s=every_s, keep=keep)


def _send(
    client: "Client",
    name: str,
    changes: dict[str, requests.ChangeRequest],
    *,
    no_wait: bool,
    as_json: bool,
) -> None:
    """Sends the requests. The one that starts a job goes last, and the job is awaited."""
    job = changes.pop("copies", None) or changes.pop("class", None)
    dependent = ("cache",) if _enables_write_back(client, name, changes) else ()
    if job is None:
        change_settings(
            client, changes, f"set {name}: done", as_json=as_json,
            view=lambda: ask_volume(client, name), dependent=dependent,
        )  # fmt: skip
        return
    if changes and not job.dry_run:
        validate(client, job)
    send_settings(client, changes, dependent)
    start_job(client, job, as_json=as_json, no_wait=no_wait)


def _enables_write_back(
    client: "Client", name: str, changes: dict[str, requests.ChangeRequest]
) -> bool:
    """Returns whether write-back follows a change that it depends on, which a dry run would not
    see. Raises ConflictError if the changed volume cannot use it."""
    is_wanted = getattr(changes.get("cache"), "cache", None) is CacheMode.WRITE_BACK
    if not is_wanted or "transport" not in changes:
        return False
    now = ask_volume(client, name)
    transport = getattr(changes.get("transport"), "transport", now.transport)
    if now.cache is not CacheMode.WRITE_BACK and transport is not Transport.NBD:
        raise ConflictError(
            f"volume {now.name} cannot use write-back with these settings",
            hint="write-back needs --transport nbd",
        )
    is_suitable = now.layout is Layout.RAID1 and now.copies > 1 and now.service is None
    return is_suitable and transport is not now.transport
