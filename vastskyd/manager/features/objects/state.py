"""Finds object stores among the volumes, and derives the settings of their gateways."""

from collections.abc import Iterator

import msgspec

from vastskyd.manager.state.cluster_state import Change, ClusterState
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.split_brains import has_split_brain
from vastskyd.model.cluster.objects.services import (
    GatewayConfig,
    GatewayKey,
    ObjectService,
    SetRoute,
    SpreadService,
    TlsIdentity,
)
from vastskyd.model.cluster.objects.stores import (
    S3_PORT,
    SPREAD_HTTP_PORT,
    SPREAD_RPC_PORT,
    KeyPair,
    StoreKey,
    StorePart,
    StoreSet,
    StoreSettings,
)
from vastskyd.model.cluster.records import AttachmentState, Node, Volume
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.record import Record
from vastskyd.model.state.desired_state import VolumeSpec


class Store(msgspec.Struct, frozen=True):
    """An object store: its index volume, and the settings in that volume's record."""

    index: Volume
    settings: StoreSettings

    @property
    def id(self) -> VolumeId:
        return self.index.id

    @property
    def name(self) -> str:
        return self.settings.name

    @property
    def address(self) -> str:
        return "" if self.index.serving is None else self.index.serving.address

    def set_on(self, volume: VolumeId) -> StoreSet | None:
        return next((each for each in self.settings.sets if each.volume == volume), None)

    def volumes(self, records: ClusterState) -> list[Volume]:
        """Returns the index volume, and those of the sets. A database rebuild can lack some."""
        found = (records.volumes.get(each.volume) for each in self.settings.sets)
        return [self.index, *filter(None, found)]


def part_of(volume: Volume) -> StorePart | None:
    return None if volume.serving is None else volume.serving.store


def store_with_id(records: ClusterState, store: VolumeId) -> Store | None:
    index = records.volumes.get(store)
    return None if index is None or index.store is None else Store(index, index.store)


def store_of(records: ClusterState, volume: Volume) -> Store | None:
    part = part_of(volume)
    store = None if part is None else store_with_id(records, part.store)
    return store if store and (store.id == volume.id or store.set_on(volume.id)) else None


def all_stores(records: ClusterState) -> list[Store]:
    found = (store_with_id(records, each) for each in sorted(records.indexes.store_parts))
    return list(filter(None, found))


def find_store(records: ClusterState, text: str) -> Store:
    for store in all_stores(records):
        if text in (store.id, store.name):
            return store
    raise NotFoundError(
        f"there is no object store {text[:80]}", hint="`vastskyctl objects list` shows the stores"
    )


def put_settings(context: PlanningContext, store: Store, **changes: object) -> Store:
    settings = msgspec.structs.replace(store.settings, **changes)
    if settings != store.settings:
        index = context.records.volumes[store.id]
        context.records.update(index, store=settings)
    return Store(context.records.volumes[store.id], settings)


def put_set(context: PlanningContext, store: Store, old: StoreSet, **changes: object) -> Store:
    new = msgspec.structs.replace(old, **changes)
    sets = tuple(new if each.id == old.id else each for each in store.settings.sets)
    return put_settings(context, store, sets=sets)


def head_of(volume: Volume | None) -> NodeId | None:
    """Returns the head that has the volume, or is about to get it."""
    on = None if volume is None else volume.user_attachment()
    return None if on is None or on.state is AttachmentState.UNFENCED else on.head


def head_address(records: ClusterState, volume: Volume | None) -> str:
    head = head_of(volume)
    return records.nodes[head].addresses[0] if head is not None and head in records.nodes else ""


def with_gateway(context: PlanningContext, volume: Volume, spec: VolumeSpec) -> VolumeSpec:
    service = object_service(context.records, volume) if spec.exposed else None
    return spec if service is None else msgspec.structs.replace(spec, objects=service)


