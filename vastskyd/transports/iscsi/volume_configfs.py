"""Sets up the iSCSI targets of volumes through configfs, as configfs.py does for extents.

A volume keeps its target's name and its disk's serial number on every head, so that machines find
the same disk there after a failover.

An initiator outlives the head, and does not resend what was acknowledged. So each write must be
durable first, but a thin pool keeps new mappings in memory and the head's own disk has a cache. The
iblock backstore cannot force that; fileio opens its device with O_DSYNC (target_core_file.c,
fd_configure_device), unless fd_buffered_io or fd_async_io is set. fileio does not open it
exclusively, so an iblock backstore without a LUN keeps the head from mounting the volume.
"""

import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from vastskyd.kernel import sysfs, tcp_connections
from vastskyd.kernel.addresses import HostAddresses
from vastskyd.model.cluster.network import SERVED_PORT, with_port
from vastskyd.model.cluster.serving import Serving
from vastskyd.model.device_names import IQN_PREFIX, served_target
from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import VolumeId
from vastskyd.ports.volume_target import ServedVolume
from vastskyd.transports.iscsi import volume_portals
from vastskyd.transports.iscsi.configfs import (
    DEVICES,
    TARGETS,
    add_portal,
    disable,
    remove_directories,
    remove_disabled,
)
from vastskyd.transports.kernel_modules import TargetModules
from vastskyd.transports.listen_addresses import IPV4, IPV6, listen_addresses

MODULES = TargetModules(
    "iSCSI targets for volumes", Path("/sys/module/target_core_file"), ("target_core_file",)
)

_FILES = DEVICES.with_name("fileio_8885")
_TARGET = re.compile(re.escape(IQN_PREFIX) + r"volume\.([0-9a-f]{24})")
_NOBODY = "No active iSCSI Session"
_UNMAP = "attrib/emulate_tpu"


def volumes(known: Mapping[VolumeId, Serving]) -> tuple[ServedVolume, ...]:
    """Lists the targets. The ACLs of those with `known` settings are not read, because
    `_remove_acls` can keep them locked. `is_intact` checks them for one target at a time."""
    return tuple(_served(volume, known.get(volume)) for volume in _volume_ids())


def _volume_ids() -> list[VolumeId]:
    found = (_TARGET.fullmatch(name) for name in sysfs.names(TARGETS))
    return [VolumeId(match[1]) for match in found if match is not None]


def _served(volume: VolumeId, known: Serving | None) -> ServedVolume:
    if _is_enabled(volume) and _file(volume).is_dir():
        serving = known or _read_acls(_group(volume) / "acls")
    else:
        serving = Serving(initiators=(), user="", secret="")
    return ServedVolume(
        volume=volume,
        device=sysfs.attribute(_device(volume) / "udev_path") or "",
        serving=replace(serving, address=_floating_address(volume)),
        discards=sysfs.attribute(_file(volume) / _UNMAP) == "1",
    )


def _read_acls(acls: Path) -> Serving:
    initiators = sysfs.names(acls)
    auths = (acls / name / "auth" for name in initiators)
    # An interrupted `update` can leave an initiator without credentials.
    auth = next((each for each in auths if sysfs.attribute(each / "password")), None)
    return Serving(
        initiators=initiators,
        user=(auth and sysfs.attribute(auth / "userid")) or "",
        secret=(auth and sysfs.attribute(auth / "password")) or "",
    )


def _floating_address(volume: VolumeId) -> str:
    return sysfs.attribute(_device(volume) / "alias") or ""


def is_intact(served: ServedVolume) -> bool:
    """Returns whether the target offers its LUN to exactly the initiators that `serve` admitted."""
    group, serving = _group(served.volume), served.serving
    wanted = {"enable": "1", "attrib/authentication": "1", "attrib/generate_node_acls": "0"}
    for name in serving.initiators:
        wanted[f"acls/{name}/auth/userid"] = serving.user
        wanted[f"acls/{name}/auth/password"] = serving.secret
    return (
        set(sysfs.names(group / "acls")) == set(serving.initiators)
        and bool(sysfs.names(group / "np"))
        and all((group / "acls" / name / "lun_0").is_dir() for name in serving.initiators)
        and all(sysfs.attribute(f"{group}/{name}") == value for name, value in wanted.items())
    )


def connected(volume: VolumeId) -> tuple[str, ...]:
    """Returns the initiators that have a session."""
    acls = _group(volume) / "acls"
    return tuple(
        name
        for name in sysfs.names(acls)
        if not (sysfs.attribute(acls / name / "info") or _NOBODY).startswith(_NOBODY)
    )


def serve(served: ServedVolume, address: str, port: int) -> None:
    """Creates a target for the initiators. `address` is the volume's own; empty if it has none."""
    _claim(served)
    _open_file(served)
    group = _group(served.volume)
    group.mkdir(parents=True)
    sysfs.write_attribute(group / "attrib" / "authentication", "1")
    sysfs.write_attribute(group / "attrib" / "generate_node_acls", "0")
    unit = group / "lun" / "lun_0"
    unit.mkdir()
    (unit / "device").symlink_to(_file(served.volume))
    update(served)
    for each in _listen_addresses(address, port):
        add_portal(group, with_port(each, port))
    sysfs.write_attribute(group / "enable", "1")


