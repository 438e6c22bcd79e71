"""Applies patches of a node's desired state, and computes patches of its reports."""

from operator import attrgetter

from msgspec.structs import replace

from vastskyd.model.changes import by_id, changed_keys, without
from vastskyd.model.errors import ConflictError
from vastskyd.model.protocol.peer_requests import ApplyDesiredState, PatchDesiredState, PatchReport
from vastskyd.model.state.desired_state import NodeDesiredState
from vastskyd.model.state.reported_state import NodeReportedState


def desired_after(old: NodeDesiredState | None, request: ApplyDesiredState) -> NodeDesiredState:
    """Returns the complete desired state. Raises ConflictError if `old` is not a patch's base."""
    new = request.desired
    if not isinstance(request, PatchDesiredState):
        return new
    if old is None or old.revision != request.base:
        raise ConflictError(f"the host lacks revision {request.base}")
    extents = [*without(by_id(old.storage.extents), request.extents).values(), *new.storage.extents]
    extents.sort(key=attrgetter("in_pool", "disk", "id"))
    volumes = [*without(by_id(old.head.volumes), request.volumes).values(), *new.head.volumes]
    volumes.sort(key=attrgetter("id"))
    heads = set(map(attrgetter("head"), (*extents, *new.storage.servers)))
    known = {each.head: each for each in (*old.storage.servers, *new.storage.servers)}
    servers = tuple(known[head] for head in sorted(known) if head in heads)
    storage = replace(new.storage, extents=tuple(extents), servers=servers)
    return replace(new, storage=storage, head=replace(new.head, volumes=tuple(volumes)))


def report_patch(old: NodeReportedState, new: NodeReportedState) -> PatchReport:
    stored, attached = by_id(new.storage.extents), by_id(new.head.volumes)
    extents = tuple(changed_keys(by_id(old.storage.extents), stored))
    volumes = tuple(changed_keys(by_id(old.head.volumes), attached))
    storage = replace(new.storage, extents=tuple(stored[e] for e in extents if e in stored))
    head = replace(new.head, volumes=tuple(attached[v] for v in volumes if v in attached))
    report = replace(new, storage=storage, head=head)
    return PatchReport(report=report, base=old.sequence, extents=extents, volumes=volumes)
