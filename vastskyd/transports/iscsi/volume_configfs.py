"""Sets up the iSCSI targets of volumes through configfs, as configfs.py does for extents.

A target keeps its name, and its LUNs their numbers and serial numbers, on every head, so that
initiators find the same disks there after a failover. Users choose these names, so vastskyd
recognizes its targets by their backstores, which exist before a target and outlast it.

An initiator outlives the head, and does not resend what was acknowledged. So each write must be
durable first, but a thin pool keeps new mappings in memory and the head's own disk has a cache. The
iblock backstore cannot force that; fileio opens its device with O_DSYNC (target_core_file.c,
fd_configure_device), unless fd_buffered_io or fd_async_io is set. fileio does not open it
exclusively, so an iblock backstore without a LUN keeps the head from mounting the volume.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from itertools import chain
from pathlib import Path

from msgspec.structs import replace

from vastskyd.kernel import sysfs, tcp_connections
from vastskyd.kernel.addresses import HostAddresses
from vastskyd.model.cluster.network import SERVED_PORT, with_port
from vastskyd.model.cluster.serving import Serving
from vastskyd.model.errors import BusyError, DeviceError
from vastskyd.model.export_names import served_target
from vastskyd.model.ids import VolumeId
from vastskyd.ports.volume_target import Follower, ServedVolume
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
_MAIN_BACKSTORE = re.compile(r"volume-([0-9a-f]{24})")
_NOBODY = "No active iSCSI Session"
_UNMAP = "attrib/emulate_tpu"


def volumes(known: Mapping[VolumeId, Serving]) -> tuple[ServedVolume, ...]:
    """Lists the targets, without their further LUNs. The ACLs of those with `known` settings are
    not read, because `_remove_acls` can keep them locked. `is_intact` checks them for one target at
    a time."""
    return tuple(_served(volume, known.get(volume)) for volume in _volume_ids())


def _volume_ids() -> list[VolumeId]:
    found = (_MAIN_BACKSTORE.fullmatch(name) for name in sysfs.names(DEVICES))
    return [VolumeId(match[1]) for match in found if match is not None]


def _served(volume: VolumeId, known: Serving | None) -> ServedVolume:
    group, (address, *further) = _own_group(volume), _floating_addresses(volume) or ("",)
    serving = Serving(initiators=(), user="", secret="")
    if group is not None and _is_enabled(group):
        serving = known or _read_acls(group / "acls")
    if serving is not known:
        serving = replace(serving, address=address, further_addresses=tuple(further))
    return ServedVolume(
        volume=volume,
        device=sysfs.attribute(_device(volume) / "udev_path") or "",
        serving=serving,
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


def _floating_addresses(volume: VolumeId) -> tuple[str, ...]:
    return tuple((sysfs.attribute(_device(volume) / "alias") or "").split())


def _floating_ips(volume: VolumeId) -> tuple[str, ...]:
    return tuple(each.partition("/")[0] for each in _floating_addresses(volume))


def is_intact(served: ServedVolume) -> bool:
    """Returns whether the target offers its LUNs to exactly the admitted initiators."""
    group, serving = _group(served.target), served.serving
    wanted = {"enable": "1", "attrib/authentication": "1", "attrib/generate_node_acls": "0"}
    for name in serving.initiators:
        wanted[f"acls/{name}/auth/userid"] = serving.user
        wanted[f"acls/{name}/auth/password"] = serving.secret
    mapped = (f"{name}/{_lun_name(each)}" for name in serving.initiators for each in served.disks)
    portals, linked = set(_portals(group)), _linked_luns(served)
    return (
        set(sysfs.names(group / "acls")) == set(serving.initiators)
        and set(sysfs.names(group / "lun")) == linked
        and len(linked) == len(served.disks)
        and bool(portals)
        and (portals.issuperset(serving.ips) or not portals.isdisjoint((IPV4, IPV6)))
        and all((group / "acls" / each).is_dir() for each in mapped)
        and all(sysfs.attribute(f"{group}/{name}") == value for name, value in wanted.items())
    )


def _linked_luns(served: ServedVolume) -> set[str]:
    """Returns the wanted LUNs that exist, and have the right volume."""
    units = _group(served.target) / "lun"
    return {
        _lun_name(each)
        for each in served.disks
        if (units / _lun_name(each) / "device").resolve() == _file(served.volume, each.volume)
    }


def connected(volume: VolumeId) -> tuple[str, ...]:
    """Returns the initiators that have a session."""
    if (group := _own_group(volume)) is None:
        return ()
    acls = group / "acls"
    return tuple(
        name
        for name in sysfs.names(acls)
        if not (sysfs.attribute(acls / name / "info") or _NOBODY).startswith(_NOBODY)
    )


def serve(served: ServedVolume) -> None:
    """Creates a target. It accepts no login before it has all LUNs, because the commands that an
    initiator repeats after a failover would fail otherwise."""
    group = _group(served.target)
    if sysfs.names(group.parent):
        raise DeviceError(
            f"another program has an iSCSI target named {served.target} on this head",
            hint="delete that target, or choose another name with --target",
        )
    _open(served, served.disks[0])
    group.mkdir(parents=True)
    sysfs.write_attribute(group / "attrib" / "authentication", "1")
    sysfs.write_attribute(group / "attrib" / "generate_node_acls", "0")
    _link(group / "lun" / _lun_name(served.disks[0]), "device", _file(served.volume))
    update(served)
    if not served.serving.address:
        _listen(group, "")
    sysfs.write_attribute(group / "enable", "1")


def remove_outdated(served: ServedVolume) -> None:
    """Removes the LUNs and portals that a running target should no longer have. It waits for the
    commands of those LUNs. The sessions at other portals continue."""
    group, ips = _group(served.target), served.serving.ips
    if _own_group(served.volume) != group:
        return
    for ip in set(_floating_ips(served.volume)).difference(ips):
        remove_directories(group / "np" / with_port(ip, SERVED_PORT))
        _abort(ip)  # they outlive their portal
    _remove_luns(group, keep=_linked_luns(served))
    _close_followers(served.volume, keep={each.volume for each in served.disks})


def update(served: ServedVolume) -> None:
    """Applies the initiators, the credentials and `discards`, and adds LUNs and portals. Only the
    sessions of removed initiators end. Raises BusyError at the end if a LUN cannot be added."""
    group, serving = _group(served.target), served.serving
    _remove_acls(group, keep=serving.initiators)
    failures = {each: error for each in served.disks[1:] if (error := _add_lun(served, each))}
    for name in serving.initiators:
        _admit(group, name, serving, [each for each in served.disks if each not in failures])
    for each in _lacking_unmap(served):
        # fd_execute_unmap neither flushes nor drops cached pages, so old data can reappear. No
        # initiator may expect zeros: unmap_zeroes_data and emulate_tpws must stay off.
        sysfs.write_attribute(_file(served.volume, each.volume) / _UNMAP, "1")
    if serving.addresses != _floating_addresses(served.volume):
        sysfs.write_attribute(_device(served.volume) / "alias", " ".join(serving.addresses))
    for ip in serving.ips:
        _listen(group, ip)
    for each, error in failures.items():
        raise BusyError(
            f"LUN {each.lun.number} cannot be opened: {error.strerror}",
            hint=f"on the head, `lsblk {each.device}` shows whether it is mounted or has holders",
        )


def _add_lun(served: ServedVolume, disk: Follower) -> OSError | None:
    unit = _group(served.target) / "lun" / _lun_name(disk)
    if (unit / "device").is_symlink():
        return None
    _close(served.volume, disk.volume)  # an interrupted attempt may have left it without a serial
    try:
        _open(served, disk)
    except OSError as error:
        _close(served.volume, disk.volume)
        return error
    _link(unit, "device", _file(served.volume, disk.volume))
    return None


def _remove_luns(group: Path, keep: Collection[str] = ()) -> None:
    for name in set(sysfs.names(group / "lun")).difference(keep):
        for initiator in sysfs.names(group / "acls"):
            (group / "acls" / initiator / name / "unit").unlink(missing_ok=True)
            remove_directories(group / "acls" / initiator / name)
        (group / "lun" / name / "device").unlink(missing_ok=True)
        remove_directories(group / "lun" / name)


def lacks_unmap(served: ServedVolume) -> bool:
    return bool(_lacking_unmap(served))


def _lacking_unmap(served: ServedVolume) -> list[Follower]:
    """Returns the LUNs for which UNMAP is wanted and can be enabled now. The kernel refuses that
    until the device accepts discards, which dm-crypt does only some time after it got its pool."""
    return [
        each
        for each in served.disks
        if each.discards
        and sysfs.attribute(_file(served.volume, each.volume) / _UNMAP) == "0"
        and sysfs.attribute(sysfs.BLOCK / Path(each.device).name / "queue/discard_max_bytes")
        not in (None, "0")
    ]


def _admit(group: Path, initiator: str, serving: Serving, disks: Iterable[Follower]) -> None:
    """Creates or completes an ACL. Logins fail until it has a password, so none misses a LUN."""
    acl = group / "acls" / initiator
    acl.mkdir(exist_ok=True)
    for name in map(_lun_name, disks):
        _link(acl / name, "unit", group / "lun" / name)
    for name, value in (("userid", serving.user), ("password", serving.secret)):
        if sysfs.attribute(acl / "auth" / name) != value:
            sysfs.write_attribute(acl / "auth" / name, value)


def _link(directory: Path, name: str, target: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    if not (directory / name).is_symlink():
        (directory / name).symlink_to(target)


def _remove_acls(group: Path, keep: Collection[str] = ()) -> None:
    """Takes the LUNs from all other initiators, and then closes their sessions. That waits for
    their commands (core_tpg_del_initiator_node_acl), with the directory `acls` locked."""
    acls = [group / "acls" / name for name in sysfs.names(group / "acls") if name not in keep]
    mapped = {acl: sorted(acl.glob("lun_*")) for acl in acls}
    for each in chain.from_iterable(mapped.values()):
        (each / "unit").unlink(missing_ok=True)
    for acl in acls:
        remove_directories(*mapped[acl], acl)


def _listen(group: Path, floating: str) -> None:
    """The host need not have the address yet: iscsit_setup_np sets IP_FREEBIND."""
    for each in () if floating in _portals(group) else _listen_addresses(floating):
        if each not in _portals(group):
            add_portal(group, with_port(each, SERVED_PORT))


def _listen_addresses(floating: str) -> tuple[str, ...]:
    in_use = {_address(each.name) for each in TARGETS.glob(f"*/tpgt_*/np/*:{SERVED_PORT}")}
    own: tuple[str, ...] = ()
    if in_use and not floating:
        moving = {ip for each in _volume_ids() for ip in _floating_ips(each)}
        own = tuple(each for each in HostAddresses().all() if each not in moving)
    return volume_portals.choose(floating, in_use, listen_addresses(), own)


def _portals(group: Path) -> tuple[str, ...]:
    return tuple(map(_address, sysfs.names(group / "np")))


def _address(portal_name: str) -> str:
    return portal_name.rpartition(":")[0].strip("[]")


def _open(served: ServedVolume, disk: Follower) -> None:
    claim, opened = _device(served.volume, disk.volume), _file(served.volume, disk.volume)
    claim.mkdir(parents=True)
    sysfs.write_attribute(claim / "control", f"udev_path={disk.device}")
    sysfs.write_attribute(claim / "udev_path", disk.device)
    sysfs.write_attribute(claim / "enable", "1")
    opened.mkdir(parents=True)
    sysfs.write_attribute(opened / "alias", served.target)
    sysfs.write_attribute(opened / "control", f"fd_dev_name={disk.device}")
    sysfs.write_attribute(opened / "enable", "1")
    # Reservations would be lost at a failover, and a fenced initiator could write again.
    sysfs.write_attribute(opened / "attrib" / "emulate_pr", "0")
    # Initiators identify the disk by the product name that heads of release 0.3.0 report.
    sysfs.write_attribute(opened / "wwn" / "product_id", "IBLOCK")
    sysfs.write_attribute(opened / "wwn" / "vpd_unit_serial", disk.lun.serial or disk.volume)


def _close(main: VolumeId, volume: VolumeId) -> None:
    remove_directories(*(e for e in (_file(main, volume), _device(main, volume)) if e.is_dir()))


def _close_followers(main: VolumeId, keep: Collection[VolumeId] = ()) -> None:
    for each in sorted(DEVICES.glob(_backstore(main, VolumeId("*")))):
        if (volume := VolumeId(each.name.rpartition("-")[2])) not in keep:
            _close(main, volume)


def refuse_logins(volume: VolumeId) -> tuple[str, ...]:
    """Disables the target without waiting for its I/O. Returns the addresses of its connections:
    an empty one if they can have any, and none if it was not enabled and so has no sessions.

    The kernel marks the portal group inactive, and only then sleeps, for one session after the
    other (iscsi_target_tpg.c, iscsit_tpg_disable_portal_group).
    """
    if (group := _own_group(volume)) is None or not _is_enabled(group):
        return ()
    addresses = tuple(dict.fromkeys((*_portals(group), *_floating_ips(volume))))
    sysfs.begin_write(group / "enable", "0")
    return addresses if addresses and {IPV4, IPV6}.isdisjoint(addresses) else ("",)


def remove(served: ServedVolume) -> None:
    """Closes the target's connections and removes it, even if it is only partly set up."""
    volume, named = served.volume, _group(served.target)
    # Another program may have deleted the backstores, and with them the LUNs.
    is_left = named.parent.is_dir() and not any(named.parent.glob("tpgt_*/lun/lun_*"))
    if group := _own_group(volume) or (named if is_left else None):
        disable(group)
        # A login in progress could still complete, and its commands would fail without the LUNs.
        for ip in _floating_ips(volume):
            _abort(ip)
        _remove_acls(group)
        _remove_luns(group)
        remove_disabled(group)
    _close_followers(volume)
    _close(volume, volume)


def _abort(ip: str) -> None:
    with suppress(DeviceError, OSError):  # not every kernel can abort connections
        tcp_connections.abort_accepted(ip, SERVED_PORT)


def _own_group(volume: VolumeId) -> Path | None:
    """Returns None if the volume has no target. One that is named after it can be its successor's.
    Targets that were created before names could be chosen have no alias."""
    if name := sysfs.attribute(_file(volume) / "alias"):
        return _group(name)
    is_open = sysfs.attribute(_file(volume) / "enable") == "1"
    return _group(served_target(volume)) if is_open else None


def _group(target: str) -> Path:
    return TARGETS / target / "tpgt_1"


def _lun_name(disk: Follower) -> str:
    return f"lun_{disk.lun.number}"


def _backstore(main: VolumeId, volume: VolumeId | None) -> str:
    return f"volume-{main}" if volume in (None, main) else f"lun-{main}-{volume}"


def _device(main: VolumeId, volume: VolumeId | None = None) -> Path:
    return DEVICES / _backstore(main, volume)


def _file(main: VolumeId, volume: VolumeId | None = None) -> Path:
    return _FILES / _backstore(main, volume)


def _is_enabled(group: Path) -> bool:
    return sysfs.attribute(group / "enable") == "1"