def update(served: ServedVolume) -> None:
    """Applies the initiators and `discards`. Only the sessions of removed initiators end."""
    group = _group(served.volume)
    _remove_acls(group, keep=served.serving.initiators)
    for name in served.serving.initiators:
        _admit(group, name, served.serving)
    if lacks_unmap(served):
        # fd_execute_unmap neither flushes nor drops cached pages, so old data can reappear. No
        # initiator may expect zeros: unmap_zeroes_data and emulate_tpws must stay off.
        sysfs.write_attribute(_file(served.volume) / _UNMAP, "1")


def lacks_unmap(served: ServedVolume) -> bool:
    """Returns whether UNMAP is wanted and can be enabled now. The kernel refuses that until the
    device accepts discards, which dm-crypt does only some time after the volume got its pool."""
    limit = sysfs.BLOCK / Path(served.device).name / "queue" / "discard_max_bytes"
    return (
        served.discards
        and sysfs.attribute(_file(served.volume) / _UNMAP) == "0"
        and sysfs.attribute(limit) not in (None, "0")
    )


def _admit(group: Path, initiator: str, serving: Serving) -> None:
    """Creates or completes an ACL. Logins fail until it has a password, so none misses the LUN."""
    acl = group / "acls" / initiator
    acl.mkdir(exist_ok=True)
    (acl / "lun_0").mkdir(exist_ok=True)
    if not (acl / "lun_0" / "unit").is_symlink():
        (acl / "lun_0" / "unit").symlink_to(group / "lun" / "lun_0")
    for name, value in (("userid", serving.user), ("password", serving.secret)):
        if sysfs.attribute(acl / "auth" / name) != value:
            sysfs.write_attribute(acl / "auth" / name, value)


def _remove_acls(group: Path, keep: Collection[str] = ()) -> None:
    """Takes the LUN from all other initiators, and then closes their sessions. That waits for their
    commands (core_tpg_del_initiator_node_acl), with the directory `acls` locked."""
    acls = [group / "acls" / name for name in sysfs.names(group / "acls") if name not in keep]
    for acl in acls:
        (acl / "lun_0" / "unit").unlink(missing_ok=True)
    for acl in acls:
        remove_directories(acl / "lun_0", acl)


def _listen_addresses(floating: str, port: int) -> tuple[str, ...]:
    in_use = {_address(each.name) for each in TARGETS.glob(f"*/tpgt_*/np/*:{port}")}
    own: tuple[str, ...] = ()
    if in_use and not floating:
        moving = {_floating_address(each).partition("/")[0] for each in _volume_ids()}
        own = tuple(each for each in HostAddresses().all() if each not in moving)
    return volume_portals.choose(floating, in_use, listen_addresses(), own)


def _address(portal_name: str) -> str:
    return portal_name.rpartition(":")[0].strip("[]")


def _claim(served: ServedVolume) -> None:
    opened = _device(served.volume)
    opened.mkdir(parents=True)
    sysfs.write_attribute(opened / "control", f"udev_path={served.device}")
    sysfs.write_attribute(opened / "udev_path", served.device)
    sysfs.write_attribute(opened / "enable", "1")
    if served.serving.address:
        sysfs.write_attribute(opened / "alias", served.serving.address)


def _open_file(served: ServedVolume) -> None:
    opened = _file(served.volume)
    opened.mkdir(parents=True)
    sysfs.write_attribute(opened / "control", f"fd_dev_name={served.device}")
    sysfs.write_attribute(opened / "enable", "1")
    # Reservations would be lost at a failover, and a fenced initiator could write again.
    sysfs.write_attribute(opened / "attrib" / "emulate_pr", "0")
    # Initiators identify the disk by the product name that heads of release 0.3.0 report.
    sysfs.write_attribute(opened / "wwn" / "product_id", "IBLOCK")
    sysfs.write_attribute(opened / "wwn" / "vpd_unit_serial", served.volume)


def refuse_logins(volume: VolumeId) -> str | None:
    """Disables the target without waiting for its I/O. Returns its only address, an empty one
    if it listens on several, or None if it was not enabled and so has no sessions.

    The kernel marks the portal group inactive, and only then sleeps, for one session after the
    other (iscsi_target_tpg.c, iscsit_tpg_disable_portal_group).
    """
    if not _is_enabled(volume):
        return None
    addresses = [_address(name) for name in sysfs.names(_group(volume) / "np")]
    sysfs.begin_write(_group(volume) / "enable", "0")
    return addresses[0] if len(addresses) == 1 and addresses[0] not in (IPV4, IPV6) else ""


def remove(volume: VolumeId) -> None:
    """Closes the target's connections and removes it, even if it is only partly set up."""
    group, opened = _group(volume), _device(volume)
    disable(group)
    if address := _floating_address(volume):
        # A login in progress could still complete, and its commands would fail without the LUN.
        with suppress(DeviceError, OSError):  # not every kernel can abort connections
            tcp_connections.abort_accepted(address.partition("/")[0], SERVED_PORT)
    _remove_acls(group)
    remove_disabled(group)
    remove_directories(_file(volume), opened)


def _group(volume: VolumeId) -> Path:
    return TARGETS / served_target(volume) / "tpgt_1"


def _device(volume: VolumeId) -> Path:
    return DEVICES / f"volume-{volume}"


def _file(volume: VolumeId) -> Path:
    return _FILES / f"volume-{volume}"


def _is_enabled(volume: VolumeId) -> bool:
    return sysfs.attribute(_group(volume) / "enable") == "1"
