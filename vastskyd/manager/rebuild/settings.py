"""Restores the standby heads, services and snapshot schedules of rebuilt volumes."""

from collections.abc import Iterator

import msgspec

from vastskyd.manager.rebuild.inventory_index import LocatedExtent
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.shares import is_share
from vastskyd.model.cluster.records import Volume, VolumeState
from vastskyd.model.cluster.volume_settings import VolumeSettings, settings_of


def with_settings(
    volume: Volume, before: Volume | None, found: tuple[LocatedExtent, ...]
) -> Volume:
    """Returns the volume with the newest settings. `before` is its record in an earlier database,
    which may come from an old backup."""
    copies = [] if before is None else [(before.segments[0].revision, settings_of(before))]
    copies += [(f.record.set_revision, f.record.settings) for f in found if f.record.settings]
    _, newest = max(copies, key=lambda copy: copy[0], default=(0, VolumeSettings()))
    return msgspec.structs.replace(volume, **msgspec.structs.asdict(newest))


def settle_services(records: Transaction) -> Iterator[str]:
    """Gives each floating address to one volume, preferably an attached one, and yields notes for
    the user. Two have the same address if the disks of one were offline when it was changed."""
    owners: dict[str, str] = {}
    served = [(each, each.serving) for each in records.volumes.values() if each.serving]
    for volume, serving in sorted(served, key=lambda pair: (not pair[0].attachment, pair[0].name)):
        if serving.ip and owners.setdefault(serving.ip, volume.name) != volume.name:
            records.put(msgspec.structs.replace(volume, serving=None))
            yield (
                f"volume {volume.name} is no longer served, because volume {owners[serving.ip]}"
                f" also has its address {serving.ip}"
            )
        elif is_share(volume) and volume.state is VolumeState.AVAILABLE and not volume.attachment:
            head = next(iter(volume.standby), "HEAD")
            yield (
                f"share {volume.name} is stopped; start it with"
                f" `vastskyctl volume attach {volume.name} {head}`"
            )
