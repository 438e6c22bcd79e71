"""Tracks what the running command has changed, and which errors --if-[not-]exists excuses."""

from contextlib import suppress
from typing import Protocol, TypeVar

import click
import msgspec

from vastskyd.model.api import requests, views
from vastskyd.model.errors import ExistsError, NotFoundError, VastskyError
from vastskyd.model.record import Record

E = TypeVar("E", bound=VastskyError)
R = TypeVar("R", bound=Record)


class Asker(Protocol):
    def ask(self, request: Record, answer: type[R], /) -> R: ...


_CHANGES = (requests.ChangeRequest, requests.InitCluster, requests.JoinCluster, requests.LoadKey)
# NotFound from these may mean that the target is not mounted.
_ON_TARGETS = (requests.ListBackups, requests.DeleteBackup)


class Outcome(msgspec.Struct):
    """`changed` is None for a command that only reads. `skipped` has the names of excused ones."""

    if_exists: bool = False
    if_not_exists: bool = False
    changed: bool | None = None
    has_json: bool = False
    excused: list[VastskyError] = []
    skipped: set[str] = set()
    warnings: list[str] = []


def outcome() -> Outcome:
    ctx = click.get_current_context(silent=True)
    return Outcome() if ctx is None else ctx.find_root().ensure_object(Outcome)


def excused(error: E) -> E:
    """Returns the error, with which the command then succeeds."""
    outcome().excused.append(error)
    return error


def absent(error: NotFoundError) -> NotFoundError:
    """Returns the error, which --if-exists then excuses."""
    return excused(error) if outcome().if_exists else error


def observe(client: Asker, request: Record, result: Record | VastskyError) -> None:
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
            for each in getattr(result, "warnings", ()):
                if each not in outcome().warnings:
                    outcome().warnings.append(each)
                    click.echo(f"warning: {each}", err=True)


def _exists(client: Asker, request: Record) -> bool:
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
        case requests.AddBackupTarget(name=name):
            targets = client.ask(requests.ListBackupTargets(), views.BackupTargetList).targets
            return not request.replace and any(each.name == name for each in targets)
    return isinstance(request, requests.ChangeRequest)
