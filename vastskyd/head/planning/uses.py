"""Plans the devices of a shared volume on a host that uses it.

Programs open a linear or dm-crypt device, which is stacked on a link. The link has one path: the
volume's base on its head, and elsewhere a connection to it. While that path fails, the link queues
the I/O.
"""

from collections.abc import Container

import msgspec

from vastskyd.head.planning.actions import (
    DeviceAction,
    Disconnect,
    EndWriters,
    RenameVolume,
    UnmapVolume,
)
from vastskyd.head.planning.encryption import MapCrypt, plan_crypt
from vastskyd.head.planning.observed import (
    ObservedDevices,
    ObservedLink,
    ObservedUse,
    ObservedVolume,
)
from vastskyd.head.planning.use_actions import (
    CreateUse,
    FailLink,
    MapUse,
    PassErrors,
    ReloadLink,
    ReloadUse,
    RemoveLink,
    RetryLink,
    SetUpLink,
    SuspendLink,
)
from vastskyd.model.cluster.keys import HEADER_BYTES
from vastskyd.model.device_names import PathName, parse_volume_dm_name, volume_dm_name
from vastskyd.model.state.desired_state import VolumeSpec
from vastskyd.model.state.use_state import UseCondition, UseSpec, UseStatus
from vastskyd.ports.crypt import CryptTable
from vastskyd.ports.transport import LegPath

_Path = LegPath | ObservedVolume
Connection = tuple[str, PathName]
"""A connection's device and name."""


class Reconnect(msgspec.Struct, frozen=True):
    """Asks the head for a new export of at least `least_bytes`, and connects to it."""

    turn: int
    least_bytes: int = 0


class UsePlan(msgspec.Struct, frozen=True):
    actions: tuple[DeviceAction, ...]
    status: UseStatus
    reconnect: Reconnect | None = None


def base_for_uses(spec: VolumeSpec, observed: ObservedDevices) -> ObservedVolume | None:
    """Returns the device of a head that its own link and its export servers use. None while the
    volume is not ready, or is leaving this head."""
    base = observed.volumes.get(spec.id)
    if base is None or not (spec.shared and spec.attached and base.is_base):
        return None
    return base if observed.epochs(spec.id) == {spec.epoch} else None


def missing_flushes(seen: ObservedUse, base: ObservedVolume | None) -> set[str]:
    """Returns those of the base and the link whose flushes the use's next device above drops."""
    if seen.link is None or seen.top is None:
        return set()
    below = (seen.link, base) if base and seen.link.uses(base.device) else (seen.link,)
    return {each.device for each in below if each.misses_flushes}


def plan_use(
    spec: UseSpec,
    seen: ObservedUse,
    base: ObservedVolume | None,
    cut: Container[Connection],
    *,
    has_retried: bool = False,
    is_paused: bool = False,
    users: tuple[str, ...] = (),
    reloads: Container[str] = (),
) -> UsePlan:
    """Plans the next actions. `base` is given on the head, and `cut` are the connections that were
    disconnected. `has_retried`: the path has recently returned an error. `is_paused`: the base
    may fail read-ahead. `users` had the device open when a detach was last tried. `reloads`
    are the `missing_flushes` that still need a reload."""
    link, top = seen.link, seen.top
    is_broken = link is not None and not link.path
    if is_broken or (top is None and not spec.attached):
        removal = plan_removal(seen, cut, force=is_broken)
        leaving = UseCondition.DETACHING if removal else UseCondition.GONE
        condition = UseCondition.ATTACHING if spec.attached else leaving
        return UsePlan(removal, _status(spec, seen, condition))
    path = choose_path(spec, seen, base)
    actions = _disconnect(seen, cut, keep=path)
    if path is not None:
        actions += _plan_link(spec, seen, path, has_retried=has_retried, is_paused=is_paused)
    elif link is not None and link.queues_io and not link.suspended and _has_dead_path(seen, link):
        actions.append(SuspendLink(seen.name.link()))
    works = link is not None and path is not None and link.works_through(path.device)
    if not spec.attached and top is not None:
        actions.append(UnmapVolume(top.dm_name, force=False))
    elif link is not None and works and not actions:
        actions += _plan_top(spec, seen, link)
        if path is not None and not (actions or is_paused):  # a reload waits for I/O in flight
            actions += _plan_reload(spec, seen, link, path, reloads)
    status = _status(spec, seen, _condition(spec, top, users, works=works), users)
    return UsePlan(tuple(actions), status, _reconnect(spec, seen, path))


def choose_path(spec: UseSpec, seen: ObservedUse, base: ObservedVolume | None) -> _Path | None:
    """Returns the path that the link should have, or None if there is none yet.

    The link resends unanswered writes, whose first attempt must not complete later. A base of a
    later epoch exists only after the earlier head was fenced. Within an epoch, the head has waited
    for the requests of all earlier connections before it allowed a new one.
    """
    if base is not None and base.epoch == spec.epoch:
        return base
    live = (path for path in seen.paths if path.alive and path.name.epoch == spec.epoch)
    return max(live, key=lambda path: path.name.turn, default=None)


