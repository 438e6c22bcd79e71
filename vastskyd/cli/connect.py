"""Connects a command to vastskyd, and notes the results of its requests."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from typing import Protocol

import click

from vastskyd.cli.notices import note, warn
from vastskyd.cli.outcome import absent, excused, outcome
from vastskyd.model.api import requests, views
from vastskyd.model.errors import ExistsError, NotFoundError, VastskyError
from vastskyd.model.record import Record

_CHANGES = (requests.ChangeRequest, requests.InitCluster, requests.JoinCluster, requests.LoadKey)
# NotFound from these may mean that the target is not mounted.
_ON_TARGETS = (requests.ListBackups, requests.DeleteBackup)


class Client(Protocol):
    """The interface of the D-Bus client in cli/client.py, which --help must not load."""

    def ask[R: Record](self, request: Record, answer: type[R], *, quietly: bool = False) -> R: ...


def connect(timeout_s: float | None = None) -> AbstractContextManager[Client]:
    """Returns a client for this host's vastskyd. `timeout_s` limits each request, if it is shorter
    than the default."""
    from vastskyd.cli import client, new_addresses  # noqa: PLC0415

    ask_password = not click.get_current_context().find_root().params["no_ask_password"]
    limit_s = min(timeout_s or client.CALL_TIMEOUT_S, client.CALL_TIMEOUT_S)
    return client.Client(
        timeout_s=limit_s,
        ask_password=ask_password,
        observe=_observe,
        mediate=new_addresses.send_confirmed,
    )


def ask_local(client: Client) -> views.LocalView:
    return client.ask(requests.ShowLocal(), views.LocalView)


def _observe(client: Client, request: Record, result: Record | VastskyError) -> None:
    """Notes the result of each request. Dry runs that only validate one are no change."""
    if isinstance(result, NotFoundError) and not isinstance(request, _ON_TARGETS):
        absent(result)
    elif isinstance(result, ExistsError) and outcome().if_not_exists:
        with suppress(NotFoundError):
            if _exists(client, request):
                excused(result)
    elif isinstance(result, Record) and isinstance(request, _CHANGES):
        is_dry_run = click.get_current_context().params.get("dry_run")
        if is_dry_run or not getattr(request, "dry_run", False):
            outcome().changed = outcome().changed or getattr(result, "changed", True)
            _note_changes(result, "would change" if is_dry_run else "changed")
            if not isinstance(result, views.Initialised):  # its command prints the warnings
                for each in getattr(result, "warnings", ()):
                    warn(each, important=each in getattr(result, "important_warnings", ()))


def _note_changes(result: Record, verb: str) -> None:
    state = outcome()
    for each in getattr(result, "planned_changes", ()):
        if each not in state.planned_changes:  # a command may also validate its request
            state.planned_changes.append(each)
            if not state.as_json:
                note(f"would {each}")
    for each in getattr(result, "changed_settings", ()):
        state.changed_settings.append(each)
        if not state.as_json:
            note(f"{verb} {each}")


@contextmanager
def partly_done(advice: str) -> Iterator[None]:
    """Says what an earlier step of the command has left behind, if this step fails."""
    try:
        yield
    except VastskyError:
        if advice:
            warn(advice)
        raise


@contextmanager
def files_unless_present(what: str, creation: Record) -> Iterator[None]:
    """Lets --if-not-exists succeed after a file with a secret has been deleted. `creation` only
    names the object, and is not sent."""
    try:
        yield
    except NotFoundError:
        if outcome().if_not_exists:
            with connect() as client, suppress(NotFoundError):
                if _exists(client, creation):
                    raise excused(ExistsError(f"{what} exists already")) from None
        raise


def _exists(client: Client, request: Record) -> bool:
    """Tells the requested object from another one in its way, such as a plain volume."""
    match request:
        case requests.CreateShare(name=name) | requests.ShareVolume(volume=name):
            client.ask(requests.ListShares(share=name), views.ShareList)
        case requests.CreateVolume() | requests.CloneVolume() | requests.RestoreBackup():
            (old,) = client.ask(requests.ListVolumes(volume=request.name), views.VolumeList).volumes
            wants_standby = bool(getattr(request, "every_s", 0))
            return not old.deleting and (old.origin is not None) == wants_standby
        case requests.NewStore(name=name):
            client.ask(requests.ListStores(store=name), views.StoreList)
        case requests.AddStoreKey(store=store, name=name):
            (found,) = client.ask(requests.ListStores(store=store), views.StoreList).stores
            return any(key.name == name for key in found.keys)
        case requests.AddStoreSet(store=store, set_id=number):
            (found,) = client.ask(requests.ListStores(store=store), views.StoreList).stores
            return any(each.id == number for each in found.sets)
        case requests.AddBackupTarget(name=name):
            targets = client.ask(requests.ListBackupTargets(), views.BackupTargetList).targets
            return not request.replace and any(each.name == name for each in targets)
        case requests.InitCluster():
            return request.from_disks
    return isinstance(request, requests.ChangeRequest)
