"""Checks the groups of rebuilt volumes, whose settings may be of different ages."""

from collections.abc import Collection, Iterator

from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.groups.combinations import group_error
from vastskyd.manager.state.groups.members import (
    copy_standby_heads,
    is_follower,
    main_of,
    unknown_volumes,
)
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
            records.update(volume, follows="")
            yield (
                f"volume {volume.name} no longer follows {main.name}: it was given up while it was"
                " missing, so its data may be of another time"
            )
        elif error := group_error(records, volume, main):
            records.update(volume, follows="")
            yield f"volume {volume.name} no longer follows {main.name}: {error.message}"
        elif volume.standby != main.standby:
            copy_standby_heads(records, main)
    yield from _note_missing_followers(records)


def _note_missing_followers(records: Transaction) -> Iterator[str]:
    for main in [each for each in records.volumes.values() if each.followed_by]:
        missing = unknown_volumes(records, main.followed_by)
        records.update(main, missing_followers=missing)
        if set(missing).difference(main.missing_followers) and not main.is_spare:
            yield f"volume {main.name} is missing {len(missing)} of its followers"
