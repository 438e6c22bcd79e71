"""Validates all requests of a command before it sends the first one."""

from collections.abc import Callable, Mapping
from contextlib import suppress

import msgspec

from vastskyd.cli.batch import Batch
from vastskyd.cli.connect import Client
from vastskyd.cli.outcome import outcome
from vastskyd.model.api import requests, views
from vastskyd.model.errors import (
    DeniedError,
    NotFoundError,
    UnreachableError,
)

Changes = Mapping[str, requests.ChangeRequest]

# These only name an object, which vastskyd looks up before polkit asks for a password.
_WITHOUT_PASSWORD = (
    requests.DeleteVolume, requests.DetachVolume, requests.ScrubVolume,
    requests.FailNode, requests.RemoveNode, requests.ResumeNode,
)  # fmt: skip


def validate(client: Client, request: requests.ChangeRequest) -> None:
    """Sends a dry run. It keeps the idempotency key, so that a retried request is valid."""
    dry_run = msgspec.structs.replace(request, dry_run=True)
    if not isinstance(request, _WITHOUT_PASSWORD):
        client.ask(dry_run, requests.Done)
        return
    with suppress(DeniedError):
        client.ask(dry_run, requests.Done, quietly=True)


def validate_names(
    client: Client, changes: Changes, look_up: Callable[[str], None] = lambda _: None
) -> None:
    """Raises an error if one of several names is mistaken. `look_up` checks a name further."""
    if len(changes) < 2 and not outcome().if_exists:
        return

    def check(name: str) -> None:
        try:
            if not changes[name].dry_run:
                validate(client, changes[name])
        except NotFoundError as error:
            error.hint = _hint(client, changes[name]) or error.hint
            raise
        look_up(name)

    batch = Batch(tuple(changes))
    if any(isinstance(each, UnreachableError) for each in batch.validate(check)):
        # If the manager was unreachable, rather than a head, a name has not been checked.
        client.ask(requests.ListNodes(), views.NodeList)
        batch.validate(check)


def _hint(client: Client, request: requests.ChangeRequest) -> str:
    """Recognizes the value of an option that was written as a further volume."""
    if isinstance(request, requests.DetachVolume):
        nodes = client.ask(requests.ListNodes(), views.NodeList).nodes
        if any(each.id == request.volume for each in nodes):
            return f"to detach from that node, write `--from {request.volume}`"
    if isinstance(request, requests.CreateBackup):
        targets = client.ask(requests.ListBackupTargets(), views.BackupTargetList).targets
        if any(each.name == request.volume for each in targets):
            return f"to back up to that target, write `--to {request.volume}`"
    return ""
