"""Tells which actions create the devices that users open."""

from vastskyd.head.planning.actions import DeviceAction, MapThinVolume, MapVolume
from vastskyd.head.planning.encryption import MapCrypt
from vastskyd.head.planning.pool_actions import MapSnapshot
from vastskyd.model.device_names import SnapshotDeviceName


def exposes_volume(action: DeviceAction) -> bool:
    if isinstance(action, MapCrypt):
        return action.table.writable  # else it is a snapshot's
    return isinstance(action, MapVolume | MapThinVolume)


def snapshot_of(action: DeviceAction) -> int | None:
    """Returns the thin device id of the snapshot whose device the action creates."""
    if isinstance(action, MapCrypt) and (name := SnapshotDeviceName.parse(action.uuid)):
        return name.device
    return action.name.device if isinstance(action, MapSnapshot) else None
