"""Restores the standby heads, services and snapshot schedules of rebuilt volumes."""

from collections.abc import Iterator

import msgspec

from vastskyd.manager.features.objects.recovery import confirmed_access, settle_stores
from vastskyd.manager.features.shares.state import is_share
from vastskyd.manager.rebuild.inventory_index import LocatedExtent
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import Volume, VolumeState
from vastskyd.model.cluster.serving import Share
from vastskyd.model.cluster.volume_settings import VolumeSettings, settings_of
from vastskyd.model.protocol.host_inventory import StackInventory

_USES_UNKNOWN = 1000

_Checked = tuple[Share, tuple[str, ...]]
"""A share's settings, and notes for the user."""


def with_settings(
    volume: Volume,
    before: Volume | None,
    found: tuple[LocatedExtent, ...],
    stack: StackInventory | None,
    *,
    has_missing_disk: bool,
) -> tuple[Volume, tuple[str, ...]]:
    """Returns the volume with the newest settings, and notes for the user. `before` is its record
    in an earlier database, which may come from an old backup. `stack` is what its head
    runs. `has_missing_disk` refers to segment 0."""
    copies = [] if before is None else [(before.segments[0].revision, settings_of(before))]
    copies += [(f.record.set_revision, f.record.settings) for f in found if f.record.settings]
    revision, newest = max(copies, key=lambda copy: copy[0], default=(0, VolumeSettings()))
    volume = msgspec.structs.replace(volume, **msgspec.structs.asdict(newest))
    if not LAYOUTS[volume.layout].parity_legs:  # the layout may come from another segment's disk
        volume = msgspec.structs.replace(volume, auto_legs=False)
    # A disk omits settings that do not fit, and so does a host of an older release.
    was_omitted = any(f.record.set_revision > revision for f in found if f.record.segment == 0)
    if volume.last_use:  # later uses may exist on hosts that were not found
        volume = msgspec.structs.replace(volume, last_use=volume.last_use + _USES_UNKNOWN)
    if volume.store is not None:
        store, notes = confirmed_access(
            volume.store,
            None if stack is None else stack.grants,
            may_be_outdated=has_missing_disk or was_omitted,
        )
        return msgspec.structs.replace(volume, store=store), notes
    serving = volume.serving
    if serving is None or serving.share is None:
        return volume, ()
    if stack is not None and stack.share is not None:
        share, notes = _confirmed_by_head(volume.name, serving.share, stack.share)
    elif has_missing_disk or was_omitted:
        share, notes = _unconfirmed(volume.name, serving.share)
    else:
        return volume, ()
    serving = msgspec.structs.replace(serving, share=share)
    return msgspec.structs.replace(volume, serving=serving), notes


def _confirmed_by_head(name: str, found: Share, running: Share) -> _Checked:
    """Either the disks or the head may have missed a change, so SMB access needs both."""
    if found == running:
        return found, ()
    users = tuple(user for user in found.users if user in running.users)
    notes = [
        f"the disks and the head of share {name} have different settings; check them with"
        f" `vastskyctl share show {name}`"
    ]
    if dropped := {*found.users, *running.users}.difference(users):
        listed = sorted({f"{user.name} (uid {user.uid})" for user in dropped})
        notes.append(
            f"share {name} has lost the users on which they disagree: {', '.join(listed)}; add"
            f" those that are needed with `vastskyctl share user add {name} USER`"
        )
    return msgspec.structs.replace(found, smb=found.smb and running.smb, users=users), (*notes,)


def _unconfirmed(name: str, found: Share) -> _Checked:
    """A user may have been removed since, or a password changed because it had leaked."""
    note = (
        f"the settings of share {name} may be outdated; check them with"
        f" `vastskyctl share show {name}`"
    )
    if not (found.smb and found.users):
        return found, (note,)
    off = (
        f"SMB is turned off for share {name}: repeat any recent removal of a user or change of a"
        f" password, then run `vastskyctl share set {name} --smb`"
    )
    return msgspec.structs.replace(found, smb=False), (note, off)


def settle_services(records: Transaction) -> Iterator[str]:
    """Gives each floating address to one volume, preferably an attached one, and yields notes for
    the user. Two have the same address if the disks of one were offline when it was changed."""
    owners: dict[str, str] = {}
    served = [(each, each.serving) for each in records.volumes.values() if each.serving]
    for volume, serving in sorted(served, key=lambda pair: (not pair[0].attachment, pair[0].name)):
        if serving.ip and owners.setdefault(serving.ip, volume.name) != volume.name:
            kept = serving.store and msgspec.structs.replace(serving, address="")
            records.put(msgspec.structs.replace(volume, serving=kept))
            lost = "has no address" if kept else "is no longer served"
            yield (
                f"volume {volume.name} {lost}, because volume {owners[serving.ip]}"
                f" also has its address {serving.ip}"
            )
        elif is_share(volume) and volume.state is VolumeState.AVAILABLE and not volume.attachment:
            head = next(iter(volume.standby), "HEAD")
            yield (
                f"share {volume.name} is stopped; start it with"
                f" `vastskyctl volume attach {volume.name} {head}`"
            )
    yield from settle_stores(records)
