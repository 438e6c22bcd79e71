"""Reconciles the settings of object stores with the volumes that a rebuild has found.

They can disagree if the disks of an index volume were offline when a set was added or removed.
"""

from collections.abc import Iterator

import msgspec

from vastskyd.manager.features.objects.state import Store, gateway_key, part_of, store_with_id
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.extension import Evidence, Recovered
from vastskyd.manager.state.services import start_command
from vastskyd.model.cluster.digests import digest_of
from vastskyd.model.cluster.objects.stores import StoreSet, StoreSettings
from vastskyd.model.cluster.records import Volume, VolumeState


def recover_store(volume: Volume, evidence: Evidence) -> Recovered:
    if volume.store is None:
        return volume, ()
    grants = None if evidence.stack is None else evidence.stack.grants
    store, notes = confirmed_access(volume.store, grants, may_be_outdated=evidence.may_be_outdated)
    return msgspec.structs.replace(volume, store=store), notes


def confirmed_access(
    found: StoreSettings, grants: tuple[str, ...] | None, *, may_be_outdated: bool
) -> tuple[StoreSettings, tuple[str, ...]]:
    """Returns the settings without access that may have been revoked, and notes for the user.
    `grants` is what the running gateway allows. Without it keys stay, because their secrets cannot
    be restored."""
    if grants is None and not may_be_outdated:
        return found, ()
    keys, what, notes = found.keys, f"object store {found.name}", []
    if grants is None:
        notes.append(
            f"the settings of {what} may be outdated; check its keys with `vastskyctl objects key"
            f" list {found.name}`, and remove those that were revoked"
        )
    else:
        keys = tuple(key for key in keys if digest_of(gateway_key(key)) in grants)
    spread = found.spread if found.spread and found.spread.grant() in (grants or ()) else None
    if keys != found.keys or len(keys) + bool(spread) < len(grants or ()):
        notes.append(
            f"the disks and the head of {what} disagree, so it has lost access keys;"
            f" `vastskyctl objects key list {found.name}` shows the others"
        )
    if spread != found.spread:
        notes.append(f"the SpreadOSD API of {what} is turned off")
    return msgspec.structs.replace(found, keys=keys, spread=spread), tuple(notes)


def settle_stores(records: Transaction) -> Iterator[str]:
    """Adds or releases the volumes that their store does not list. Yields notes for the user."""
    for store_id, ids in sorted(records.indexes.store_parts.items()):
        volumes = sorted((records.volumes[each] for each in ids), key=_number)
        store = store_with_id(records, store_id)
        if store is None:
            names = ", ".join(each.name for each in volumes)
            yield f"the index volume of the object store on {names} was not found"
            continue
        for volume in volumes:
            if volume.id != store.id and store.set_on(volume.id) is None:
                store, note = _settle_unlisted(records, store, volume)
                yield note
        yield from _notes(records, store)


def _number(volume: Volume) -> int:
    part = part_of(volume)
    return 0 if part is None else part.number


def _settle_unlisted(records: Transaction, store: Store, volume: Volume) -> tuple[Store, str]:
    number, settings = _number(volume), store.settings
    if number <= settings.last_set:
        records.update(volume, serving=None)
        return store, f"volume {volume.name} is a removed set of {store.name}, and can be deleted"
    head = next(iter(volume.standby), None)
    node = None if head is None else records.nodes.get(head)
    location = (node.rack if node else "") or head or ""
    found = StoreSet(id=number, volume=volume.id, location=location, joining=True)
    settings = msgspec.structs.replace(settings, sets=(*settings.sets, found), last_set=number)
    records.update(store.index, store=settings)
    note = f"the settings of object store {store.name} lacked set {number}; check its access keys"
    return Store(records.volumes[store.id], settings), note


def _notes(records: Transaction, store: Store) -> Iterator[str]:
    if store.settings.deleting:
        again = f"vastskyctl objects delete {store.name}"
        yield f"object store {store.name} was being deleted; repeat `{again}`"
        return
    for each in store.settings.sets:
        what = f"set {each.id} of object store {store.name}"
        if each.deleting:
            again = f"vastskyctl objects set remove {store.name} {each.id}"
            yield f"{what} was being removed; repeat `{again}`"
        elif each.volume not in records.volumes:
            yield f"the volume of {what} was not found"
    for volume in store.volumes(records):
        own = store.set_on(volume.id)
        is_stopped = volume.state is VolumeState.AVAILABLE and not volume.attachment
        if is_stopped and not (own and own.deleting):
            yield (
                f"volume {volume.name} of object store {store.name} is detached; start it with"
                f" {start_command(records, volume)}"
            )
