"""Defines the settings of a volume that its disks store for a rebuild of the manager's database."""

from typing import Final

import msgspec

from vastskyd.model.cluster.pools import SnapshotSchedule
from vastskyd.model.cluster.records import CacheMode, Volume
from vastskyd.model.cluster.serving import Serving
from vastskyd.model.cluster.stores import StoreSettings
from vastskyd.model.cluster.uses import Use, UseState
from vastskyd.model.ids import NodeId
from vastskyd.model.record import SparseRecord


class VolumeSettings(SparseRecord):
    """A copy of these members of `Volume`. The revision of segment 0 orders the copies; unlike a
    new counter, it is preserved by managers of older releases."""

    standby: tuple[NodeId, ...] = ()
    serving: Serving | None = None
    schedule: SnapshotSchedule | None = None
    store: StoreSettings | None = None
    labels: tuple[str, ...] = ()
    for_guest: bool = False
    auto_legs: bool = False
    disk_class: str = ""
    local_copy: bool = False
    home: NodeId | None = None
    cache: CacheMode = CacheMode.WRITE_THROUGH
    cached: bool = False
    shared: bool = False
    uses: tuple[Use, ...] = ()
    last_use: int = 0

    @property
    def grants_access(self) -> bool:
        """Whether they name clients or contain secrets."""
        return self.serving is not None or self.store is not None


_NONE: Final = VolumeSettings()


def settings_of(volume: Volume) -> VolumeSettings:
    schedule = volume.schedule
    has_cache = volume.cached or volume.cache is not _NONE.cache
    if volume.last_use or volume.shared:
        return _with_uses(volume)
    has_placement = volume.auto_legs or volume.disk_class or volume.local_copy
    is_plain = not (volume.standby or volume.serving or schedule or has_placement or has_cache)
    if is_plain and not (volume.labels or volume.for_guest):
        return _NONE
    return VolumeSettings(
        standby=volume.standby,
        serving=volume.serving,
        schedule=schedule and msgspec.structs.replace(schedule, failure=""),
        store=volume.store,
        labels=volume.labels,
        for_guest=volume.for_guest,
        auto_legs=volume.auto_legs,
        disk_class=volume.disk_class,
        local_copy=volume.local_copy,
        home=volume.home,
        cache=volume.cache,
        cached=volume.cached,
    )


def _with_uses(volume: Volume) -> VolumeSettings:
    """Uses that have access are recorded as attached, so their progress changes no disk."""
    uses = tuple(
        msgspec.structs.replace(use, state=UseState.ATTACHED) if use.has_access else use
        for use in volume.uses
    )
    others = settings_of(msgspec.structs.replace(volume, shared=False, last_use=0))
    return msgspec.structs.replace(
        others, shared=volume.shared, uses=uses, last_use=volume.last_use
    )


def with_settings_revision(old: Volume, new: Volume) -> Volume:
    """Returns the record that replaces `old`. If its settings differ, segment 0 gets a higher
    revision. The caller's copy may predate such an increase."""
    if not (old.segments and new.segments):
        return new
    revision = old.segments[0].revision + (settings_of(new) != settings_of(old))
    if new.segments[0].revision >= revision:
        return new
    first = msgspec.structs.replace(new.segments[0], revision=revision)
    return msgspec.structs.replace(new, segments=(first, *new.segments[1:]))
