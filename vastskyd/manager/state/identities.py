"""Finds volumes by their identity (docs/internals/formats.md#backups), and passes it on."""

from msgspec.structs import replace

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.tables.indexes import identity_tag
from vastskyd.model.cluster.backups import BackupPlan
from vastskyd.model.cluster.records import Volume
from vastskyd.model.ids import VolumeId


def claimants(records: ClusterState, repository: str) -> list[Volume]:
    """Returns the volumes that are backed up under this id: two only while one is about to replace
    the other, which then comes first. Deleted volumes do not count."""
    ids = {VolumeId(repository), *records.indexes.tagged.get(identity_tag(repository), ())}
    found = filter(None, map(records.volumes.get, sorted(ids)))
    live = (each for each in found if each.repository == repository and not each.deleting)
    return sorted(live, key=lambda each: each.replaces is not None)


def owner_of(records: ClusterState, repository: str) -> Volume | None:
    return next(iter(claimants(records, repository)), None)


def inherited_plans(volume: Volume) -> tuple[BackupPlan, ...]:
    """Returns the plans for the volume's successor, whose pool lacks their base snapshots."""
    return tuple(replace(each, base=0, size_bytes=0, legs="") for each in volume.backups)
