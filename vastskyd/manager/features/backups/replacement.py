"""Executes the request to replace a volume with another one, such as its restored backup."""

from collections.abc import Iterator

from msgspec.structs import replace

from vastskyd.manager.commands.followers import as_follower, give_up_followers
from vastskyd.manager.commands.settings import check_volume
from vastskyd.manager.rules.deletion import check_deletion
from vastskyd.manager.rules.legs.bad_sectors import lost_note
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.combinations import (
    leave_command,
    main_name,
    missing_followers_hint,
)
from vastskyd.manager.state.groups.luns import is_export, with_stored_names
from vastskyd.manager.state.groups.members import followers_of, main_of, members_of
from vastskyd.manager.state.identities import inherited_plans, owner_of
from vastskyd.manager.state.new_ids import new_volume_id
from vastskyd.manager.state.pools import is_thin
from vastskyd.manager.state.space.geometry import full_copies
from vastskyd.manager.state.space.shortage import list_names
from vastskyd.manager.state.volumes import WAIT_HINT, check_created, check_detached, check_name_free
from vastskyd.model.api.requests import ReplaceVolume
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import Volume
from vastskyd.model.cluster.volume_settings import BACKED_UP, KEPT_BY_REPLACEMENT, values_of
from vastskyd.model.errors import BusyError, ConflictError, InvalidError
from vastskyd.model.ids import VolumeId
from vastskyd.model.units import MIB


def replace_volume(context: PlanningContext, request: ReplaceVolume) -> None:
    """If the replacement has followers, as a restored group has, they replace the volume's."""
    records = context.records
    old, new = map(records.volume, request.named_volumes())
    followers = followers_of(records, new) if old.id != new.id else []
    _check_missing(old, new, followers)
    if missing := old.missing_followers:
        old = give_up_followers(context, old)
    is_whole = bool(followers) or new.copy_of == old.repository
    pairs = _pair_followers(context, old, new, followers) if is_whole else []
    for each in pairs:
        part = ReplaceVolume(volume=each[0].id, replacement=each[1].id)
        for extension in context.extensions:
            extension.check_request(context, part)
        _replace(context, *each)
    heir = _replace(context, old, new)
    former_main = records.volumes[old.id]
    for former, _ in pairs:  # they stay a group, so that one request undoes the replacement
        members = {"follows": former_main.repository, "copy_of": former.repository}
        records.update(records.volumes[former.id], **members)
    if pairs:
        records.update(former_main, copy_of=old.repository)
    if not followers:
        context.warnings.extend(_group_notes(context, heir, new))
    for follower in followers:
        if records.volumes[follower.id].follows == new.repository:  # it had no counterpart
            records.put(as_follower(context, replace(follower, follows="", copy_of=""), heir))
            context.warn_always(_joining_note(follower, heir, missing))
            if is_export(heir) and not follower.serial:
                context.warn_always(
                    f"initiators will take volume {follower.name} for a new disk; to prevent that,"
                    " give it the --lun and --serial that the restore has printed"
                )


def _joining_note(follower: Volume, heir: Volume, missing: tuple[VolumeId, ...]) -> str:
    if follower.copy_of in missing:
        return (
            f"volume {follower.name} takes the place of a missing follower of {heir.name}; give it"
            f" that volume's name and mount before you attach {heir.name}"
        )
    return (
        f"volume {follower.name} replaces no volume, and follows {heir.name} under its own"
        " name; check that the application uses it"
    )


def _check_missing(old: Volume, new: Volume, followers: list[Volume]) -> None:
    """A follower that a recovery has missed would return with data of another time."""
    if new.missing_followers:
        raise ConflictError(
            f"volume {new.name} is missing {len(new.missing_followers)} of its followers",
            hint=missing_followers_hint(new),
        )
    if left := set(old.missing_followers).difference(each.copy_of for each in followers):
        raise ConflictError(
            f"{new.name} has no replacement for {len(left)} of the missing followers of {old.name}",
            hint=missing_followers_hint(old),
        )


def _pair_followers(
    context: PlanningContext, old: Volume, new: Volume, followers: list[Volume]
) -> list[tuple[Volume, Volume]]:
    """Returns each follower of the old volume with its replacement: the one that was restored from
    it, or else the one that is named as by a restore. For a copy of another group, only the names
    count."""
    if old.follows and followers:
        raise ConflictError(
            f"volume {new.name} is followed by {list_names(each.name for each in followers)}, and"
            " cannot replace a follower",
            hint=f"replace the main volume instead, or run {leave_command(followers[0])}",
        )
    originals = followers_of(context.records, old)
    by_name, by_identity = {}, dict[str, Volume]()
    is_own = new.copy_of in ("", old.repository)
    for each in followers:
        source = owner_of(context.records, each.copy_of) if is_own and each.copy_of else None
        if source is None:
            by_name[each.name.removeprefix(f"{new.name}-")] = each
        elif source.follows != old.repository:
            raise _departed_error(old, source, each)
        else:
            by_identity[source.id] = each
    pairs = []
    for each in originals:
        if (found := by_identity.get(each.id) or by_name.get(each.name)) is None:
            raise ConflictError(
                f"volume {each.name} follows {old.name}, but {new.name} has no follower"
                f" {new.name}-{each.name} to replace it",
                hint="give its replacement that name and --follow; to keep its data, which is of"
                f" another time: {leave_command(each)}",
            )
        pairs.append((each, found))
    return pairs


