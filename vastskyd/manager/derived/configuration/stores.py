"""Writes the commands that create an object store with its sets and keys."""

from collections.abc import Iterator
from typing import Final
from urllib.parse import unquote, urlsplit

from vastskyd.manager.derived.configuration.lines import (
    Options,
    change,
    command,
    comment,
    secret_file,
)
from vastskyd.manager.derived.configuration.services import on_heads, set_standby
from vastskyd.manager.derived.configuration.volumes import changes, settings, shape, take
from vastskyd.manager.rules.attachment.homes import home_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.pools import is_thin
from vastskyd.model.cluster.objects.checks import shown_url
from vastskyd.model.cluster.objects.stores import WEIGHT_DEFAULT, StoreSet, StoreSettings
from vastskyd.model.cluster.records import DEFAULT_LAYOUT, Volume
from vastskyd.model.ids import NodeId
from vastskyd.model.units import exact_size

_FIRST_SET = 1
_PUBLIC_PARAMETERS: Final = frozenset({
    "application_name", "channel_binding", "connect_timeout", "dbname", "gssencmode", "host",
    "hostaddr", "port", "require_auth", "sslcert", "sslcrl", "sslkey", "sslmode", "sslrootcert",
    "target_session_attrs", "user",
})  # fmt: skip
"""The parameters of an index URL that hold no secret. Those for keys are file names."""


def store_lines(context: PlanningContext, index: Volume, store: StoreSettings) -> Iterator[str]:
    """The store begins with one location, so that it creates only its first set by itself."""
    records = context.records
    sets = [
        (each, records.volumes[each.volume])
        for each in store.sets
        if each.volume in records.volumes and not (each.draining or each.deleting)
    ]
    if not sets or store.deleting or store.releasing:
        return
    name, (first, first_volume) = store.name, sets[0]
    head = _first_head(context, store, first, index)
    options = settings(records, index)
    heads = on_heads(index, head, options)
    if {key for key, _ in _parameters(store)} - _PUBLIC_PARAMETERS - {"password"}:
        yield comment("Add the omitted parameters to --index. They could contain secrets.")
    yield command(
        "objects create", name, exact_size(first_volume.usable_bytes), **_storage(first_volume),
        address=index.serving and index.serving.address, dns_name=store.dns_names,
        **_index(index, store), **heads, no_key=True, if_not_exists=True,
    )  # fmt: skip
    if first.id != _FIRST_SET:
        removal = command("objects set remove", name, _FIRST_SET)
        yield comment(f"On new hosts, remove the first set afterwards: {removal}")
    yield from _part(context, index, head, options, {})
    initial = (head, *(each for each in index.standby if each != head))
    for each, volume in sets:
        options = settings(records, volume)
        if each.id == _FIRST_SET:
            own_head = head
            set_standby(volume, initial, options)
        else:
            own_head = _first_head(context, store, each, volume)
            yield command(
                "objects set add", name, exact_size(volume.usable_bytes), id=each.id,
                **_storage(volume), **on_heads(volume, own_head, options), if_not_exists=True,
            )  # fmt: skip
        yield from _part(context, volume, own_head, options, _storage(volume))
    for each, _ in sets:
        if each.weight != WEIGHT_DEFAULT:
            yield command("objects set weight", name, each.id, each.weight)
    yield from change(
        "objects change", name, {"locations": store.locations > 1 and store.locations}
    )
    yield from _access(store)


def _first_head(
    context: PlanningContext, store: StoreSettings, own: StoreSet, volume: Volume
) -> NodeId | None:
    """Returns the home, unless the set would then get a location that its store cannot accept."""
    records = context.records
    home = home_of(context, volume) or next(iter(volume.standby), None)
    heads = (home, *volume.standby, *sorted(records.nodes)) if store.locations > 1 else ()
    nodes = (records.nodes[each] for each in heads if each in records.nodes)
    return next((each.id for each in nodes if (each.rack or each.id) == own.location), home)


def _storage(volume: Volume) -> Options:
    """A set always begins as a mirror."""
    return {"copies": shape(volume).get("copies"), "thin": is_thin(volume)}


def _part(
    context: PlanningContext,
    volume: Volume,
    head: NodeId | None,
    options: Options,
    created: Options,
) -> Iterator[str]:
    """Yields the settings that the commands of a store do not offer."""
    if volume.layout is not DEFAULT_LAYOUT or not created:
        # Not every layout is allowed with the cluster's default transport.
        yield command("volume set", volume.name, **shape(volume), **take(options, "transport"))
    yield from change("volume set", volume.name, take(options, "disk_class"))
    yield from changes(volume, options)
    # Only a comment, because a second run must not undo a failover.
    if (home := home_of(context, volume)) not in (None, head):
        yield comment(f"On new hosts, run afterwards: {command('volume move', volume.name, home)}")


def _parameters(store: StoreSettings) -> list[tuple[str, str]]:
    """Returns the name and the unchanged text of each parameter of the index URL."""
    given = filter(None, urlsplit(store.index_url).query.split("&"))
    return [(unquote(each.partition("=")[0]), each) for each in given]


def _index(index: Volume, store: StoreSettings) -> Options:
    if not store.index_url:
        return {"index_size": exact_size(index.usable_bytes)}
    given = _parameters(store)
    public = [text for key, text in given if key in _PUBLIC_PARAMETERS]
    has_password = urlsplit(store.index_url).password is not None or "password" in dict(given)
    return {
        "index": f"{shown_url(store.index_url)}?{'&'.join(public)}".removesuffix("?"),
        "index_password_file": has_password and secret_file("stores", store.name, "index-password"),
    }


def _access(store: StoreSettings) -> Iterator[str]:
    for key in store.keys:
        yield command(
            "objects key add", store.name, key.name, append_only=key.append_only,
            read_only=key.read_only and not key.append_only, bucket=key.buckets, key_id=key.id,
            secret_file=secret_file("stores", store.name, "keys", key.name), if_not_exists=True,
        )  # fmt: skip
    if (spread := store.spread) is not None:
        yield command(
            "objects spread", store.name, bucket=spread.bucket, allow=spread.networks,
            read_only=spread.read_only, at_time=spread.at_time, at_name=spread.at_name,
        )  # fmt: skip
