"""The CPUs, network cards and built-in disks of a stock host."""

from __future__ import annotations

from pathlib import Path

from tools.lab.disks import MIB
from tools.lab.emulator import Plugged, Profile, block_options, flat

MEMORY_MIB = 2048
_FOR_EMULATION = "tsc=reliable no_timer_check mitigations=off norandmaps cryptomgr.notests"
PROFILE = Profile(
    kernel_options=f"root=/dev/vda ro quiet console=ttyS0 {_FOR_EMULATION}",
    cpus="2,maxcpus=128",
    # A bridge forwards unsegmented TCP packets regardless of its MTU.
    nic_options="romfile=,host_tso4=off,host_tso6=off",
)

FIRST_DISK_MIB, DISK_MIB = 256, 64
SCSI_SECTOR_BYTES = (512, 4096) * 12
NAMESPACES = (1, 2)
ARRAY_MEMBERS = ("array0", "array1")


def create_disks(folder: Path, host_number: int) -> tuple[str, ...]:
    """Creates the files of the built-in disks, and returns QEMU's arguments."""
    devices = [*_scsi_devices(folder.name, host_number), *_nvme_devices(folder.name)]
    devices += [
        {"driver": "virtio-blk-pci", "drive": f"file-{n}", "serial": n} for n in ARRAY_MEMBERS
    ]
    arguments = []
    for name in sorted({str(d["drive"]).removeprefix("file-") for d in devices if "drive" in d}):
        path = folder / f"built-in-{name}.raw"
        with path.open("wb") as file:
            file.truncate((FIRST_DISK_MIB if name == "sas0" else DISK_MIB) * MIB)
        arguments += ["-blockdev", flat(block_options(Plugged(name, path, "", 0)))]
    return (*arguments, *(word for device in devices for word in ("-device", flat(device))))


def _scsi_devices(host: str, host_number: int) -> list[dict[str, object]]:
    """512e and 4Kn disks. A second adapter also reaches the first one."""
    adapters = [{"driver": "virtio-scsi-pci", "id": name} for name in ("hba0", "hba1")]
    disks = [
        {
            "driver": "scsi-hd",
            "bus": "hba0.0",
            "drive": f"file-sas{number}",
            "serial": f"{host}-sas{number}",
            "wwn": f"0x5000c500{host_number:04x}{number:04x}",
            "logical_block_size": sector_bytes,
            "physical_block_size": 4096,
            "share-rw": True,
        }
        for number, sector_bytes in enumerate(SCSI_SECTOR_BYTES)
    ]
    return [*adapters, *disks, disks[0] | {"bus": "hba1.0"}]


def _nvme_devices(host: str) -> list[dict[str, object]]:
    """One SSD, whose two controllers share its namespaces."""
    controller = {"driver": "nvme", "subsys": "ssd", "serial": f"{host}-ssd"}
    namespace = {"driver": "nvme-ns", "bus": "port0", "shared": True}
    return [
        {"driver": "nvme-subsys", "id": "ssd", "nqn": host},
        *(controller | {"id": name} for name in ("port0", "port1")),
        *(namespace | {"drive": f"file-ns{n}", "nsid": n} for n in NAMESPACES),
    ]
