"""Builds the views and the problems of object stores."""

from collections.abc import Iterator

from vastskyd.manager.derived.health import Health
from vastskyd.manager.derived.problems import reporter
from vastskyd.manager.derived.volume_errors import assess
from vastskyd.manager.derived.volume_views import count_legs
from vastskyd.manager.features.objects.state import (
    Store,
    all_stores,
    client_ports,
    find_store,
    head_address,
    head_of,
    part_of,
    store_of,
)
from vastskyd.manager.features.objects.status import (
    MISSING,
    current_report,
    part_state,
    store_state,
)
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import reachable
from vastskyd.manager.state.services import is_stopped, service_report
from vastskyd.model.api import views
from vastskyd.model.api.paging import page
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.api.requests import ListStores
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.objects.checks import shown_url
from vastskyd.model.cluster.objects.stores import INDEX, StoreSet
from vastskyd.model.cluster.records import Volume
from vastskyd.model.ids import NodeId


def list_stores(context: PlanningContext, request: ListStores) -> views.StoreList:
    records = context.records
    stores = [find_store(records, request.store)] if request.store else all_stores(records)

    def nested(store: Store) -> int:
        sets = filter(None, (records.volumes.get(each.volume) for each in store.settings.sets))
        return sum(map(count_legs, (store.index, *sets))) + len(store.settings.keys)

    shown, next_page = page(stores, lambda store: store.name, request, nested)
    return views.StoreList(stores=tuple(store_view(context, s) for s in shown), next=next_page)


def store_view(context: PlanningContext, store: Store) -> views.StoreView:
    settings = store.settings
    state, message = store_state(context, store)
    index = _part_view(context, store.index, None)
    volumes = [(context.records.volumes.get(each.volume), each) for each in settings.sets]
    sets = tuple(_part_view(context, v, each) if v else _missing_view(each) for v, each in volumes)
    notes = (f"volume {each.volume}: {each.message}" for each in (index, *sets) if each.message)
    return views.StoreView(
        id=store.id,
        name=store.name,
        state=state,
        message=message or _losses_note(context, store) or next(notes, ""),
        address=store.address,
        endpoint=index.endpoint,
        dns_names=settings.dns_names,
        ca_certificate=settings.ca.certificate,
        ca_expires_s=settings.ca.ends_s,
        certificate_expires_s=settings.tls.ends_s,
        locations=settings.locations,
        size_bytes=sum(each.size_bytes for each in sets),
        index_url=shown_url(settings.index_url),
        index=index,
        sets=sets,
        keys=tuple(
            views.StoreKeyView(
                name=key.name,
                key_id=key.id,
                read_only=key.read_only and not key.append_only,
                append_only=key.append_only,
                buckets=key.buckets,
                created_s=key.created_s,
            )
            for key in settings.keys
        ),
        spread=_spread_view(context, store),
    )


def _losses_note(context: PlanningContext, store: Store) -> str:
    """Describes lost sets and files. This is only a note, because `--force` accepts the loss."""
    report = service_report(context, store.index)
    if lost := ", ".join(f"set {each}" for each in (report.lost_sets if report else ())):
        return f"some objects have files in {lost}, which the store lacks"
    reports = (service_report(context, each) for each in store.volumes(context.records))
    count = sum(each.missing_files for each in reports if each)
    return f"its sets lack at least {count} of the files that its index lists" if count else ""


def _part_view(
    context: PlanningContext, volume: Volume, own: StoreSet | None
) -> views.StorePartView:
    state, message = part_state(context, volume)
    health, why, errors = assess(context, volume)
    head = head_of(volume)
    node = None if head is None else context.records.nodes.get(head)
    report = current_report(context, volume) if own and own.draining else None
    s3 = _sockets(context.records, volume)[0]
    return views.StorePartView(
        id=INDEX if own is None else own.id,
        volume=volume.name,
        volume_id=volume.id,
        size_bytes=volume.usable_bytes,
        health=health.value,
        errors=errors,
        copies=volume.copies,
        copies_in_sync=min(
            sum(reachable(context, leg) for leg in each.in_sync()) for each in volume.segments
        ),
        hosts=copy_hosts(context.records, volume),
        head=head or "",
        standby=tuple(each for each in volume.standby if each != head),
        rack=own.location if own else node.rack if node else "",
        state=state,
        message=message or (report.drain_problem if report else "") or why,
        endpoint=s3 and f"https://{s3}",
        weight=0 if own is None else own.weight,
        draining=own is not None and own.draining,
    )


