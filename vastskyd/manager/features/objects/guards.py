"""Explains why an object store rules out a request (see features/restrictions.py)."""

from vastskyd.manager.features.objects.state import Store, store_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobKind, JobState
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import VolumeId


def check_stores(context: PlanningContext, request: requests.ChangeRequest) -> None:
    """Refuses to cancel the creation of a store's volume, which would delete it."""
    job = context.records.jobs.get(request.job) if isinstance(request, requests.CancelJob) else None
    if job is not None and job.kind is JobKind.CREATE and job.state is JobState.RUNNING:
        volume = context.records.volumes.get(VolumeId(job.subject))
        if volume is not None and (store := store_of(context.records, volume)) is not None:
            raise _belongs_to(store, volume)


def in_store(context: PlanningContext, volume: Volume) -> ConflictError | None:
    if (store := store_of(context.records, volume)) is None:
        return None
    return _adopting(store) if store.settings.adopted else _belongs_to(store, volume)


def in_attached_store(context: PlanningContext, volume: Volume) -> ConflictError | None:
    records, store = context.records, store_of(context.records, volume)
    if store is None:
        return None
    if attached := [each.name for each in store.volumes(records) if each.user_attachment()]:
        return ConflictError(
            f"volume {volume.name} belongs to object store {store.name}, which loses objects unless"
            " all its volumes are rolled back together",
            hint=f"detach {', '.join(attached)}; then roll back the index, and each set to a"
            " snapshot from the hour after the index's",
        )
    return None


def dependent_parts(context: PlanningContext, volume: Volume) -> list[Volume]:
    """Returns the volumes of a store that lose objects with this one: a set's index, which stands
    for the whole store, or all sets of an index."""
    if (store := store_of(context.records, volume)) is None:
        return []
    return store.volumes(context.records) if volume.id == store.id else [store.index]


def check_adopted(store: Store) -> None:
    """Raises ConflictError while a volume of the store may hold other data."""
    if store.settings.adopted:
        raise _adopting(store)


def _adopting(store: Store) -> ConflictError:
    names = ", ".join(each.name for each in store.settings.adopted)
    return ConflictError(
        f"object store {store.name} has not finished adopting the volumes {names}",
        hint=f"`vastskyctl objects delete {store.name} --keep-volumes` gives them back",
    )


def _belongs_to(store: Store, volume: Volume) -> ConflictError:
    own = store.set_on(volume.id)
    removal = f"`vastskyctl objects delete {store.name}`"
    if own is not None:
        removal = f"`vastskyctl objects set remove {store.name} {own.id}`"
    return ConflictError(
        f"volume {volume.name} belongs to object store {store.name}",
        hint=f"`vastskyctl volume detach {volume.name}` stops it, and {removal} deletes it",
    )
