"""The disk of a host on another platform. It has our packages, and has never booted."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from tools.lab.emulator import Emulator, Profile
from tools.lab.guest import BOOT_LIMIT_S, Guest
from tools.lab.host import BUILD_LIMIT_S, build_once, digest, read_json, run_host
from tools.lab.image import INIT, Image, build_golden, cpio_entry
from tools.lab.network import Segments
from tools.lab.stock.root import run_in
from tools.lab.template import Template, make_overlay

MEMORY_MIB = 1024
HOST_DEBS = ("vastskyd", "vastsky-client", "python3-vastskyd")
_BOOT_MODULES = ("virtio_pci", "virtio_blk", "virtio_net", "virtio_console", "nvme", "ext4")


@dataclass(frozen=True)
class PlatformTemplate(Template):
    """Has no saved memory, so each copy boots."""

    profile: Profile = field(default_factory=Profile)

    def guest(self, name: str, number: int, root_disk: Path, segments: Segments) -> Guest:
        guest = super().guest(name, number, root_disk, segments)
        guest.machine = replace(guest.machine, profile=self.profile)
        return guest

    def start_copy(self, guest: Guest) -> None:
        """The first boot ends before the services, which need the host's identity."""
        machine, options = guest.machine, f"{self.profile.kernel_options} systemd.unit=basic.target"
        guest.machine = replace(machine, profile=replace(self.profile, kernel_options=options))
        guest.start(incoming=False)
        guest.machine = machine
        guest.connect_agent()
        guest.run("systemctl is-system-running --wait || true", BOOT_LIMIT_S)

    def start_services(self, guest: Guest) -> None:
        guest.run("systemctl start multi-user.target", 300)


def select(debs: Sequence[Path], names: Sequence[str]) -> list[Path]:
    return sorted(deb for deb in debs if deb.name.partition("_")[0] in names)


def install(root: Path, debs: Sequence[Path]) -> None:
    """Installs packages in an amd64 root, which also compiles their bytecode."""
    for deb in debs:
        shutil.copy(deb, root / "root")
    if debs:
        run_in(root, "dpkg --install /root/*.deb")


def ensure_platform_image(
    name: str,
    base: Path,
    inputs: Sequence[str | Path],
    adapt: Callable[[Path], bytes],
    emulator: Emulator,
) -> Image:
    """Returns the image of a copy of `base`, built again when one of the `inputs` changes.
    `adapt` completes that copy, and returns the kernel to boot."""

    def build(work: Path) -> None:
        root = work / "root"
        run_host(["cp", "-a", "--reflink=auto", base, root], BUILD_LIMIT_S)
        (work / "kernel").write_bytes(adapt(root))
        (work / "initrd").write_bytes(_make_initrd(root))
        build_golden(work, release_of(root))
        make_overlay(emulator, work.with_suffix("") / "golden.ext4", "raw", work / "overlay.qcow2")

    here = Path(__file__)
    sources = [here.parents[1] / each for each in ("agent.py", "guestroot.py", "image.py")]
    key = digest(str(base), here, *sources, *inputs)
    text = "building the image (about 60 s, once per build)"
    folder = build_once(name, key, text, build, newest=1)
    release = str(read_json(folder / "image.json")["release"])
    return Image(key, folder / "kernel", folder / "initrd", folder / "golden.ext4", release)


def release_of(root: Path) -> str:
    (modules,) = (root / "usr/lib/modules").iterdir()
    return modules.name


def _make_initrd(root: Path) -> bytes:
    """Asks modprobe for the files, because these kernels differ in what is built in."""
    query = ["modprobe", "-C", "/dev/null", "-d", str(root / "usr"), "-S", release_of(root)]
    lines = run_host([*query, "--show-depends", "--all", *_BOOT_MODULES]).decode().splitlines()
    modules = dict.fromkeys(Path(line.split()[1]) for line in lines if line.startswith("insmod"))
    init = INIT.replace("MODULES", " ".join(path.stem for path in modules))
    entries = [
        *((name, 0o40755, b"") for name in ("bin", "dev", "proc", "mnt")),
        ("init", 0o100755, init.encode()),
        ("bin/busybox", 0o100755, (root / "usr/bin/busybox").read_bytes()),
        *((path.name, 0o100644, path.read_bytes()) for path in modules),
        ("TRAILER!!!", 0, b""),
    ]
    return b"".join(cpio_entry(number, *entry) for number, entry in enumerate(entries, 1))
