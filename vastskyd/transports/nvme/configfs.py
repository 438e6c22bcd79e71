"""Sets up the kernel's NVMe subsystems (nvmet) through configfs.

All other subsystems, hosts and ports are left alone: vastskyd's have their own names and port.
"""

from contextlib import suppress
from pathlib import Path

from vastskyd.kernel import sysfs
from vastskyd.model.cluster.network import NVME_PORT
from vastskyd.model.cluster.records import Transport
from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.ports.transport import Export
from vastskyd.transports.kernel_modules import TargetModules
from vastskyd.transports.listen_addresses import IPV4, listen_addresses
from vastskyd.transports.nvme import names

_NVMET = Path("/sys/kernel/config/nvmet")
_SUBSYSTEMS, _HOSTS, _PORTS = _NVMET / "subsystems", _NVMET / "hosts", _NVMET / "ports"
MODULES = TargetModules("NVMe targets", _NVMET, ("nvmet", "nvmet_tcp"))


def exports(extent: ExtentId | None = None) -> tuple[Export, ...]:
    served = (names.parse_subsystem(name) for name in sysfs.names(_SUBSYSTEMS))
    return tuple(_export(*each) for each in served if each and extent in (None, each[0]))


def _export(extent: ExtentId, epoch: int) -> Export:
    subsystem = _subsystem(extent, epoch)
    admitted = sysfs.names(subsystem / "allowed_hosts")
    host = admitted[0] if admitted else ""
    is_complete = bool(host) and all(
        (port / "subsystems" / subsystem.name).is_symlink() for port in _ports()
    )
    key = (sysfs.attribute(_HOSTS / host / "dhchap_key") or "") if is_complete else ""
    return Export(
        head=names.parse_host(host) or NodeId(""),
        extent=extent,
        epoch=epoch,
        name=names.parse_export_name(extent, key),
        transport=Transport.NVME,
    )


def is_unused(extent: ExtentId, epoch: int) -> bool:
    """configfs does not show a subsystem's controllers."""
    return False


def served_device(extent: ExtentId, epoch: int) -> str:
    device = sysfs.attribute(_namespace(_subsystem(extent, epoch)) / "device_path")
    if not device:
        raise NotFoundError(f"extent {extent} is not served at epoch {epoch}")
    return device


def serve(export: Export, device: str) -> None:
    """Creates a subsystem with the device as its only namespace."""
    subsystem = _subsystem(export.extent, export.epoch)
    subsystem.mkdir()
    namespace = _namespace(subsystem)
    namespace.mkdir()
    sysfs.write_attribute(namespace / "device_path", device)
    sysfs.write_attribute(namespace / "enable", "1")
    host = _HOSTS / names.secret_host_name(export.head, export.extent, export.epoch, export.name)
    host.mkdir(exist_ok=True)
    host.chmod(0o700)  # the kernel would show the keys to all users
    keys = {
        "dhchap_key": names.head_key(export.extent, export.name),
        "dhchap_ctrl_key": names.target_key(export.name),
    }
    for name, key in keys.items():
        if not (host / name).exists():
            raise DeviceError(
                "the kernel's NVMe target does not support authentication",
                hint=(
                    "it needs a kernel with CONFIG_NVME_TARGET_AUTH, as in Debian 13; or use "
                    "NBD: `vastskyctl volume set NAME --transport nbd`"
                ),
            )
        sysfs.write_attribute(host / name, key)
    (subsystem / "allowed_hosts" / host.name).symlink_to(host)
    for port, address in zip(_ports(), listen_addresses(), strict=True):
        _open_port(port, address)
        (port / "subsystems" / subsystem.name).symlink_to(subsystem)


def _open_port(port: Path, address: str) -> None:
    """Sets up the port if necessary. The kernel listens on it while it serves a subsystem."""
    if port.is_dir():
        return
    port.mkdir()
    settings = {
        "addr_trtype": "tcp",
        "addr_adrfam": "ipv4" if address == IPV4 else "ipv6",
        "addr_traddr": address,
        "addr_trsvcid": str(NVME_PORT),
    }
    for name, value in settings.items():
        sysfs.write_attribute(port / name, value)


def remove(extent: ExtentId, epoch: int) -> None:
    """Removes the subsystem. The connections are closed first; otherwise the removed namespace
    would return errors for which heads do not queue their I/O.

    Late requests on old connections reach nothing afterwards, even if the extent is exported again
    under the same name: their controller belongs to the removed subsystem
    (drivers/nvme/target/core.c, nvmet_req_find_ns).
    """
    subsystem = _subsystem(extent, epoch)
    for port in sysfs.names(_PORTS):
        _unlink(_PORTS / port / "subsystems" / subsystem.name)
    namespace = _namespace(subsystem)
    with suppress(FileNotFoundError):
        sysfs.write_attribute(namespace / "enable", "0")  # waits for requests in flight
    _rmdir(namespace)
    for name in sysfs.names(subsystem / "allowed_hosts"):
        _unlink(subsystem / "allowed_hosts" / name)
    for name in sysfs.names(_HOSTS):
        if names.is_host_of(name, extent, epoch):
            _rmdir(_HOSTS / name)
    _rmdir(subsystem)


def _unlink(link: Path) -> None:
    with suppress(FileNotFoundError):
        link.unlink()


def _rmdir(directory: Path) -> None:
    with suppress(FileNotFoundError):
        directory.rmdir()


def _subsystem(extent: ExtentId, epoch: int) -> Path:
    return _SUBSYSTEMS / names.subsystem_name(extent, epoch)


def _namespace(subsystem: Path) -> Path:
    return subsystem / "namespaces" / "1"


def _ports() -> tuple[Path, ...]:
    """Returns the kernel's ports that vastskyd uses, one for each address to listen at."""
    return tuple(_PORTS / str(NVME_PORT + index) for index in range(len(listen_addresses())))
