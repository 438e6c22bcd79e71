"""Numbers and looks up the LUNs of an iSCSI export: its main volume, and that volume's followers.

By default, initiators know a target and a disk by a volume's id. These names are stored only when
they must outlast that id, so that hosts of the previous release can run the other exports.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.members import followers_of, main_of
from vastskyd.manager.state.upgrade import check_upgraded, is_upgraded, require_this_release
from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT
from vastskyd.model.cluster.luns import LUN_MAX, wwid_of
from vastskyd.model.cluster.records import Volume
from vastskyd.model.cluster.serving import ServiceKind
from vastskyd.model.errors import ConflictError
from vastskyd.model.export_names import served_target


def is_export(volume: Volume) -> bool:
    return volume.serving is not None and volume.serving.kind is ServiceKind.ISCSI


def export_of(records: ClusterState, volume: Volume) -> Volume | None:
    """Returns the main volume of the export of which the volume is a LUN, which may be itself."""
    main = main_of(records, volume) or volume
    return main if is_export(main) and not main.is_spare else None


def exports(records: ClusterState) -> list[Volume]:
    served = (records.volumes[each] for each in records.indexes.served)
    return sorted((e for e in served if is_export(e) and not e.is_spare), key=lambda e: e.name)


def luns_of(records: ClusterState, export: Volume) -> list[Volume]:
    """Returns them in the order of their numbers, without followers that have yet to get one."""
    numbered = (each for each in followers_of(records, export) if each.lun is not None)
    return sorted((export, *numbered), key=number_of)


def number_of(volume: Volume) -> int:
    return volume.lun or 0


def serial_of(volume: Volume) -> str:
    return volume.serial or volume.id


def target_of(export: Volume) -> str:
    return (export.serving and export.serving.target) or served_target(export.id)


def awaits_number(follower: Volume) -> bool:
    """A LUN also needs `exported`, which keeps its head from activating what initiators store."""
    return follower.lun is None or not follower.exported


def number_followers(context: PlanningContext, export: Volume) -> None:
    """Makes the export's new followers its LUNs, by default with the lowest free numbers."""
    for each in filter(awaits_number, followers_of(context.records, export)):
        check_upgraded(context, "an iSCSI export with followers")
        require_this_release(context)
        taken = set(map(number_of, luns_of(context.records, export)))
        released = export.serving.released_luns if export.serving else ()
        free = (n for n in range(LUN_MAX + 1) if n not in taken)
        lun = min(free, key=released.__contains__) if each.lun is None else each.lun
        context.records.update(each, lun=lun, exported=True)


def with_stored_names(context: PlanningContext, volume: Volume) -> Volume:
    """Returns the record with the names that a successor with another id must keep."""
    is_lun = export_of(context.records, volume) is not None
    if not (is_lun or (volume.exported and is_upgraded(context))):
        return volume
    if not is_upgraded(context):
        context.warn_always(
            f"the iSCSI export {volume.name} gets a new target name and WWID, because some hosts"
            " have not been upgraded yet"
        )
        return volume
    require_this_release(context)
    return with_explicit_names(volume)


def with_explicit_names(volume: Volume) -> Volume:
    """Returns the record with its target name and serial number, even if they are the defaults."""
    serving = volume.serving
    if serving is not None and is_export(volume):
        serving = replace(serving, target=target_of(volume))
    return replace(volume, serial=serial_of(volume), serving=serving)


def lun_error(records: ClusterState, follower: Volume, main: Volume) -> ConflictError | None:
    """Returns why an iSCSI export keeps one volume from following the other."""
    name = follower.name
    if is_export(follower):
        return ConflictError(
            f"volume {name} cannot both follow {main.name} and have an iSCSI export of its own",
            hint=f"the followers of an export are its LUNs, so export only {main.name}",
        )
    if not is_export(main):
        return None
    if follower.serving is not None:
        return ConflictError(
            f"volume {name} cannot be both a LUN of the iSCSI export {main.name} and mounted",
            hint=f"the followers of an export are its LUNs; serve {name} in another group",
        )
    if INCOMPLETE_IMPORT in follower.labels:
        return ConflictError(
            f"volume {name} cannot be a LUN of the iSCSI export {main.name} during an import",
            hint=f"let it follow {main.name} only when the import is complete",
        )
    for other in luns_of(records, main):
        if other.id != follower.id and number_of(other) == follower.lun:
            return ConflictError(
                f"volumes {other.name} and {name} cannot both be LUN {follower.lun} of the iSCSI"
                f" export {main.name}",
                hint=f"choose another number with --lun; `vastskyctl volume serve {main.name}`"
                " lists those in use",
            )
    return None


def names_of(records: ClusterState, export: Volume) -> Iterator[tuple[str, Volume]]:
    """Yields the names that must be unique in the cluster, each with its volume. An initiator would
    take two disks with one WWID for two paths to the same disk."""
    yield f"the target name {target_of(export)}", export
    for each in luns_of(records, export):
        yield f"the WWID {wwid_of(serial_of(each))}", each
