"""Checks the groups of rebuilt volumes, whose settings may be of different ages."""

from collections.abc import Collection, Iterator

from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.groups.combinations import group_error
from vastskyd.manager.state.groups.luns import export_of, exports, luns_of, names_of, serial_of
from vastskyd.manager.state.groups.members import (
    copy_standby_heads,
    is_follower,
    main_of,
    unknown_volumes,
)
from vastskyd.model.cluster.luns import wwid_of
from vastskyd.model.cluster.records import Volume
from vastskyd.model.ids import VolumeId


def settle_groups(records: Transaction, returned: Collection[VolumeId] = ()) -> Iterator[str]:
    """Releases the followers that their group rules out, and yields notes for the user. Volumes
    that have `returned` to a running cluster are the first to go.

    A follower of a missing volume stays one, because that volume may still return.
    """
    followers = [each for each in records.volumes.values() if is_follower(each)]
    followers.sort(key=lambda each: (each.id not in returned, each.name))
    for volume in (records.volumes[each.id] for each in followers):
        main = main_of(records, volume)
        if main is None:
            continue
        if volume.repository in main.given_up:
            records.update(volume, follows="", lun=None)
            yield (
                f"volume {volume.name} no longer follows {main.name}: it was given up while it was"
                " missing, so its data may be of another time"
            )
        elif error := group_error(records, volume, main):
            records.update(volume, follows="", lun=None)
            yield f"volume {volume.name} no longer follows {main.name}: {error.message}"
        elif owner := _wwid_owner(records, volume, returned):
            records.update(volume, follows="", lun=None)
            yield f"volume {volume.name} no longer follows {main.name}: {owner.name} has its WWID"
        elif volume.standby != main.standby:
            copy_standby_heads(records, main)
    yield from _note_missing_followers(records)
    yield from _settle_exports(records, returned)


def _wwid_owner(records: Transaction, lun: Volume, returned: Collection[VolumeId]) -> Volume | None:
    """Returns another LUN with the follower's WWID. Other exports count only if the follower has
    returned to a running export, which `_settle_exports` might otherwise stop."""
    if (own := export_of(records, lun)) is None:
        return None
    rivals = [own]
    if lun.id in returned and own.id not in returned:
        rivals = [each for each in exports(records) if each.id not in returned]
    others = (each for export in rivals for each in luns_of(records, export) if each.id != lun.id)
    wwid = wwid_of(serial_of(lun))
    return next((each for each in others if wwid_of(serial_of(each)) == wwid), None)


def _settle_exports(records: Transaction, returned: Collection[VolumeId]) -> Iterator[str]:
    """Leaves each target name and WWID to one iSCSI export, preferably an attached one."""
    owners: dict[str, Volume] = {}
    for export in sorted(exports(records), key=lambda e: (e.id in returned, not e.attachment)):
        own = dict(names_of(records, export))
        if taken := next((name for name in own if name in owners), ""):
            records.update(export, serving=None, exported=True)
            yield (
                f"volume {export.name} is no longer served, because volume {owners[taken].name}"
                f" also has {taken}"
            )
        else:
            owners |= own


def _note_missing_followers(records: Transaction) -> Iterator[str]:
    for main in [each for each in records.volumes.values() if each.followed_by]:
        missing = unknown_volumes(records, main.followed_by)
        records.update(main, missing_followers=missing)
        if set(missing).difference(main.missing_followers) and not main.is_spare:
            yield f"volume {main.name} is missing {len(missing)} of its followers"
