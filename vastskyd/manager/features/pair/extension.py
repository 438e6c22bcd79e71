"""Adds the settings and the problems of a pair. manager/leadership/pair/ performs its work."""

from vastskyd.manager.features.pair import commands, metrics
from vastskyd.manager.features.pair.problems import pair_notes, pair_problems
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import Extension, Phase
from vastskyd.model.api import requests
from vastskyd.model.protocol.manager_requests import NoteFenced

PAIR = Extension[PlanningContext](
    commands={
        requests.SetStandbyManager: commands.set_standby_manager,
        requests.SetFenceDevices: commands.set_fence_devices,
        NoteFenced: commands.note_fenced,
    },
    rules={Phase.JOBS: (commands.end_obsolete_pair,)},
    after_request=lambda context, _: commands.end_obsolete_pair(context),
    problems=pair_problems,
    notes=pair_notes,
    metrics={metrics.pair_metrics: metrics.METRICS},
)
