"""Defines `vastskyctl cluster recover`."""

import time

import click

from vastskyd.cli.connect import Client, connect
from vastskyd.cli.notices import note
from vastskyd.cli.options import json_option, option, yes_option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.table import Column, print_table
from vastskyd.cli.output.text import confirm, print_json, print_list, print_properties, say
from vastskyd.model.api import requests, views
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import format_size

REPORTS_WITHIN_S = 20.0  # all connected hosts have sent their inventories by then
POLL_S = 2.0
_INTACT = "the manager's database is intact: there is nothing to recover"
_INTACT_HINT = (
    "to add hosts that were missing in the last recovery: `vastskyctl cluster recover --again`; for"
    " the disks of an earlier cluster: `vastskyctl cluster init --from-disks`"
)
_ALONE_HINT = "start the others, or continue without them: `vastskyctl cluster recover --again`"


@click.command()
@option("--dry-run", is_flag=True, help="Show what would be recovered.")
@option("--again", is_flag=True,
        help="Rebuild an intact database, after losing most managers or to add disks.")  # fmt: skip
@option("--allow-missing", "without_missing", old_name="--without-missing",
        field=requests.FinishRecovery.without_missing, is_flag=True)  # fmt: skip
@option("--abandon", metavar="VOLUME", multiple=True, field=requests.FinishRecovery.abandon)
@yes_option
@json_option
def recover(
    dry_run: bool, again: bool, without_missing: bool, abandon: tuple[str, ...], yes: bool
) -> None:
    """Rebuild the manager's database from the hosts and their disks.

    Start all hosts first. Attached volumes stay online, and running jobs end. If nothing of the old
    database can be read, events, join tokens, policies and backup targets are lost, because the
    disks do not store them.

    If most managers are lost, make sure that they are switched off, and use --again and
    --allow-missing. Hosts that return later rejoin automatically. Until then, detached volumes with
    missing legs need `volume attach --force`.

    \b
    Examples:
      vastskyctl cluster recover --dry-run
      vastskyctl cluster recover
      vastskyctl cluster recover --again --allow-missing

    With --json: RecoveryView.
    """
    with connect() as client:
        view = client.ask(requests.ShowRecovery(), views.RecoveryView)
        if not dry_run:
            request = requests.FinishRecovery(without_missing=without_missing, abandon=abandon)
            view = _rebuild(client, view, request, again=again, yes=yes)
        elif again and not view.why:
            view = client.ask(requests.ShowRecovery(again=True), views.RecoveryView)
    if wants_json():
        print_json(view, changed=bool(view.why) or not dry_run)
    elif dry_run and not view.why:
        say(_INTACT)
    elif dry_run:
        _show(view)
    else:
        kept = f"; the old one is kept as {view.kept_as}" if view.kept_as else ""
        say(f"the manager's database was rebuilt{kept}")


def _rebuild(
    client: Client,
    view: views.RecoveryView,
    request: requests.FinishRecovery,
    *,
    again: bool,
    yes: bool,
) -> views.RecoveryView:
    """`view` has a reason without `recovering` if the managers have lost their majority."""
    if not (view.recovering or again):
        raise ConflictError(view.why or _INTACT, hint=_ALONE_HINT if view.why else _INTACT_HINT)
    if not (view.recovering or view.why):
        confirm("Discard the manager's database and rebuild it from the disks?", yes=yes)
        view = client.ask(requests.BeginRecovery(), views.RecoveryView)
        view = _await_hosts(client, view, REPORTS_WITHIN_S)
    elif view.missing and view.listens_s:
        note(f"waiting up to {view.listens_s:.0f} s for missing hosts")
        view = _await_hosts(client, view, view.listens_s)
    if not (view.recovering or view.why):
        raise ConflictError(_INTACT, hint="the managers have returned; see `vastskyctl status`")
    if not wants_json():
        _show(view)
    _check(view, request)
    confirm("Use this as the manager's database?", yes=yes)
    if not view.recovering:
        client.ask(requests.BeginRecovery(), views.RecoveryView)
    return client.ask(request, views.RecoveryView)


def _await_hosts(client: Client, view: views.RecoveryView, within_s: float) -> views.RecoveryView:
    """Polls until nothing is missing, for at most `within_s`, and returns the latest view."""
    end_s = time.monotonic() + within_s
    while view.missing and time.monotonic() < end_s:
        time.sleep(min(POLL_S, within_s))
        view = client.ask(requests.ShowRecovery(), views.RecoveryView)
    return view


def _check(view: views.RecoveryView, request: requests.FinishRecovery) -> None:
    """Raises the error that vastskyd would return, before the user is asked to confirm."""
    if view.blocked and not (view.in_use and set(view.in_use) <= set(request.abandon)):
        raise ConflictError("the database cannot be rebuilt yet", hint=view.blocked_hint())
    if view.missing and not request.without_missing:
        raise ConflictError("hosts or disks are missing", hint=view.missing_hint())


_COLUMNS = (
    Column("VOLUME"), Column("SIZE", spare=2), Column("COPIES", spare=1), Column("HEAD", spare=3),
    Column("LEGS FOUND"),
)  # fmt: skip


def _show(view: views.RecoveryView) -> None:
    print_properties(
        ("Reason", view.why),
        ("Nodes", ", ".join(view.nodes)),
        ("Disks", str(view.disks)),
        ("Volumes", str(len(view.volumes))),
    )
    if view.volumes:
        say()
        print_table(
            _COLUMNS,
            [
                (
                    volume.name,
                    format_size(volume.size_bytes),
                    "" if volume.parity_legs else str(volume.copies),
                    volume.head,
                    f"{volume.legs_seen} of {volume.legs}" if volume.legs else "none",
                )
                for volume in view.volumes
            ],
        )
    print_list("Missing", view.missing)
    print_list("Cannot continue without", view.blocked)
    print_list("Notes", view.notes)
    print_list("Before you continue", view.warnings)
