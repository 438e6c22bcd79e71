"""Executes the requests for clones: new volumes with the contents of a volume or snapshot.

Each segment of a clone begins on a device in the source's pool, which the source's head exports,
and is copied from there like one that gets another layout (rules/legs/layout_changes.py). So the
clone can be used at once, and has every write when its own copies take over.
"""

import msgspec

from vastskyd.manager.commands.settings import check_guest_sectors, check_volume
from vastskyd.manager.commands.snapshots import check_space, check_steps, ensure_pool, get_snapshot
from vastskyd.manager.commands.transports import check_transport
from vastskyd.manager.rules.legs.copy_changes import missing_bytes
from vastskyd.manager.rules.pools.clones import with_clone, with_clone_segments
from vastskyd.manager.rules.pools.unreadable_clones import check_source
from vastskyd.manager.state.clones import check_copied
from vastskyd.manager.state.context import PlanningContext, placement_policy
from vastskyd.manager.state.encryption import check_formatted
from vastskyd.manager.state.groups.members import members_of
from vastskyd.manager.state.new_ids import new_volume_id
from vastskyd.manager.state.pools import (
    METADATA_MIN_BYTES,
    STEP_MIN_BYTES,
    PoolSpace,
    allocated,
    check_pool_size,
    is_thin,
    metadata_for,
    metadata_left_bytes,
    pool_report,
)
from vastskyd.manager.state.space.capacity import (
    VOLUME_MIN_BYTES,
    place_volume,
    rounded_size,
    wanted_copies,
)
from vastskyd.manager.state.space.geometry import count_enrolled
from vastskyd.manager.state.space.new_segments import check_thin_size, place_for
from vastskyd.manager.state.space.sector_sizes import sector_bytes
from vastskyd.manager.state.support import check_hosts, check_online_hosts
from vastskyd.manager.state.volumes import check_name_free, new_volume
from vastskyd.model.api.requests import CloneVolume
from vastskyd.model.clone_sources import source_disk
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.labels import changed_labels
from vastskyd.model.cluster.layouts import LAYOUTS, needs_alignment_check
from vastskyd.model.cluster.pools import CLONES_MAX, Pool
from vastskyd.model.cluster.records import DEFAULT_LAYOUT, Role, Volume, VolumeState
from vastskyd.model.cluster.volume_settings import INHERITED, values_of
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import volume_name
from vastskyd.model.state.capabilities import Capability
from vastskyd.model.units import GRAIN_BYTES, align_up, format_unrounded

_FIRST_EPOCH = 1
"""Marks a clone as already written, since it starts with its source's data."""
# Reported usage is rounded to a 128th of the pool, which is little from this share on.
_EXACT_FROM_SHARE = 8
# Thin metadata cannot be added later, and merged ranges may be much larger than the used space.
_METADATA_SHARE = 64
_OVERRIDES = ("shared", "disk_class", "local_copy", "cache")


def clone_volume(context: PlanningContext, request: CloneVolume) -> Job:
    """Records the clone, and returns the job that ends when it has been copied."""
    clone = add_clone(context, request)
    check_transport(context, clone.transport)
    context.new_volumes.append(clone.id)
    main, *followers = members_of(context.records, context.records.volume(request.volume))
    if followers and not request.snapshot:
        context.warnings.append(
            "clones of several members of a group match only if they are of one snapshot:"
            f" `vastskyctl snapshot create {main.name}`"
        )
    total_bytes = missing_bytes(context, clone)
    return context.start_job(JobKind.CLONE, clone.id, clone.name, total_bytes=total_bytes)


def add_clone(context: PlanningContext, request: CloneVolume, *, compacts: bool = False) -> Volume:
    """Records and returns the clone. If it `compacts` its source, it has the same layout even with
    one copy, and most of the source's pool may be unused."""
    source = context.records.volume(request.volume)
    name = volume_name(request.name)
    check_name_free(context, name)
    snapshot = get_snapshot(context, source.id, request.snapshot)[2] if request.snapshot else None
    check_online_hosts(context)
    check_copied(context, source, "be cloned")
    check_formatted(source, "be cloned")
    check_source(context, source, "" if snapshot is None else snapshot.name)
    heads = [node.id for node in context.records.nodes.values() if Role.HEAD in node.roles]
    heads = heads if source.attachment is None else [source.attachment.head]
    if not any(context.node_status[head].has(Capability.ALIGNMENT) for head in heads):
        check_hosts(context, Capability.ALIGNMENT, heads if needs_alignment_check(source) else ())
    source, pool = ensure_pool(context, source)
    check_steps(source, pool)
    _check_count(source, pool)
    if snapshot is None:
        check_space(context, source, pool, "be cloned")
    size_bytes = source.size_bytes if snapshot is None else snapshot.size_bytes
    clone = _new_clone(context, source, name, size_bytes, request.copies)
    if compacts:
        clone = msgspec.structs.replace(clone, layout=source.layout)
    clone = _with_options(context, source, clone, request)
    if request.copies:
        _check_enough_hosts(context, clone)
    space = PoolSpace(0, align_up(clone.size_bytes))
    if is_thin(source):
        if clone.size_bytes > size_bytes:
            check_pool_size(msgspec.structs.replace(clone, pool=pool), clone.usable_bytes)
            policy = placement_policy(context, clone.copies, clone.layout, key_id=clone.key_id)
            check_thin_size(clone.size_bytes, policy)
        space = _thin_space(context, source, pool, clone, sparse=compacts)
        own = Pool(device=0, last=0, mapped=True, unzeroed=True, block_bytes=pool.block_bytes)
        clone = msgspec.structs.replace(clone, pool=own)
    pool = with_clone(pool, pool.device if snapshot is None else snapshot.device, clone, space)
    context.records.update(source, pool=pool)
    disk = source_disk(source.id, pool.last)
    context.records.put(with_clone_segments(context, disk, clone, space))
    of = source.name if snapshot is None else f"{source.name}@{snapshot.name}"
    context.event(Severity.INFO, "volume-cloned", clone.id, f"volume {name} is a clone of {of}")
    return context.records.volumes[clone.id]


