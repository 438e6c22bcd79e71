"""Refuses the requests that would separate the members of a group."""

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.combinations import (
    leave_command,
    missing_followers_hint,
)
from vastskyd.manager.state.groups.members import (
    destination_of,
    followers_of,
    is_follower,
    main_of,
)
from vastskyd.manager.state.services import how_to_detach
from vastskyd.model.api import requests as r
from vastskyd.model.api.classification import covers_followers
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import BusyError, ConflictError


def check_request(context: PlanningContext, request: r.ChangeRequest) -> None:
    records = context.records
    if isinstance(request, r.CreateSnapshotGroup):
        for each in filter(None, map(records.find_volume, request.volumes)):
            _check_complete(context, request, each)
    if (volume := records.find_volume(getattr(request, "volume", ""))) is None:
        return
    _check_complete(context, request, volume)
    if main := main_of(records, volume):
        _check_follower(request, volume, main)
    elif followers := followers_of(records, volume):
        _check_main(context, request, volume, followers)


def _check_complete(context: PlanningContext, request: r.ChangeRequest, volume: Volume) -> None:
    """Refuses to take the members that a recovery has found for the whole group."""
    instants = r.CreateSnapshot | r.CreateSnapshotGroup | r.RollBackVolume | r.CreateBackup
    if not (isinstance(request, instants) and covers_followers(request)):
        return
    alone = "; or use --alone" if isinstance(request, r.CreateSnapshot | r.RollBackVolume) else ""
    if volume.missing_followers:
        raise ConflictError(
            f"volume {volume.name} is missing {len(volume.missing_followers)} of its followers",
            hint=missing_followers_hint(volume) + alone,
        )
    lacks_main = is_follower(volume) and main_of(context.records, volume) is None
    if lacks_main and isinstance(request, r.RollBackVolume):
        raise ConflictError(
            f"volume {volume.name} follows a missing volume, which would not be rolled back",
            hint=f"bring its hosts or disks back, or run {leave_command(volume)}{alone}",
        )


def _check_follower(request: r.ChangeRequest, volume: Volume, main: Volume) -> None:
    if instead := _main_request(request, volume, main):
        raise ConflictError(
            f"volume {volume.name} follows {main.name}",
            hint=f"{instead} instead, or run {leave_command(volume)}",
        )
    needs_detach = isinstance(request, r.CompactVolume | r.DeleteVolume | r.ReplaceVolume)
    if needs_detach and not volume.shared and (head := destination_of(main)):
        raise BusyError(
            f"volume {volume.name} follows {main.name}, which is attached on {head}",
            hint=detach_hint(volume, main),
        )


def _main_request(request: r.ChangeRequest, volume: Volume, main: Volume) -> str:
    """Returns what to do with the main volume instead; empty if the follower may be asked. Shared
    volumes follow their users, and only fail over together."""
    head = destination_of(main)
    is_bound = head is not None and not volume.shared
    match request:
        case r.SetStandby() if request.heads != main.standby:
            return f"set the standby heads of {main.name}"
        case r.SetFailback(failback=True):
            return f"set the failback of {main.name}"
        case r.FailoverVolume() if head:
            return f"fail over {main.name}"
        case r.MoveVolume() if is_bound:
            return f"move {main.name}"
        case r.AttachVolume() if is_bound and request.head != head:
            return f"move {main.name} from {head}"
        case r.DetachVolume() if is_bound and (on := volume.user_attachment()):
            return f"detach {main.name}" if request.head in ("", on.head) else ""
    return ""


def detach_hint(follower: Volume, main: Volume) -> str:
    return f"run `vastskyctl volume detach {main.name}` or {leave_command(follower)} first"


def _check_main(
    context: PlanningContext, request: r.ChangeRequest, main: Volume, followers: list[Volume]
) -> None:
    if isinstance(request, r.AttachVolume) and not (main.shared or destination_of(main)):
        for each in followers:
            head = destination_of(each)
            if head and head != request.head and context.node_status[head].online:
                raise BusyError(
                    f"volume {each.name} follows {main.name}, and is attached on {head}",
                    hint=f"{how_to_detach(each)} first: `vastskyctl volume detach {each.name}`; or"
                    f" attach {main.name} on {head}",
                )
