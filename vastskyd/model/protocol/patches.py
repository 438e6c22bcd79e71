"""Applies patches of a node's desired state, and computes patches of its reports."""

from collections.abc import Iterator, Mapping
from typing import TypeVar

from msgspec.structs import replace

from vastskyd.model.errors import ConflictError
from vastskyd.model.protocol.peer_requests import ApplyDesiredState, PatchDesiredState, PatchReport
from vastskyd.model.state.desired_state import NodeDesiredState
from vastskyd.model.state.reported_state import NodeReportedState

K = TypeVar("K")


def desired_after(old: NodeDesiredState | None, request: ApplyDesiredState) -> NodeDesiredState:
    """Returns the complete desired state. Raises ConflictError if `old` is not a patch's base."""
    new = request.desired
    if not isinstance(request, PatchDesiredState):
        return new
    if old is None or old.revision != request.base:
        raise ConflictError(f"the host lacks revision {request.base}")
    covered = {*request.extents, *request.volumes}
    extents = [*(e for e in old.storage.extents if e.id not in covered), *new.storage.extents]
    extents.sort(key=lambda each: (each.in_pool, each.disk, each.id))
    volumes = [*(v for v in old.head.volumes if v.id not in covered), *new.head.volumes]
    volumes.sort(key=lambda each: each.id)
    heads = {each.head for each in extents}
    known = {each.head: each for each in (*old.storage.servers, *new.storage.servers)}
    servers = tuple(known[head] for head in sorted(known) if head in heads)
    storage = replace(new.storage, extents=tuple(extents), servers=servers)
    return replace(new, storage=storage, head=replace(new.head, volumes=tuple(volumes)))


def report_patch(old: NodeReportedState, new: NodeReportedState) -> PatchReport:
    stored = {each.id: each for each in new.storage.extents}
    attached = {each.id: each for each in new.head.volumes}
    extents = tuple(changed_keys({each.id: each for each in old.storage.extents}, stored))
    volumes = tuple(changed_keys({each.id: each for each in old.head.volumes}, attached))
    storage = replace(new.storage, extents=tuple(stored[e] for e in extents if e in stored))
    head = replace(new.head, volumes=tuple(attached[v] for v in volumes if v in attached))
    report = replace(new, storage=storage, head=head)
    return PatchReport(report=report, base=old.sequence, extents=extents, volumes=volumes)


def changed_keys(before: Mapping[K, object], after: Mapping[K, object]) -> Iterator[K]:
    yield from (key for key, value in after.items() if before.get(key) != value)
    yield from (key for key in before if key not in after)
