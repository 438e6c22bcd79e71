"""Defines `vastskyctl objects create`."""

from typing import Any

import click

from vastskyd.cli.commands.objects.common import (
    change_store,
    index_password_option,
    index_url,
    set_options,
)
from vastskyd.cli.commands.objects.key import add_key, new_key_id, new_secret
from vastskyd.cli.commands.volume.group import WithSize, size_argument
from vastskyd.cli.connect import connect
from vastskyd.cli.options import (
    RequestOptions,
    change_options,
    json_option,
    no_wait_option,
    option,
    size_bytes,
)
from vastskyd.cli.output.objects import show_key_hint, show_started
from vastskyd.cli.output.text import print_json, say
from vastskyd.model.api import requests, views

FIRST_KEY = "admin"


def _optional_size(ctx: click.Context, param: click.Parameter, value: str | None) -> int | None:
    return None if value is None else size_bytes(ctx, param, (value,))


@click.command(cls=WithSize)
@click.argument("name")
@size_argument
@option("--address", field=requests.CreateStore.address, required=True, metavar="ADDRESS/BITS")
@option("--dns-name", "dns_names", field=requests.CreateStore.dns_names, multiple=True,
        metavar="NAME")  # fmt: skip
@set_options
@option("--locations", field=requests.CreateStore.locations, type=int, metavar="N", default=1,
        show_default=True)  # fmt: skip
@option("--index", field=requests.CreateStore.index_url, metavar="URL")
@index_password_option
@option("--index-size", field=requests.CreateStore.index_size_bytes, metavar="SIZE",
        callback=_optional_size, default_text="a fiftieth of SIZE, from 512M to 64G")  # fmt: skip
@option("--no-key", is_flag=True, help=f"Do not add the access key `{FIRST_KEY}`.")
@change_options
@no_wait_option
@json_option
def create(
    name: str,
    size: int,
    address: str,
    dns_names: tuple[str, ...],
    settings: dict[str, Any],
    locations: int,
    index: str | None,
    index_password_file: str | None,
    index_size: int | None,
    no_key: bool,
    options: RequestOptions,
    no_wait: bool,
    as_json: bool,
) -> None:
    """Create an S3 object store.

    The command creates the index and a set of SIZE on new volumes, and waits until S3 answers. It
    then adds the access key `admin`, and prints the commands that use it. The key's secret is shown
    only once.

    \b
    Examples:
      vastskyctl objects create media 1T --address 192.0.2.20/24
      vastskyctl objects create logs 1T --address 192.0.2.21/24 --dns-name s3.lan

    With --json: StoreAccess; Job with --no-wait.
    \f
    With --no-wait, or if the command is interrupted, the cluster completes the store without a key.
    Add one with `objects key add`.
    """
    if index is not None and index_size is not None:
        raise click.UsageError("use either --index or --index-size")
    request = requests.CreateStore(
        name=name,
        size_bytes=size,
        address=address,
        dns_names=dns_names,
        locations=locations,
        index_url=index_url(index, index_password_file),
        index_size_bytes=index_size or 0,
        **settings,
    )
    with connect() as client:
        store = change_store(client, name, options.apply(request), as_json=as_json, no_wait=no_wait)
        if store is None:
            return
        if not as_json:
            show_started(store)
        if not (no_key or store.keys):  # a retry with --idempotency-key finds the first key
            key = requests.AddStoreKey(
                store=name, name=FIRST_KEY, key_id=new_key_id(), secret=new_secret()
            )
            if not as_json:
                say()
            add_key(client, store, key, show_secret=True, as_json=as_json)
        elif as_json:
            print_json(views.StoreAccess(store=store, key_id="", secret=""))
        else:
            show_key_hint(store)