def plan_removal(
    seen: ObservedUse, cut: Container[Connection] = (), *, force: bool
) -> tuple[DeviceAction, ...]:
    """Returns the actions that remove the topmost devices. With `force`, the writers are killed and
    queued I/O fails, as on a fenced head."""
    top, link = seen.top, seen.link
    if top is not None and not force:
        return (UnmapVolume(top.dm_name, force=False),)
    if top is not None:
        failed = () if link is None else (FailLink(seen.name.link()),)
        killed = EndWriters(top.dm_name)
        return (killed, *_disconnect(seen, cut), *failed, UnmapVolume(top.dm_name, force=True))
    return (*_disconnect(seen, cut), *(() if link is None else (RemoveLink(seen.name.link()),)))


def _disconnect(
    seen: ObservedUse, cut: Container[Connection], keep: _Path | None = None
) -> list[DeviceAction]:
    """Requests on a connection have no timeout, so only this returns them to the link's queue."""
    others = (path for path in seen.paths if path != keep)
    return [Disconnect(path.device) for path in others if (path.device, path.name) not in cut]


def _has_dead_path(seen: ObservedUse, link: ObservedLink) -> bool:
    return any(link.uses(path.device) and not path.alive for path in seen.paths)


def _plan_link(
    spec: UseSpec, seen: ObservedUse, path: _Path, *, has_retried: bool, is_paused: bool
) -> list[DeviceAction]:
    """Sets up or retries the link. A path that fails again although it is connected has returned an
    error of the volume itself, which programs have to see."""
    link, name = seen.link, seen.name.link()
    size_bytes = max(min(spec.size_bytes, path.size_bytes), link.size_bytes if link else 0)
    if (
        link is None
        or link.suspended
        or not (link.uses(path.device) and link.queues_io and link.size_bytes == size_bytes)
    ):
        return [SetUpLink(name, path.device, size_bytes)]
    if link.failed and not is_paused:
        return [PassErrors(name) if has_retried else RetryLink(name)]
    return []


def _plan_reload(
    spec: UseSpec, seen: ObservedUse, link: ObservedLink, path: _Path, reloads: Container[str]
) -> list[DeviceAction]:
    """Reloads the lowest device that drops flushes, so that it inherits the cache flags."""
    if path.device in reloads:
        return [ReloadLink(seen.name.link(), path.device, link.size_bytes)]
    if link.device in reloads:
        return [ReloadUse(link.device, each) for each in _plan_top(spec, seen, link, reload=True)]
    return []


def _plan_top(
    spec: UseSpec, seen: ObservedUse, link: ObservedLink, *, reload: bool = False
) -> list[DeviceAction]:
    top, dm_name = seen.top, volume_dm_name(spec.name)
    for_guest = (top or spec).for_guest
    if spec.crypt is not None:
        size_bytes = link.size_bytes - HEADER_BYTES
        # The head refuses discards unless the volume has a pool.
        table = CryptTable(link.device, size_bytes, spec.crypt.key_id, discards=True)
        wanted = MapCrypt(dm_name, seen.name.dm_uuid(for_guest=for_guest), table)
        mapped = None if top is None or top.broken_off else top
        return plan_crypt(spec.crypt, wanted, mapped, reload=reload)
    if top is not None and top.dm_name != dm_name:
        return [RenameVolume(top.dm_name, dm_name)]
    if top is None or top.broken_off or not top.usable:
        return [CreateUse(seen.name, dm_name, link.device, link.size_bytes, for_guest)]
    if reload or top.suspended or top.size_bytes != link.size_bytes:
        return [MapUse(seen.name, dm_name, link.device, link.size_bytes, for_guest)]
    return []


def _reconnect(spec: UseSpec, seen: ObservedUse, path: _Path | None) -> Reconnect | None:
    """Returns the connection to open, if any. Growth needs one: an export's size is fixed."""
    turn = 1 + max((each.name.turn for each in seen.paths), default=0)
    if not spec.addresses or isinstance(path, ObservedVolume):
        return None
    if path is None:
        return Reconnect(turn)
    return Reconnect(turn, spec.size_bytes) if path.size_bytes < spec.size_bytes else None


def _condition(
    spec: UseSpec, top: ObservedVolume | None, users: tuple[str, ...], *, works: bool
) -> UseCondition:
    if not spec.attached:
        return UseCondition.IN_USE if users else UseCondition.DETACHING
    if top is None or top.broken_off or not top.usable:
        return UseCondition.ATTACHING
    return UseCondition.ACTIVE if works else UseCondition.WAITING


def _status(
    spec: UseSpec, seen: ObservedUse, condition: UseCondition, users: tuple[str, ...] = ()
) -> UseStatus:
    size_bytes = 0 if seen.top is None else seen.top.size_bytes
    return UseStatus(
        volume=spec.volume,
        number=spec.number,
        epoch=spec.epoch,
        condition=condition,
        size_bytes=size_bytes + (HEADER_BYTES if spec.crypt and size_bytes else 0),
        users=users,
        name="" if seen.top is None else parse_volume_dm_name(seen.top.dm_name),
    )
