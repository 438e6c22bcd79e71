"""Defines the arguments and steps that the commands of `vastskyctl objects` have in common."""

from contextlib import suppress
from urllib.parse import parse_qs, quote, urlsplit

import click

from vastskyd.cli.completion import store_names
from vastskyd.cli.connect import Client
from vastskyd.cli.job_wait import check_job, start_job, wait_visibly
from vastskyd.cli.options import RequestOptions, not_empty, option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.objects import note_outage
from vastskyd.cli.output.text import print_json
from vastskyd.cli.secrets import file_option, secret_from
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.objects.stores import LOCATIONS_MAX
from vastskyd.model.cluster.records import COPIES_MAX
from vastskyd.model.errors import VastskyError

LOCATIONS = click.IntRange(1, LOCATIONS_MAX)

copies_option = option(
    "--copies", field=requests.AddStoreSet.copies, type=click.IntRange(1, COPIES_MAX), metavar="N",
    default_text="the cluster's", callback=lambda ctx, param, value: value or 0,
)  # fmt: skip
thin_option = option("--thin", field=requests.AddStoreSet.thin, is_flag=True)
store_argument = click.argument("store", callback=not_empty, shell_complete=store_names)
index_password_option = file_option(
    "--index-password-file",
    "Read the password for --index from FILE. For -, prompt or read standard input.",
)


def index_url(url: str | None, password_file: str | None) -> str:
    """Returns the URL of --index with the password from the file. No error quotes the URL."""
    if url is None:
        if password_file:
            raise click.UsageError("--index-password-file requires --index")
        return ""
    try:
        parts = urlsplit(url)
    except ValueError:
        parts = urlsplit("")
    if parts.scheme not in ("postgresql", "postgres"):
        raise click.UsageError("--index needs a URL such as postgresql://USER@HOST/DATABASE")
    if parts.password is not None or any("password" in name for name in parse_qs(parts.query)):
        raise click.UsageError(
            "other users can see a password in --index; use --index-password-file instead"
        )
    if not password_file:
        return url
    if not parts.username:
        raise click.UsageError(
            "--index-password-file needs a user: postgresql://USER@HOST/DATABASE"
        )
    password = quote(secret_from(password_file, "database password"), safe="")
    user, _, host = parts.netloc.rpartition("@")
    return parts._replace(netloc=f"{user}:{password}@{host}").geturl()


def ask_store(client: Client, name: str) -> views.StoreView:
    return client.ask(requests.ListStores(store=name), views.StoreList).stores[0]


def ask_statistics(client: Client, store: views.StoreView) -> views.StoreStatistics:
    """Returns no counters if they cannot be read, so that the rest can still be shown."""
    with suppress(VastskyError):
        return client.ask(requests.ShowStoreStatistics(store=store.id), views.StoreStatistics)
    return views.StoreStatistics(parts=())


def change_store(
    client: Client, name: str, request: requests.ChangeRequest, options: RequestOptions
) -> views.StoreView | None:
    """Runs the request's job, and returns the store if it remains to be shown. After a dry run,
    with --no-wait or with --json, prints the answer instead and returns None."""
    if options.dry_run or options.no_wait:
        start_job(client, request, options)
        return None
    check_job(wait_visibly(client, client.ask(options.apply(request), requests.JobStarted).job))
    store = ask_store(client, name)
    note_outage(store)
    if wants_json() and not isinstance(request, requests.NewStore):  # whose answer includes a key
        print_json(store)
        return None
    return store
