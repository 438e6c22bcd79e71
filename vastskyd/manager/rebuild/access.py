"""Keeps a rebuild from granting access on a storage host's word, or selecting a replaced key."""

from collections.abc import Iterator

from msgspec.structs import replace

from vastskyd.manager.rebuild.hosts import RebuildInput
from vastskyd.manager.rebuild.inventory_index import InventoryIndex, LocatedExtent
from vastskyd.manager.state.access import unseal
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.model.cluster.keys import CHOOSE_HINT, SECRET_DIGITS
from vastskyd.model.cluster.manager_records import STORAGE_ONLY


def without_false_heads(source: RebuildInput) -> RebuildInput:
    """Drops every claim that a restricted host is a head."""
    if source.access is None or not source.access.sealing_key:
        return source
    restricted = {node for node, roles in source.access.roles.items() if {*roles} == STORAGE_ONLY}
    hosts = {}
    for node, host in source.hosts.items():
        exports = tuple(each for each in host.inventory.exports if each.head not in restricted)
        inventory = replace(host.inventory, exports=exports)
        if node in restricted and node != source.manager:
            inventory = replace(inventory, roles=(*STORAGE_ONLY,), stacks=(), key_ids=())
        hosts[node] = replace(host, inventory=inventory)
    return replace(source, hosts=hosts)


def restore_trust(
    source: RebuildInput, found: InventoryIndex, records: Transaction
) -> Iterator[str]:
    """Restores the sealing key, and yields notes for the user."""
    cluster, access = records.the_cluster(), source.access
    key = cluster.sealing_key if access is None else access.sealing_key
    if not (key or access) and any(each.record.sealed for each in found.extents.values()):
        key = source.new_token(SECRET_DIGITS)
    records.update(cluster, sealing_key=key)
    known = access.roles if access else {n.id: n.roles for n in source.before.nodes.values()}
    for node in records.nodes.values() if key else ():
        claimed = sorted({*node.roles} - {*known.get(node.id, ())} - STORAGE_ONLY)
        if claimed and node.id != source.manager:
            yield f"only {node.id} itself confirms that it is a {' and a '.join(claimed)}"


def unsealed(key: str, extent: LocatedExtent) -> LocatedExtent:
    """Returns the extent with its settings in clear, or without any if they are not authentic."""
    record = extent.record
    if not (record.sealed or (key and record.settings and record.settings.grants_access)):
        return extent
    settings = unseal(key, record.volume, record.set_revision, record.sealed)
    return replace(extent, record=replace(record, settings=settings))


def restore_key(source: RebuildInput, records: Transaction) -> Iterator[str]:
    """Selects the key of new encrypted volumes, and yields notes for the user. Neither the disks
    nor a backup prove that a key was not replaced later."""
    cluster = records.the_cluster()
    keys = {cluster.key_id, *cluster.key_choices, *(v.key_id for v in records.volumes.values())}
    keys = keys.union(*(host.inventory.key_ids for host in source.hosts.values())) - {""}
    if source.access is not None and source.access.key_id:
        records.update(cluster, key_id=source.access.key_id, key_choices=())
    elif len(keys) == 1:
        (key,) = keys
        records.update(cluster, key_id=key)
        yield f"new encrypted volumes use key {key}; if it was replaced, {CHOOSE_HINT}"
    elif keys:
        records.update(cluster, key_id="", key_choices=tuple(sorted(keys)))
        yield f"the cluster has used the keys {', '.join(sorted(keys))}; {CHOOSE_HINT}"
