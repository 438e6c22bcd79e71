"""Changes and deletes object stores. Their jobs are driven by rules.py."""

import math

import msgspec

from vastskyd.manager.commands.service_checks import check_networks, checked_address
from vastskyd.manager.commands.volumes import without_lost_head
from vastskyd.manager.features.objects.certificates import renew_certificate
from vastskyd.manager.features.objects.creation import (
    changeable_store,
    check_locations,
    check_not_releasing,
    checked_url,
)
from vastskyd.manager.features.objects.guards import check_adopted
from vastskyd.manager.features.objects.removal import (
    begin_deletion,
    begin_release,
    begin_set_deletion,
    drain_job,
)
from vastskyd.manager.features.objects.rules import start_revocation, start_store_job
from vastskyd.manager.features.objects.state import (
    Store,
    find_store,
    head_of,
    put_set,
    put_settings,
    writable_locations,
)
from vastskyd.manager.rules.deletion import check_deletion, check_no_clones
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import unreachable_hint
from vastskyd.manager.state.services import is_stopped
from vastskyd.model.api import requests
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.objects import checks as store_checks
from vastskyd.model.cluster.objects.services import Spread
from vastskyd.model.cluster.objects.stores import StoreKey, StoreSet
from vastskyd.model.cluster.records import Volume
from vastskyd.model.cluster.shares import nfs_network
from vastskyd.model.errors import (
    CancelledError,
    ConflictError,
    ExistsError,
    InvalidError,
    NotFoundError,
    UnreachableError,
)

_VERSION_NAME_MAX_BYTES = 1024
_TIME_MAX_S = 2.0**35


def set_store(context: PlanningContext, request: requests.SetStore) -> Job:
    store = changeable_store(context, request.store)
    changes: dict[str, object] = {}
    if request.address and store.index.serving is not None:
        address = checked_address(context, store.index, request.address)
        serving = msgspec.structs.replace(store.index.serving, address=address)
        index = msgspec.structs.replace(store.index, serving=serving)
        check_networks(context, index)
        context.records.put(index)
    if request.dns_names is not None:
        check = store_checks.dns_name
        changes["dns_names"] = store_checks.checked_list(request.dns_names, check, "DNS names")
    if request.locations is not None:
        changes["locations"] = check_locations(request.locations)
        if request.locations > store.settings.locations:
            _check_writable(store, store.settings.sets, request.locations)
    if request.index_url not in ("", store.settings.index_url):
        if not store.settings.index_url:
            raise ConflictError(
                f"object store {store.name} has its own index, which cannot be replaced",
                hint="create another store, and copy the objects with an S3 client",
            )
        changes["index_url"] = checked_url(context, store.id, request.index_url)
    if request.reclaim:
        changes["reclaimed_ms"] = int(context.wall_s * 1000)
    changed = put_settings(context, store, **changes)
    if changed != store:
        changed = renew_certificate(context, changed, exact=True)
    return _changed(context, store, changed, "has new settings")


def _changed(context: PlanningContext, old: Store, new: Store, what: str) -> Job:
    if new != old:
        context.event(Severity.INFO, "store-changed", new.id, f"object store {new.name} {what}")
    is_restricted = not set(old.settings.keys) <= set(new.settings.keys) or (
        old.settings.spread not in (None, new.settings.spread)
    )
    return (start_revocation if is_restricted else start_store_job)(context, new)


def delete_store(context: PlanningContext, request: requests.DeleteStore) -> Job:
    if request.keep_volumes:
        return _release_store(context, changeable_store(context, request.store))
    store = find_store(context.records, request.store)
    for job in context.running_jobs(JobKind.DELETE, subject=store.id):
        return job
    check_not_releasing(store)
    check_adopted(store)
    volumes = store.volumes(context.records)
    for volume in volumes:
        check_no_clones(context, volume)
        check_deletion(context, volume)
        _check_reachable(context, store, without_lost_head(context, volume))
    put_settings(context, store, deleting=True)
    for volume in volumes:
        for job in context.running_jobs(JobKind.DRAIN, subject=volume.id):
            context.fail_job(job, ConflictError(f"object store {store.name} is being deleted"))
        begin_deletion(context, context.records.volumes[volume.id])
    return context.start_job(JobKind.DELETE, store.id, store.name)


