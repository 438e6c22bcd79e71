"""Refuses the volume requests that would damage an object store."""

from vastskyd.manager.features.objects.state import Store, store_of
from vastskyd.manager.rules.deletion import check_deletion
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobKind, JobState
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import VolumeId

_REFUSED = (
    requests.CompactVolume,
    requests.DeleteVolume,
    requests.RenameVolume,
    requests.StopServing,
    requests.ServeVolume,
    requests.ServeMount,
    requests.ShareVolume,
)


def check_stores(context: PlanningContext, request: requests.ChangeRequest) -> None:
    if isinstance(request, requests.CancelJob):
        _check_cancel(context, request)
    if not isinstance(request, (*_REFUSED, requests.RollBackVolume)):
        return
    records, volume = context.records, context.records.find_volume(request.volume)
    store = None if volume is None else store_of(records, volume)
    if volume is None or store is None:
        return
    if isinstance(request, requests.DeleteVolume):
        check_deletion(context, volume)
    if not isinstance(request, requests.RollBackVolume):
        check_adopted(store)
        raise belongs_to(store, volume)
    if attached := [each.name for each in store.volumes(records) if each.user_attachment()]:
        raise ConflictError(
            f"volume {volume.name} belongs to object store {store.name}, which loses objects unless"
            " all its volumes are rolled back together",
            hint=f"detach {', '.join(attached)}; then roll back the index, and each set to a"
            " snapshot from the hour after the index's",
        )


def _check_cancel(context: PlanningContext, request: requests.CancelJob) -> None:
    job = context.records.jobs.get(request.job)
    if job is not None and job.kind is JobKind.CREATE and job.state is JobState.RUNNING:
        volume = context.records.volumes.get(VolumeId(job.subject))
        if volume is not None and (store := store_of(context.records, volume)) is not None:
            raise belongs_to(store, volume)


def check_adopted(store: Store) -> None:
    """Raises ConflictError while a volume of the store may hold other data."""
    if store.settings.adopted:
        names = ", ".join(each.name for each in store.settings.adopted)
        raise ConflictError(
            f"object store {store.name} has not finished adopting the volumes {names}",
            hint=f"`vastskyctl objects delete {store.name} --keep-volumes` gives them back",
        )


def belongs_to(store: Store, volume: Volume) -> ConflictError:
    own = store.set_on(volume.id)
    removal = f"`vastskyctl objects delete {store.name}`"
    if own is not None:
        removal = f"`vastskyctl objects set remove {store.name} {own.id}`"
    return ConflictError(
        f"volume {volume.name} belongs to object store {store.name}",
        hint=f"`vastskyctl volume detach {volume.name}` stops it, and {removal} deletes it",
    )
