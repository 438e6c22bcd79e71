"""Sets up the kernel's iSCSI targets (LIO) through configfs.

The host's other targets are left alone: vastskyd's targets have their own names, port and backstore
directory.
"""

import errno
import time
from contextlib import suppress
from pathlib import Path

from vastskyd.kernel import sysfs
from vastskyd.model.cluster.network import ISCSI_PORT, with_port
from vastskyd.model.cluster.records import Transport
from vastskyd.model.device_names import ISCSI_VENDOR
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.units import KIB
from vastskyd.ports.transport import Export
from vastskyd.transports.iscsi import names
from vastskyd.transports.kernel_modules import TargetModules
from vastskyd.transports.listen_addresses import listen_addresses

_LIO = Path("/sys/kernel/config/target")
TARGETS = _LIO / "iscsi"
_SESSIONS = "fabric_statistics/iscsi_instance/sessions"
# The number is free to choose. targetcli counts from 0.
DEVICES = _LIO / "core" / "iblock_8885"
MODULES = TargetModules(
    "iSCSI targets", _LIO, ("target_core_mod", "target_core_iblock", "iscsi_target_mod")
)
# A session without requests closes at once. One that the kernel has leaked must not block fencing.
_CLOSING_S = 5.0
_POLL_S = 0.01
_PORTAL_RESET_S, _PORTAL_RETRY_S = 1.0, 0.05
# The longest write that carries its data in the command. It is open-iscsi's default too.
_FIRST_BURST_BYTES = 256 * KIB


def exports(extent: ExtentId | None = None) -> tuple[Export, ...]:
    served = (names.parse_target(name) for name in sysfs.names(TARGETS))
    return tuple(_export(*each) for each in served if each and extent in (None, each[0]))


def _export(extent: ExtentId, epoch: int) -> Export:
    group, opened = _group(extent, epoch), _device(extent, epoch)
    is_complete = sysfs.attribute(group / "enable") == "1"
    block_size = sysfs.attribute(opened / "attrib" / "block_size")
    return Export(
        head=NodeId(sysfs.attribute(opened / "alias") or ""),
        extent=extent,
        epoch=epoch,
        name=(sysfs.attribute(group / "auth" / "password") or "") if is_complete else "",
        transport=Transport.ISCSI,
        sector_bytes=int(block_size or 0),
    )


def is_unused(extent: ExtentId, epoch: int) -> bool:
    """A session is counted until its commands have completed (iscsit_close_connection).

    Replacing a target needlessly would interrupt the logins to all others, because they share the
    portal's login thread (iscsit_tpg_disable_portal_group).
    """
    return sysfs.attribute(_group(extent, epoch).parent / _SESSIONS) == "0"


def served_device(extent: ExtentId, epoch: int) -> str:
    device = sysfs.attribute(_device(extent, epoch) / "udev_path")
    if not device:
        raise NotFoundError(f"extent {extent} is not served at epoch {epoch}")
    return device


def serve(export: Export, device: str) -> None:
    """Creates a target with the device as its only LUN."""
    _open_device(export, device)
    group = _group(export.extent, export.epoch)
    group.mkdir(parents=True)
    settings = {
        "attrib/authentication": "1",
        # Any initiator that knows the secrets is admitted, regardless of its name.
        "attrib/generate_node_acls": "1",
        "attrib/demo_mode_write_protect": "0",
        "attrib/demo_mode_discovery": "0",
        "param/FirstBurstLength": str(_FIRST_BURST_BYTES),
        "auth/userid": names.HEAD_USER,
        "auth/password": export.name,
        "auth/userid_mutual": names.TARGET_USER,
        "auth/password_mutual": names.target_secret(export.name),
    }
    for name, value in settings.items():
        sysfs.write_attribute(group / name, value)
    unit = group / "lun" / "lun_0"
    unit.mkdir()
    (unit / "device").symlink_to(_device(export.extent, export.epoch))
    for portal in portals(ISCSI_PORT):
        add_portal(group, portal)
    sysfs.write_attribute(group / "enable", "1")


def add_portal(group: Path, portal: str) -> None:
    """While another target is being disabled, LIO overlooks their common portal (iscsit_get_np),
    and fails to bind a second one."""
    end_s = time.monotonic() + _PORTAL_RESET_S
    while True:
        try:
            return (group / "np" / portal).mkdir()
        except OSError as error:
            if error.errno not in (errno.EINVAL, errno.EADDRINUSE) or time.monotonic() >= end_s:
                raise
        time.sleep(_PORTAL_RETRY_S)


def _open_device(export: Export, device: str) -> None:
    opened = _device(export.extent, export.epoch)
    opened.mkdir(parents=True)
    sysfs.write_attribute(opened / "control", f"udev_path={device}")
    sysfs.write_attribute(opened / "udev_path", device)  # the kernel shows only this one
    sysfs.write_attribute(opened / "enable", "1")
    sysfs.write_attribute(opened / "alias", export.head)
    if export.sector_bytes:
        sysfs.write_attribute(opened / "attrib" / "block_size", str(export.sector_bytes))
    # These ids make udev and multipathd on the head ignore the disk.
    sysfs.write_attribute(opened / "wwn" / "vendor_id", ISCSI_VENDOR)
    sysfs.write_attribute(opened / "wwn" / "product_id", "EXTENT")
    sysfs.write_attribute(opened / "wwn" / "vpd_unit_serial", export.extent)


def remove(extent: ExtentId, epoch: int) -> None:
    """Closes the target's connections and removes it, even if it is only partly set up. Returns
    when all of their requests have completed.

    The connections are closed first. Otherwise the removed LUN would return errors for which heads
    do not queue their I/O.
    """
    group, opened = _group(extent, epoch), _device(extent, epoch)
    disable(group)
    remove_disabled(group)
    remove_directories(opened)


def remove_disabled(group: Path) -> None:
    """Removes a disabled portal group with its LUN, its portals and its target."""
    unit = group / "lun" / "lun_0"
    (unit / "device").unlink(missing_ok=True)
    remove_directories(unit, *(group / "np" / name for name in sysfs.names(group / "np")))
    _await_closed_sessions(group.parent)
    remove_directories(group, group.parent)


def _await_closed_sessions(target: Path) -> None:
    """Linux frees a portal group without waiting for its closing sessions, which then crash it
    (iscsit_tpg_del_portal_group). iscsit_close_session lowers this count in its last step."""
    sessions = target / _SESSIONS
    end_s = time.monotonic() + _CLOSING_S
    while sysfs.attribute(sessions) not in (None, "0") and time.monotonic() < end_s:
        time.sleep(_POLL_S)


def remove_directories(*directories: Path) -> None:
    for directory in directories:
        with suppress(FileNotFoundError):
            directory.rmdir()


def disable(group: Path) -> None:
    """Closes the connections to a target's portal group, if it exists."""
    try:
        sysfs.write_attribute(group / "enable", "0")
    except FileNotFoundError:
        pass
    except OSError as error:
        # It is disabled already, and its connections may not have ended yet (iscsi_target_tpg.c,
        # iscsit_tpg_disable_portal_group). Removing the unit waits for their requests.
        if error.errno != errno.EINVAL:
            raise


def _group(extent: ExtentId, epoch: int) -> Path:
    return TARGETS / names.target_name(extent, epoch) / "tpgt_1"


def _device(extent: ExtentId, epoch: int) -> Path:
    return DEVICES / f"{extent}-{epoch}"


def portals(port: int) -> tuple[str, ...]:
    """Returns the names of the portals that accept connections to any address of this host."""
    return tuple(with_port(address, port) for address in listen_addresses())
