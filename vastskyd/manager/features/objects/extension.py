"""Registers object stores with the manager."""

from vastskyd.manager.features.objects import (
    commands,
    creation,
    guards,
    jobs,
    metrics,
    recovery,
    rules,
    state,
    views,
)
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import Extension, Phase
from vastskyd.model.api import requests

OBJECTS = Extension[PlanningContext](
    commands={
        requests.CreateStore: creation.create_store,
        requests.AdoptStore: creation.adopt_store,
        requests.SetStore: commands.set_store,
        requests.DeleteStore: commands.delete_store,
        requests.AddStoreKey: commands.add_key,
        requests.RemoveStoreKey: commands.remove_key,
        requests.AddStoreSet: creation.add_set,
        requests.SetStoreWeight: commands.set_weight,
        requests.RemoveStoreSet: commands.remove_set,
        requests.SetStoreSpread: commands.set_spread,
    },
    queries={requests.ListStores: views.list_stores},
    jobs=jobs.JOB_TYPES,
    rules={Phase.SERVICES: (rules.follow_stores,)},
    check_request=guards.check_stores,
    on_created=rules.attach_new_part,
    volume_spec=state.with_gateway,
    dependents=state.dependent_gateways,
    problems=views.store_problems,
    metrics={metrics.store_metrics: metrics.METRICS},
    recover_volume=recovery.recover_store,
    finish_recovery=recovery.settle_stores,
)