def dependent_gateways(records: ClusterState, change: Change) -> Iterator[VolumeId]:
    """Yields the volumes whose gateway settings may depend on the changed record."""
    (old, new), parts = change, records.indexes.store_parts
    if isinstance(old, Node) and isinstance(new, Node) and old.addresses != new.addresses:
        for volumes in parts.values():
            yield from sorted(volumes)
    for each in change:
        if isinstance(each, Volume) and (part := part_of(each)) and _of_part(old) != _of_part(new):
            yield from sorted(parts.get(part.store, ()))
        first = records.volumes.get(each.split_from) if isinstance(each, Volume) else None
        if first and (part := part_of(first)):
            yield from sorted(parts.get(part.store, ()))


def _of_part(record: Record | None) -> object:
    """Returns what the other gateways of an object store know of the volume."""
    return (record.serving, record.store, head_of(record)) if isinstance(record, Volume) else None


def object_service(records: ClusterState, volume: Volume) -> ObjectService | None:
    """Returns the settings of the volume's gateway; None if the volume is only to be mounted."""
    part, store = part_of(volume), store_of(records, volume)
    if part is None or store is None:
        return None
    settings, own = store.settings, store.set_on(volume.id)
    # A gateway that does not find its set among the draining ones reopens it in the index.
    if own is not None and (settings.new or own.deleting):
        return None
    s3_port, rpc_port, http_port = client_ports(volume, part)
    return ObjectService(
        set_id=part.number,
        port=part.port,
        authority=settings.ca.certificate,
        identity=_identity(settings.internal),
        new=settings.new,
        s3_port=s3_port,
        s3_identity=_identity(settings.tls),
        locations=settings.locations,
        index_url=settings.index_url,
        spread=None
        if settings.spread is None
        else SpreadService(
            **msgspec.structs.asdict(settings.spread), rpc_port=rpc_port, http_port=http_port
        ),
        config=_config(records, store),
    )


def client_ports(volume: Volume, part: StorePart) -> tuple[int, int, int]:
    """Returns the ports of S3, and of SpreadOSD's RPC and HTTP."""
    if volume.serving is not None and volume.serving.address:
        return S3_PORT, SPREAD_RPC_PORT, SPREAD_HTTP_PORT
    return part.s3_port, part.spread_rpc_port, part.spread_http_port


def _identity(pair: KeyPair) -> TlsIdentity:
    return TlsIdentity(certificate=pair.certificate, key=pair.key)


def _config(records: ClusterState, store: Store) -> GatewayConfig:
    index = part_of(store.index)
    port = index.port if index is not None and index.database else 0
    return GatewayConfig(
        sets=tuple(
            _route(records, store, each) for each in store.settings.sets if not each.deleting
        ),
        keys=tuple(map(gateway_key, store.settings.keys)),
        index_host=head_address(records, store.index) if port else "",
        index_port=port,
        reclaimed_ms=store.settings.reclaimed_ms,
        keeps_files=any(has_split_brain(records, each) for each in store.volumes(records)),
    )


def gateway_key(key: StoreKey) -> GatewayKey:
    return GatewayKey(
        id=key.id,
        secret=key.secret,
        name=key.name,
        read_only=key.read_only,
        buckets=key.buckets,
        append_only=key.append_only,
    )


def _route(records: ClusterState, store: Store, each: StoreSet) -> SetRoute:
    volume = records.volumes.get(each.volume)
    part = None if volume is None else part_of(volume)
    return SetRoute(
        id=each.id,
        port=0 if part is None else part.port,
        host="" if part is None else head_address(records, volume),
        weight=0 if each.joining else each.weight,
        rack=each.location,
        draining=each.draining,
        direct_port=part.spread_http_port if part and store.settings.spread else 0,
    )


def writable_locations(sets: tuple[StoreSet, ...]) -> set[str]:
    return {each.location for each in sets if each.weight and not (each.joining or each.draining)}


def part_name(store: Store, volume: Volume) -> str:
    own = store.set_on(volume.id)
    if own is not None:
        return f"set {own.id}"
    return "the endpoint" if store.settings.index_url else "the index"
