"""Records the cluster key's id, and checks requests for encrypted volumes."""

from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api.requests import SetKey
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.keys import CHOOSE_HINT, is_key_id, load_hint
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.ids import NodeId

_KEYS_NAMED_MAX = 5


def set_key(context: PlanningContext, request: SetKey) -> None:
    if not is_key_id(request.key_id):
        raise InvalidError("the key's id must be 16 hexadecimal digits in lower case")
    cluster, known = context.records.the_cluster(), _known_keys(context)
    if known and request.key_id not in known and not request.replace:
        raise ConflictError(
            f"this cluster uses key {', '.join(sorted(known)[:_KEYS_NAMED_MAX])}, not key"
            f" {request.key_id}",
            hint="load the cluster's key; `vastskyctl cluster key create --replace` gives new"
            " volumes another one",
        )
    is_first = not cluster.key_id and len(known) <= 1
    if cluster.key_id != request.key_id and (request.replace or is_first):
        context.records.update(cluster, key_id=request.key_id, key_choices=())
        message = f"new encrypted volumes use key {request.key_id} from now on"
        context.event(Severity.INFO, "key-set", cluster.id, message)


def _known_keys(context: PlanningContext) -> set[str]:
    used = {volume.key_id for volume in context.records.volumes.values()}
    cluster = context.records.the_cluster()
    return {*used, cluster.key_id, *cluster.key_choices} - {""}


def key_for_new_volume(context: PlanningContext) -> str:
    key_id = context.records.the_cluster().key_id
    if not key_id and len(_known_keys(context)) > 1:
        raise ConflictError("the cluster has several keys, and none is selected", hint=CHOOSE_HINT)
    if not key_id:
        raise ConflictError(
            "the cluster has no key for encrypted volumes",
            hint="create one with `vastskyctl cluster key create`, and run `vastskyctl cluster key"
            " load` on each head",
        )
    return key_id


def check_key(context: PlanningContext, volume: Volume, *heads: NodeId) -> None:
    """Raises ConflictError if one of the heads reports that it cannot unlock the volume. One that
    has not reported yet, as at boot, refuses the volume itself."""
    for head in heads if volume.key_id else ():
        status = context.node_status[head]
        if status.online and status.report is not None and not status.has_key_of(volume):
            raise ConflictError(
                f"volume {volume.name} is encrypted with key {volume.key_id}, which {head} lacks",
                hint=load_hint(head),
            )
