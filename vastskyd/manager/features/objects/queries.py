"""Forwards the requests for an object store's counters and objects to its heads."""

import asyncio
from collections.abc import Callable

import msgspec

from vastskyd.manager.features.objects.state import Store, find_store, head_of
from vastskyd.manager.features.objects.status import MISSING, part_state, store_state
from vastskyd.manager.features.objects.views import copy_hosts
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.services import service_state
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.objects.checks import bucket_name
from vastskyd.model.cluster.objects.stores import INDEX
from vastskyd.model.cluster.serving import ServiceState
from vastskyd.model.errors import FailedError, InvalidError, UnreachableError, VastskyError
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.protocol.peer_requests import (
    FindVersions,
    FoundVersions,
    GatewayCounters,
    ReadGateway,
)
from vastskyd.model.record import Record
from vastskyd.ports.peers import Peers

_COUNTERS_S = 5.0
_LOCATE_S = 12.0
_KEY_MAX_BYTES = 1024


async def query_store(
    current: Callable[[], PlanningContext],
    peers: Peers,
    request: requests.LocateObject | requests.ShowStoreStatistics,
) -> Record:
    """Asks the store's heads for an object's locations, or for their counters."""
    context = current()  # its records are valid only until the first await
    store = find_store(context.records, request.store)
    if isinstance(request, requests.LocateObject):
        return await _locate(context, peers, store, request)
    volumes = {INDEX: store.id} | {each.id: each.volume for each in store.settings.sets}
    known = [(volume, _known(context, number, volume)) for number, volume in volumes.items()]
    parts = await asyncio.gather(*(_with_counters(peers, *each) for each in known))
    return views.StoreStatistics(parts=tuple(parts))


def _known(context: PlanningContext, number: int, volume_id: VolumeId) -> views.StorePartStatistics:
    volume = context.records.volumes.get(volume_id)
    return views.StorePartStatistics(
        id=number,
        head=head_of(volume) or "",
        epoch=0 if volume is None else volume.epoch,
        message=(MISSING if volume is None else part_state(context, volume))[1],
    )


async def _with_counters(
    peers: Peers, volume: VolumeId, known: views.StorePartStatistics
) -> views.StorePartStatistics:
    if known.message:
        return known
    try:
        answer = await peers.call(NodeId(known.head), ReadGateway(volume=volume), _COUNTERS_S)
        if not isinstance(answer, GatewayCounters):
            raise FailedError(f"{known.head} has not answered with counters")
    except VastskyError as error:
        return msgspec.structs.replace(known, message=error.message)
    report = answer.report
    common = msgspec.structs.replace(
        known,
        clock_s=answer.clock_s,
        deletes=report.deletes,
        errors=report.errors,
        free_bytes=report.free_bytes,
    )
    if known.id == INDEX:
        return msgspec.structs.replace(common, reads=report.reads, writes=report.writes)
    return msgspec.structs.replace(
        common,
        reads=report.set_reads,
        writes=report.set_writes,
        read_bytes=report.set_read_bytes,
        written_bytes=report.set_written_bytes,
        items=report.items,
        used_bytes=report.stored_bytes,
    )


async def _locate(
    context: PlanningContext, peers: Peers, store: Store, request: requests.LocateObject
) -> views.ObjectVersionList:
    if not 0 < len(request.key.encode()) <= _KEY_MAX_BYTES:
        raise InvalidError(f"an object's key has 1 to {_KEY_MAX_BYTES} bytes")
    query = FindVersions(volume=store.id, bucket=bucket_name(request.bucket), key=request.key)
    head = head_of(store.index)
    if head is None or service_state(context, store.index) is not ServiceState.SERVING:
        raise UnreachableError(
            f"object store {store.name} does not answer: {store_state(context, store)[1]}",
            hint=f"`vastskyctl objects show {store.name}` shows its state",
        )
    places = _places(context, store)
    answer = await peers.call(head, query, _LOCATE_S)
    if not isinstance(answer, FoundVersions):
        raise FailedError(f"{head} has not answered with a list of versions")
    return views.ObjectVersionList(
        versions=tuple(
            views.ObjectVersion(
                version_id=each.version_id,
                time_s=each.modified_ms / 1000,
                name=each.name,
                size_bytes=each.size_bytes,
                places=tuple(
                    places.get(number)
                    or views.ObjectPlace(set_id=number, volume="", head="", hosts=())
                    for number in each.sets or (INDEX,)
                ),
            )
            for each in answer.versions
        )
    )


def _places(context: PlanningContext, store: Store) -> dict[int, views.ObjectPlace]:
    volumes = {each.id: each.volume for each in store.settings.sets}
    volumes |= {} if store.settings.index_url else {INDEX: store.id}
    return {
        number: views.ObjectPlace(
            set_id=number,
            volume=volume.name,
            head=head_of(volume) or "",
            hosts=copy_hosts(context.records, volume),
        )
        for number, volume_id in volumes.items()
        if (volume := context.records.volumes.get(volume_id)) is not None
    }