def _release_store(context: PlanningContext, store: Store) -> Job:
    for volume in store.volumes(context.records):
        _check_reachable(context, store, without_lost_head(context, volume))
    job = context.start_job(JobKind.STORE, store.id, store.name)
    begin_release(context, store, job)
    return job


def _check_reachable(context: PlanningContext, store: Store, volume: Volume) -> None:
    if (head := head_of(volume)) is not None and not context.node_status[head].online:
        raise UnreachableError(
            f"object store {store.name} cannot be deleted now: {head}, the head of volume"
            f" {volume.name}, is unreachable",
            hint=unreachable_hint(head),
        )


# --- keys ---------------------------------------------------------------------------------------


def add_key(context: PlanningContext, request: requests.AddStoreKey) -> Job:
    store = changeable_store(context, request.store)
    if request.append_only and request.read_only:
        raise InvalidError("a key is either read-only or append-only")
    key = StoreKey(
        name=store_checks.key_name(request.name),
        id=store_checks.key_id(request.key_id),
        secret=store_checks.key_secret(request.secret),
        read_only=request.read_only or request.append_only,
        append_only=request.append_only,
        buckets=store_checks.checked_list(request.buckets, store_checks.bucket_name, "buckets"),
        created_s=context.wall_s,
    )
    for other in store.settings.keys:
        if taken := {key.name, key.id} & {other.name, other.id}:
            raise ExistsError(
                f"object store {store.name} has a key {min(taken)} already",
                hint="choose another name, or remove that key first",
            )
    if len(store.settings.keys) >= store_checks.KEYS_MAX:
        raise ConflictError(
            f"an object store can have at most {store_checks.KEYS_MAX} keys",
            hint="remove keys that are not needed",
        )
    keys = tuple(sorted((*store.settings.keys, key), key=lambda each: each.name))
    changed = put_settings(context, store, keys=keys)
    return _changed(context, store, changed, f"has the new key {key.name}")


def remove_key(context: PlanningContext, request: requests.RemoveStoreKey) -> Job:
    store = changeable_store(context, request.store)
    keys = tuple(key for key in store.settings.keys if request.name not in (key.name, key.id))
    if keys == store.settings.keys:
        raise NotFoundError(
            f"object store {store.name} has no key {request.name[:128]}",
            hint=f"`vastskyctl objects key list {store.name}` shows its keys",
        )
    changed = put_settings(context, store, keys=keys)
    return _changed(context, store, changed, f"no longer has the key {request.name}")


# --- sets ---------------------------------------------------------------------------------------


def _find_set(store: Store, number: int) -> StoreSet:
    for each in store.settings.sets:
        if each.id == number:
            return each
    raise NotFoundError(
        f"object store {store.name} has no set {number}",
        hint=f"`vastskyctl objects show {store.name}` lists its sets",
    )


def _check_writable(store: Store, sets: tuple[StoreSet, ...], locations: int) -> None:
    found = len(writable_locations(sets))
    if found < locations:
        detail = f"only sets in {found} of {locations} locations" if found else "no set"
        raise ConflictError(
            f"{detail} of object store {store.name} would accept new files",
            hint=f"add a set{' in another rack' if found else ''} first: `vastskyctl objects set"
            f" add {store.name} SIZE`",
        )


def _check_spare(store: Store, old: StoreSet) -> None:
    others = tuple(each for each in store.settings.sets if each.id != old.id)
    _check_writable(store, others, store.settings.locations)


