"""Derives the manager's metrics of object stores. Their heads export the counters."""

from collections.abc import Callable

from vastskyd.manager.features.objects.state import all_stores
from vastskyd.manager.features.objects.status import store_state
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.metrics import Family, Metric, Series, Steps

STATE = Metric(
    "vastsky_store_state", "The object store's state; always 1", ("store", "store_id", "state")
)
WEIGHT = Metric(
    "vastsky_store_set_weight",
    "The set's share of new files; 0 while it is being added or removed",
    ("store", "store_id", "volume", "volume_id"),
)

METRICS = (STATE, WEIGHT)


def store_metrics(look: Callable[[], PlanningContext]) -> Steps:
    """Lists all stores and sets, because their numbers are limited."""
    states, weights = list[Series](), list[Series]()
    context = look()
    stores = {store.id: store for store in all_stores(context.records)}
    for store_id in tuple(stores):
        if (store := stores.get(store_id)) is None:
            continue
        states.append(((store.name, store.id, store_state(context, store)[0].value), 1))
        for each in store.settings.sets:
            if (volume := context.records.volumes.get(each.volume)) is not None:
                is_closed = each.joining or each.draining or each.deleting
                labels = (store.name, store.id, volume.name, volume.id)
                weights.append((labels, 0 if is_closed else each.weight))
        if (yield None):
            context = look()
            stores = {store.id: store for store in all_stores(context.records)}
    yield Family(STATE, states)
    yield Family(WEIGHT, weights)