def _missing_view(own: StoreSet) -> views.StorePartView:
    return views.StorePartView(
        id=own.id,
        volume="",
        volume_id=own.volume,
        size_bytes=0,
        health=Health.UNKNOWN.value,
        copies=0,
        copies_in_sync=0,
        hosts=(),
        head="",
        standby=(),
        rack=own.location,
        state=MISSING[0],
        message=MISSING[1],
        endpoint="",
        weight=own.weight,
        draining=own.draining,
    )


def copy_hosts(records: ClusterState, volume: Volume) -> tuple[NodeId, ...]:
    disks = (records.disk_of(leg.extent) for each in volume.segments for leg in each.legs)
    return tuple(sorted({disk.node for disk in disks if disk is not None}))


def _sockets(records: ClusterState, volume: Volume) -> tuple[str, ...]:
    """Returns the address and port of the gateway's S3, and of SpreadOSD's RPC and HTTP."""
    part = part_of(volume)
    ip = (volume.serving.ip if volume.serving else "") or head_address(records, volume)
    if part is None or not ip:
        return "", "", ""
    host = f"[{ip}]" if ":" in ip else ip
    return tuple(f"{host}:{port}" for port in client_ports(volume, part))


def _spread_view(context: PlanningContext, store: Store) -> views.SpreadView | None:
    spread = store.settings.spread
    if spread is None:
        return None
    _, rpc, http = _sockets(context.records, store.index)
    return views.SpreadView(
        bucket=spread.bucket,
        networks=spread.networks,
        read_only=spread.read_only,
        at_time_s=float(spread.at_time or 0),
        at_name=spread.at_name or "",
        rpc_address=rpc,
        http_url=http and f"http://{http}",
    )


def store_problems(context: PlanningContext) -> Iterator[views.Problem]:
    """Yields the stores' problems. One whose volumes are all detached was stopped on purpose."""

    def problem(kind: ProblemKind, volume: Volume, message: str) -> views.Problem:
        return reporter(views.SubjectType.VOLUME, volume.id, volume.name)(kind, message)

    records = context.records
    for store in all_stores(records):
        state, why = store_state(context, store)
        is_partly_up = not all(map(is_stopped, store.volumes(records)))
        what = f"object store {store.name}"
        if state is views.StoreState.FAILED or (state is views.StoreState.STOPPED and is_partly_up):
            message = f"{what} does not answer: {why}"
            yield problem(ProblemKind.STORE_FAILED, store.index, message)
        elif state is views.StoreState.DELETING:
            if not context.running_jobs(JobKind.DELETE, subject=store.id):
                message = (
                    f"{what} is partly deleted; repeat `vastskyctl objects delete {store.name}`"
                )
                yield problem(ProblemKind.STORE_FAILED, store.index, message)
        elif state is views.StoreState.DEGRADED:
            message = f"{what} is degraded: {why}"
            yield problem(ProblemKind.STORE_DEGRADED, store.index, message)
        for each in () if store.settings.deleting else store.settings.sets:
            if each.deleting and not context.running_jobs(JobKind.DRAIN, subject=each.volume):
                again = f"vastskyctl objects set remove {store.name} {each.id}"
                message = f"set {each.id} of {what} is partly deleted; repeat `{again}`"
                volume = records.volumes.get(each.volume, store.index)
                yield problem(ProblemKind.STORE_DEGRADED, volume, message)
    for _, parts in sorted(records.indexes.store_parts.items()):
        for volume in (records.volumes[each] for each in sorted(parts)):
            if store_of(records, volume) is None:
                message = f"volume {volume.name} is a set of an object store whose index is missing"
                yield problem(ProblemKind.STORE_FAILED, volume, message)
            elif (report := service_report(context, volume)) and report.lacks_space:
                message = f"volume {volume.name} is nearly full; enlarge it with `volume grow`"
                yield problem(ProblemKind.STORE_LACKS_SPACE, volume, message)