def set_weight(context: PlanningContext, request: requests.SetStoreWeight) -> Job:
    store = changeable_store(context, request.store)
    old, weight = _find_set(store, request.set_id), store_checks.set_weight(request.weight)
    if not weight and writable_locations((old,)):
        _check_spare(store, old)
    changed = stop_drain(context, store, old)
    changed = put_set(context, changed, _find_set(changed, old.id), weight=weight)
    return _changed(context, store, changed, f"has weight {weight} for set {old.id}")


def stop_drain(context: PlanningContext, store: Store, old: StoreSet) -> Store:
    if old.deleting:
        raise ConflictError(
            f"set {old.id} of object store {store.name} is being deleted already",
            hint=f"if that failed, repeat `vastskyctl objects set remove {store.name} {old.id}`",
        )
    for job in context.running_jobs(JobKind.DRAIN, subject=old.volume):
        context.fail_job(job, CancelledError("it was cancelled; files that have moved stay there"))
    return put_set(context, store, old, draining=False)


def remove_set(context: PlanningContext, request: requests.RemoveStoreSet) -> Job:
    store = changeable_store(context, request.store)
    old = _find_set(store, request.set_id)
    if not request.force:
        check_adopted(store)
    volume = context.records.volumes.get(old.volume)
    if volume is not None:
        check_no_clones(context, volume)
        check_deletion(context, volume)
    mount = volume and volume.serving and volume.serving.mount
    # Either flag shows that the set never got a file, but a database rebuild can revive one.
    is_empty = old.deleting or bool(old.joining and mount and mount.create)
    if is_empty or request.force:
        if volume is not None:
            without_lost_head(context, volume)
        if not is_empty:
            message = f"set {old.id} of object store {store.name} is removed by force"
            context.event(Severity.WARNING, "store-set-forced", store.id, message)
        return begin_set_deletion(context, store, old, forced=old.forced or not is_empty)
    if volume is None or is_stopped(volume):
        raise ConflictError(
            f"set {old.id} cannot be drained: its volume is {'detached' if volume else 'missing'}",
            hint="attach the volume; or, if it is lost, give up its objects with --force",
        )
    if not old.draining:
        _check_spare(store, old)
        message = f"object store {store.name} is draining set {old.id}"
        context.event(Severity.INFO, "store-changed", store.id, message)
    return drain_job(context, put_set(context, store, old, draining=True), old)


# --- SpreadOSD ----------------------------------------------------------------------------------


def set_spread(context: PlanningContext, request: requests.SetStoreSpread) -> Job:
    store = changeable_store(context, request.store)
    spread = _spread(request)
    what = "no longer serves the SpreadOSD API"
    if spread is not None:
        what = (
            f"serves bucket {spread.bucket} without authentication to {' '.join(spread.networks)}"
        )
    return _changed(context, store, put_settings(context, store, spread=spread), what)


def _spread(request: requests.SetStoreSpread) -> Spread | None:
    is_past = bool(request.at_time_s or request.at_name)
    if not request.bucket:
        if request.networks or request.read_only or is_past:
            raise InvalidError("the SpreadOSD API needs a bucket")
        return None
    if not request.networks:
        raise InvalidError(
            "the SpreadOSD API has no authentication, so it needs a list of networks",
            hint="write for example --allow 192.0.2.0/24",
        )
    if request.at_time_s and request.at_name:
        raise InvalidError("a time and a version name cannot be combined")
    if not (math.isfinite(request.at_time_s) and 0 <= request.at_time_s < _TIME_MAX_S):
        raise InvalidError("the time is out of range")
    name = request.at_name
    if not name.isprintable() or len(name.encode()) > _VERSION_NAME_MAX_BYTES:
        raise InvalidError(f"a version name has up to {_VERSION_NAME_MAX_BYTES} bytes of text")
    return Spread(
        bucket=store_checks.bucket_name(request.bucket),
        networks=store_checks.checked_list(request.networks, nfs_network, "networks"),
        read_only=request.read_only or is_past,
        at_time=int(request.at_time_s) if request.at_time_s else None,
        at_name=name or None,
    )
