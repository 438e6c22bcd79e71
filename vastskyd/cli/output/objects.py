"""Prints object stores."""

import shlex

import click

from vastskyd.cli.output.table import Column, print_table
from vastskyd.cli.output.text import cell, format_time, paint, print_list, print_properties, say
from vastskyd.model.api import views
from vastskyd.model.cluster.objects.stores import INDEX
from vastskyd.model.cluster.serving import ServiceState
from vastskyd.model.units import format_size

_STORE_COLUMNS = (
    Column("STORE"), Column("SIZE", spare=3), Column("SETS", spare=4), Column("ENDPOINT"),
    Column("HEAD", spare=2), Column("STATE"), Column("MESSAGE", least=24),
)  # fmt: skip
_PART_COLUMNS = (
    Column("SET"), Column("VOLUME", spare=3), Column("WEIGHT"), Column("HEAD"),
    Column("STANDBY", spare=6), Column("LOCATION", spare=5), Column("LEGS"),
    Column("ITEMS", spare=2), Column("USED", spare=1), Column("SIZE", spare=4), Column("STATE"),
)  # fmt: skip
_KEY_COLUMNS = (
    Column("KEY"), Column("ID"), Column("ACCESS"), Column("BUCKETS", least=16),
    Column("CREATED", spare=1),
)  # fmt: skip
_VERSION_COLUMNS = (
    Column("VERSION", spare=1), Column("TIME"), Column("NAME", spare=2, least=12),
    Column("SIZE", spare=3), Column("SET"), Column("HEAD"), Column("HOSTS"),
)  # fmt: skip


def show_stores(found: views.StoreList) -> None:
    rows = [
        (
            store.name, format_size(store.size_bytes), str(len(store.sets)), store.endpoint,
            store.index.head, paint(store.state), store.message,
        )
        for store in found.stores
    ]  # fmt: skip
    print_table(_STORE_COLUMNS, rows)


def show_store(store: views.StoreView, statistics: views.StoreStatistics) -> None:
    print_properties(
        ("Store", store.name),
        ("State", paint(store.state)),
        ("Message", store.message),
        ("Endpoint", store.endpoint),
        ("Address", store.address),
        ("DNS names", ", ".join(store.dns_names)),
        ("CA expires", format_time(store.ca_expires_s)),
        ("Index", store.index_url),
        ("Locations", str(store.locations)),
        ("Keys", ", ".join(key.name for key in store.keys) or "none"),
        *spread_properties(store.spread),
    )
    say()
    show_parts(store, statistics)
    show_key_hint(store)


def show_key_hint(store: views.StoreView) -> None:
    if not store.keys:
        say(f"\nClients need an access key: `vastskyctl objects key add {store.name} NAME`")


def note_outage(store: views.StoreView) -> None:
    """Prints a note if the store is not serving, since changes skip gateways that are down."""
    if store.state is not views.StoreState.SERVING:
        say(f"note: object store {store.name} is {store.state}: {store.message}", err=True)


def spread_properties(spread: views.SpreadView | None) -> tuple[tuple[str, str], ...]:
    if spread is None:
        return ()
    notes = (
        f"bucket {spread.bucket}",
        "read-only" if spread.read_only or spread.at_time_s or spread.at_name else "",
        spread.at_time_s and f"as of {format_time(spread.at_time_s)}",
        spread.at_name and f"versions named {spread.at_name}",
    )
    return (
        ("SpreadOSD", ", ".join(note for note in notes if note)),
        ("Allowed", ", ".join(spread.networks)),
        ("RPC", spread.rpc_address),
        ("HTTP", spread.http_url),
    )


def part_name(set_id: int) -> str:
    return "index" if set_id == INDEX else str(set_id)


def show_parts(store: views.StoreView, statistics: views.StoreStatistics) -> None:
    parts = (store.index, *store.sets)
    counters = {each.id: each for each in statistics.parts}
    print_table(_PART_COLUMNS, [_part_row(part, counters.get(part.id)) for part in parts])
    print_list("Problems", [f"{part.volume}: {part.message}" for part in parts if part.message])


def _part_row(
    part: views.StorePartView, counters: views.StorePartStatistics | None
) -> tuple[str, ...]:
    state = "draining" if part.draining and part.state is ServiceState.SERVING else part.state
    return (
        part_name(part.id), part.volume, "" if part.id == INDEX else str(part.weight), part.head,
        ",".join(part.standby), part.rack, f"{part.copies_in_sync}/{part.copies}",
        *contents(counters), format_size(part.size_bytes), paint(state),
    )  # fmt: skip


def contents(counters: views.StorePartStatistics | None) -> tuple[str, str]:
    """Returns the cells ITEMS and USED."""
    if counters is None or counters.items is None:
        return "", ""
    return f"{counters.items:,}", format_size(counters.used_bytes or 0)


def show_keys(found: views.StoreKeyList) -> None:
    rows = [
        (
            key.name, key.key_id,
            "append-only" if key.append_only else "read-only" if key.read_only else "read-write",
            ", ".join(key.buckets) or "(all)", format_time(key.created_s),
        )
        for key in found.keys
    ]  # fmt: skip
    print_table(_KEY_COLUMNS, rows)


def show_started(store: views.StoreView) -> None:
    standby = ", ".join(store.index.standby)
    failover = f"fails over to {standby}" if standby else "has no standby head to fail over to"
    place = f"{store.endpoint} on {store.index.head}"
    say(f"object store {store.name} answers at {place}, and {failover}")


def show_access(
    access: views.StoreAccess, name: str, *, restricted: bool, buckets: tuple[str, ...]
) -> None:
    """Prints commands unwrapped, so that they can be copied."""
    store = access.store
    if not access.secret:
        say(f"added key {name} with the id {access.key_id} to object store {store.name}")
        return
    bucket = f"s3://{buckets[0] if buckets else 'test'}"
    first_call = f"ls {bucket}" if buckets else "ls" if restricted else f"mb {bucket}"
    say(f"The secret of key {name} is shown only now. To use it with the AWS CLI or an SDK:")
    for command in (
        f"vastskyctl objects ca {store.name} > {store.name}-ca.pem",
        f"export AWS_CA_BUNDLE=$PWD/{store.name}-ca.pem",
        f"export AWS_ENDPOINT_URL={shlex.quote(store.endpoint)}",
        f"export AWS_ACCESS_KEY_ID={access.key_id}",
        f"export AWS_SECRET_ACCESS_KEY={access.secret}",
        # The AWS CLI ignores that variable before version 2.13, and would contact Amazon.
        f"aws s3 {first_call} --endpoint-url $AWS_ENDPOINT_URL",
    ):
        click.echo(cell(f"  {command}"))


def show_versions(found: views.ObjectVersionList) -> None:
    rows = [
        (
            version.version_id, format_time(version.time_s), version.name,
            format_size(version.size_bytes), part_name(place.set_id), place.head,
            ", ".join(place.hosts),
        )
        for version in found.versions
        for place in version.places
    ]  # fmt: skip
    print_table(_VERSION_COLUMNS, rows)
