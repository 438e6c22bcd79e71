"""Makes a volume follow a main volume."""

from vastskyd.manager.commands.settings import change_volume
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.members import followers_of
from vastskyd.manager.state.support import all_managers, check_cluster
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Severity
from vastskyd.model.errors import ConflictError
from vastskyd.model.state.capabilities import Capability


def set_follow(context: PlanningContext, request: requests.SetFollow) -> None:
    volume = context.records.volume(request.volume)
    if not request.main:
        context.records.update(volume, follows="")
        return
    main = context.records.volume(request.main)
    check_cluster(context, Capability.FOLLOWERS, also=all_managers(context))
    if main.follows or main.id == volume.id or followers_of(context.records, volume):
        raise ConflictError("a volume cannot both follow another and have followers")
    change_volume(context, volume, follows=main.repository, standby=main.standby)
    message = f"volume {volume.name} follows {main.name}"
    context.event(Severity.INFO, "standby-set", volume.id, message)