def _check_enough_hosts(context: PlanningContext, clone: Volume) -> None:
    """Raises a new volume's NoSpaceError. Only inherited copies may outnumber the hosts."""
    if count_enrolled(context, context.failure_domain, clone.copies) < clone.copies:
        policy = placement_policy(context, clone.copies, clone.layout)
        place_volume(align_up(clone.size_bytes), list(context.free_spaces()), policy)


def _with_options(
    context: PlanningContext, source: Volume, clone: Volume, request: CloneVolume
) -> Volume:
    """Returns the clone with its requested size and settings. A larger clone needs nothing else,
    because the device from which it is copied reads as zeros beyond the source's end."""
    for_guest, size_bytes = source.for_guest or request.for_guest, clone.size_bytes
    if request.size_bytes not in (0, clone.usable_bytes):
        size_bytes = rounded_size(request.size_bytes, clone.sector_bytes, for_guest=for_guest)
        size_bytes += clone.header_bytes
    if size_bytes < clone.size_bytes:
        size = format_unrounded(clone.usable_bytes)
        raise ConflictError(
            f"the source has {size}, and its clone cannot be smaller",
            hint="specify a larger size, or none",
        )
    if for_guest and not source.for_guest:
        check_guest_sectors(context, source)
    labels = changed_labels((), request.labels)
    near = context.records.node(request.near).id if request.near else None
    given = {k: value for k, value in values_of(request, _OVERRIDES).items() if value is not None}
    clone = msgspec.structs.replace(
        clone, size_bytes=size_bytes, labels=labels, for_guest=for_guest, home=near, **given
    )
    check_volume(context, clone, given)
    return clone


def _thin_space(
    context: PlanningContext, source: Volume, pool: Pool, clone: Volume, *, sparse: bool
) -> PoolSpace:
    """Returns the first space of a thin clone's pool. Raises NoSpaceError if the clone may not fit.

    All of that space is copied, so it includes none that is free. Unless the source's usage shows
    how much is mapped, the clone starts too small, and its source's head reports what it needs
    (rules/pools/clones.py).
    """
    report, pool_bytes = pool_report(context, source), allocated(source.segments).data_bytes
    used_bytes = align_up(
        min(clone.size_bytes, source.size_bytes, report.used_bytes if report else pool_bytes)
    )
    whole_bytes = min(metadata_for(clone.size_bytes, pool.block_bytes), metadata_left_bytes(()))
    metadata_bytes = min(align_up(used_bytes // _METADATA_SHARE), whole_bytes)
    metadata_bytes = max(METADATA_MIN_BYTES, metadata_bytes)
    most_bytes = min(clone.size_bytes, used_bytes + STEP_MIN_BYTES)
    place_for(context, clone, metadata_bytes + (0 if sparse else most_bytes))
    is_alone = not (pool.snapshots or pool.clones or pool.backups or pool.steps)
    is_exact = report is not None and is_alone and used_bytes >= pool_bytes // _EXACT_FROM_SHARE
    return PoolSpace(metadata_bytes, max(GRAIN_BYTES, used_bytes if is_exact else 0))


def _check_count(source: Volume, pool: Pool) -> None:
    if len(pool.clones) >= CLONES_MAX:
        raise ConflictError(
            f"{CLONES_MAX} clones are being copied from volume {source.name}, which is the maximum",
            hint="wait for one: `vastskyctl job list --running` shows their jobs",
        )


def _new_clone(
    context: PlanningContext, source: Volume, name: str, size_bytes: int, copies: int
) -> Volume:
    """Returns the clone's record. It has its source's parity unless `copies` is specified."""
    count, layout = source.copies, source.layout
    if copies or not LAYOUTS[layout].parity_legs:
        wanted = layout if LAYOUTS[layout].mirrored else DEFAULT_LAYOUT
        count, layout = wanted_copies(max(size_bytes, VOLUME_MIN_BYTES), copies or count, wanted)
    return new_volume(
        context,
        values_of(source, INHERITED),
        id=new_volume_id(context),
        name=name,
        size_bytes=size_bytes,
        copies=count,
        layout=layout,
        state=VolumeState.AVAILABLE,
        epoch=_FIRST_EPOCH,
        sector_bytes=sector_bytes(context, source),
        auto_legs=source.auto_legs and not copies,
        exported=source.has_initiator_data,
    )
