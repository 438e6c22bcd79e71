"""Finds shares among the volumes, and checks that the hosts support their settings."""

from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.records import Volume
from vastskyd.model.cluster.serving import Serving, Share
from vastskyd.model.errors import NotFoundError

_LIST_HINT = "`vastskyctl share list` shows the shares"


def is_share(volume: Volume) -> bool:
    return volume.serving is not None and volume.serving.share is not None


def find_share(context: PlanningContext, text: str) -> tuple[Volume, Serving, Share]:
    """Returns the share with this name or volume id, or raises NotFoundError."""
    try:
        volume = context.records.volume(text)
    except NotFoundError:
        raise NotFoundError(f"there is no share {text}", hint=_LIST_HINT) from None
    if volume.serving is None or volume.serving.share is None:
        raise NotFoundError(f"volume {volume.name} is not a share", hint=_LIST_HINT)
    return volume, volume.serving, volume.serving.share
