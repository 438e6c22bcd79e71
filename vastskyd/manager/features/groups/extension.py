"""Adds the checks and the views of groups to the manager."""

from msgspec.structs import replace

from vastskyd.manager.features.groups import changes, guards, missing
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import Extension, Phase
from vastskyd.manager.state.groups.combinations import (
    missing_main_volumes,
)
from vastskyd.manager.state.groups.members import (
    followers_of,
    is_follower,
    main_of,
)
from vastskyd.model.api.views import VolumeView
from vastskyd.model.cluster.records import Volume


def _volume_view(context: PlanningContext, volume: Volume, view: VolumeView) -> VolumeView:
    if main := main_of(context.records, volume):
        return replace(view, follows=main.name)
    if is_follower(volume):
        notes = (view.message, "its main volume is missing")
        return replace(view, message="; ".join(filter(None, notes)))
    followers = followers_of(context.records, volume)
    return replace(view, followers=tuple(each.name for each in followers)) if followers else view


GROUPS = Extension[PlanningContext](
    rules={Phase.VOLUMES: (missing.record_followers,)},
    has_work=missing.has_outdated_followers,
    problems=missing.problems,
    check_request=guards.check_request,
    after_request=changes.after_request,
    volume_view=_volume_view,
    notes=lambda context: missing_main_volumes(context.records),
)
