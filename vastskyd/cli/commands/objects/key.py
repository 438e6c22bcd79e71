"""Defines the commands of `vastskyctl objects key`."""

import os
from base64 import b32encode
from typing import Any

import click

from vastskyd.cli.aliases import group
from vastskyd.cli.commands.objects.common import ask_store, change_store, store_argument
from vastskyd.cli.completion import store_key_names
from vastskyd.cli.connect import Client, connect, files_unless_present
from vastskyd.cli.job_wait import check_job, start_job, wait_visibly
from vastskyd.cli.options import RequestOptions, job_options, json_option, not_empty, option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.objects import note_outage, show_access, show_keys
from vastskyd.cli.output.text import print_json, summarize
from vastskyd.cli.output.watch import print_answer, watch_options
from vastskyd.cli.secrets import CommandWithSecret, file_option, secret_from
from vastskyd.model.api import requests, views


@group
def key() -> None:
    """Manage the S3 access keys of an object store."""


@key.command("list")
@store_argument
@watch_options
def list_(store: str, watch: bool) -> None:
    """List a store's access keys, without their secrets.

    \b
    Example:
      vastskyctl objects key list media

    With --json: StoreKeyList.
    """
    with connect() as client:
        print_answer(
            lambda: views.StoreKeyList(keys=ask_store(client, store).keys), show_keys, watch=watch
        )


@key.command(cls=CommandWithSecret)
@store_argument
@click.argument("name")
@option("--read-only", field=requests.AddStoreKey.read_only, is_flag=True)
@option("--append-only", field=requests.AddStoreKey.append_only, is_flag=True)
@option("--bucket", "buckets", field=requests.AddStoreKey.buckets, multiple=True, metavar="BUCKET",
        callback=not_empty, default_text="all buckets")  # fmt: skip
@option("--key-id", field=requests.AddStoreKey.key_id, metavar="ID", callback=not_empty,
        default_text="generated")  # fmt: skip
@file_option(
    "--secret-file",
    "Read the secret from FILE instead of generating it. For -, prompt or read standard input.",
)
@option("--dry-run", field=requests.ChangeRequest.dry_run, is_flag=True)
@json_option
def add(
    store: str, name: str, key_id: str | None, secret_file: str | None, dry_run: bool, **access: Any
) -> None:
    """Add an access key, and show its secret once.

    The command returns when the running gateways accept the key. To keep a key that clients already
    use, pass --key-id and --secret-file; that secret is not printed.

    \b
    Examples:
      vastskyctl objects key add media alice
      vastskyctl objects key add media web --read-only --bucket photos
      vastskyctl objects key add media nightly --append-only --bucket backups

    With --json: StoreAccess.
    """
    named = requests.AddStoreKey(store=store, name=name, key_id="", secret="")
    with files_unless_present(f"key {name}", named):
        secret = secret_from(secret_file, "secret key") if secret_file else new_secret()
    request = requests.AddStoreKey(
        store=store, name=name, key_id=key_id or new_key_id(), secret=secret, **access
    )
    with connect() as client:
        if dry_run:
            start_job(client, request, RequestOptions(dry_run))
        else:
            found = ask_store(client, store)
            add_key(client, found, request, show_secret=not secret_file)


def new_key_id() -> str:
    """Returns 20 capital letters and digits, like the ids of AWS."""
    return "VS" + b32encode(os.urandom(15)).decode()[:18]


def new_secret() -> str:
    return os.urandom(20).hex()


def add_key(
    client: Client, store: views.StoreView, request: requests.AddStoreKey, *, show_secret: bool
) -> None:
    """Prints the secret before it waits, because the key stays if the command is interrupted."""
    job = client.ask(request, requests.JobStarted).job
    secret = request.secret if show_secret else ""
    access = views.StoreAccess(store=store, key_id=request.key_id, secret=secret)
    if wants_json():
        print_json(access)
    else:
        restricted = request.read_only or request.append_only
        show_access(access, request.name, restricted=restricted, buckets=request.buckets)
    check_job(wait_visibly(client, job))
    note_outage(store)


@key.command()
@store_argument
@click.argument("name", callback=not_empty, shell_complete=store_key_names)
@job_options
def remove(store: str, name: str, options: RequestOptions) -> None:
    """Remove an access key, given by name or id.

    Its presigned URLs stop working too. Its objects stay. The command fails if a gateway on an
    unreachable head may still accept the key.

    \b
    Example:
      vastskyctl objects key remove media alice

    With --json: StoreView; Job with --no-wait.
    """
    request = requests.RemoveStoreKey(store=store, name=name)
    with connect() as client:
        found = change_store(client, store, request, options)
    if found is not None:
        summarize(f"removed key {name} from object store {found.name}")