def _departed_error(old: Volume, source: Volume, copy: Volume) -> ConflictError:
    hint = f"to keep its data, which is of another time: {leave_command(copy)}"
    if not source.follows:  # otherwise the command would take it from another group
        join = f"vastskyctl volume set {source.name} --follow {old.name}"
        hint = f"to replace it too: `{join}`; {hint}"
    message = f"volume {copy.name} has the data of {source.name}, which does not follow {old.name}"
    return ConflictError(message, hint=hint)


def _replace(context: PlanningContext, old: Volume, new: Volume) -> Volume:
    _check(context, old, new)
    check_name_free(context, name := f"replaced-{old.id}")
    values = values_of(with_stored_names(context, old), KEPT_BY_REPLACEMENT)
    heir = replace(new, **values | {"identity": old.repository, "backups": inherited_plans(old)})
    check_volume(context, heir, [each for each in values if values[each] != getattr(new, each)])
    for extension in context.extensions:
        extension.on_deleted(context, new)  # its own backups remain under its former identity
    stopped = replace(old, name=name, serving=None, schedule=None, backups=(), follows="")
    stopped = replace(stopped, exported=old.has_initiator_data)
    identity = new_volume_id(context)
    # It gives up its serial number too, so that it can be exported beside its successor.
    context.records.update(stopped, identity=identity, given_up=(), serial=heir.serial and identity)
    heir = context.records.update(heir, copy_of="")
    if new.lost_ranges:
        context.warn_always(lost_note(replace(new, name=old.name)))
    context.warnings.extend(_losses(old, new))
    message = f"volume {new.name} has replaced volume {old.name}, which remains as {name}"
    context.event(Severity.INFO, "volume-renamed", new.id, message)
    return heir


def _losses(old: Volume, new: Volume) -> Iterator[str]:
    """Yields what the replacement lacks, with the commands that restore it."""
    name = old.name
    if full_copies(new.layout, new.copies) < full_copies(old.layout, old.copies):
        count = "--legs" if LAYOUTS[old.layout].parity_legs else "--copies"
        command = f"vastskyctl volume set {name} --layout {old.layout} {count} {old.copies}"
        yield f"volume {name} has less redundancy than before; to restore it: `{command}`"
    if new.usable_bytes < old.usable_bytes:
        size = old.usable_bytes if old.usable_bytes % MIB else f"{old.usable_bytes // MIB}M"
        command = f"vastskyctl volume grow {name} {size}"
        yield f"volume {name} is smaller than before; to restore its size: `{command}`"
    if is_thin(new) and not is_thin(old):
        yield f"volume {name} is thin from now on, so its space is no longer reserved"
    if any(plan.schedule for plan in new.backups) and not any(p.schedule for p in old.backups):
        command = f"vastskyctl backup schedule {name} --every TIME"
        yield f"the data of volume {new.name} is no longer backed up; to continue: `{command}`"


def _group_notes(context: PlanningContext, heir: Volume, new: Volume) -> Iterator[str]:
    records = context.records
    if new.follows and new.follows != heir.follows:
        yield f"volume {new.name} no longer follows {main_name(records, new)}"
    others = [each.name for each in members_of(records, heir) if each.id != heir.id]
    if heir.follows and main_of(records, heir) is None:
        others.append(main_name(records, heir))
    if others:
        yield (
            f"volume {heir.name} forms a group with {list_names(others)}; all members must have"
            " data of the same time before the group is attached"
        )


def _check(context: PlanningContext, old: Volume, new: Volume) -> None:
    if old.id == new.id:
        raise InvalidError(f"volume {old.name} cannot replace itself")
    check_created(new)
    for volume in (old, new):
        check_detached(volume)
        if any(task.volume == volume.id for task in context.records.backup_tasks.values()):
            raise BusyError(
                f"volume {volume.name} has a backup job", hint=f"{WAIT_HINT}, or cancel it"
            )
    check_deletion(context, old)
    if new.serving is not None:
        hint = f"remove them: `vastskyctl volume serve {new.name} --stop`"
        raise ConflictError(f"volume {new.name} has services of its own", hint=hint)
    fixed = {*BACKED_UP} - {"exported"}
    if values_of(old, fixed) != values_of(new, fixed):  # standby volumes cannot follow
        raise ConflictError(
            f"volumes {old.name} and {new.name} differ in their encryption or in --for-guest",
            hint="rename them instead, and repeat the settings",
        )
