"""The disk of a stock host that has never booted, and the installation of vastskyd on it."""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatch
from pathlib import Path

from tools.lab import agent
from tools.lab.bytecode import package_bytecode
from tools.lab.emulator import Emulator, choose_accel, ensure_emulator
from tools.lab.guest import Guest
from tools.lab.guestroot import AGENT_UNIT, want, write_file
from tools.lab.host import BUILD_LIMIT_S, build_once, digest, run_host
from tools.lab.image import Image, ensure_image
from tools.lab.kernels import STABLE
from tools.lab.network import Segments
from tools.lab.preflight import check_machine
from tools.lab.template import Template, make_overlay

from .guest import StockGuest
from .hardware import MEMORY_MIB, PROFILE, create_disks
from .root import ensure_stock_root

README_PACKAGES = ("./vastskyd_*.deb", "./vastsky-client_*.deb", "./python3-vastskyd_*.deb")
INSTALL = f"apt install {' '.join(README_PACKAGES)}"
ROOT_MIB = 4096
FILES = {
    "/etc/fstab": "/dev/vda / ext4 errors=remount-ro 0 1\n",
    "/etc/hostname": "stock\n",
    "/etc/machine-id": "",
    "/etc/resolv.conf": "",
    "/etc/systemd/timesyncd.conf.d/lab.conf": "[Time]\nFallbackNTP=\n",
    "/etc/needrestart/conf.d/lab.conf": "$nrconf{override_rc}{qr(^lab-agent)} = 0;\n",
    # The product's own patterns for units must not match this name.
    "/etc/systemd/system/lab-agent.service": AGENT_UNIT,
    "/usr/local/lib/vastsky-lab/agent.py": Path(agent.__file__).read_text(),
}


@dataclass(frozen=True)
class StockTemplate(Template):
    """Has no saved memory. Each copy boots, and then installs `debs`."""

    debs: tuple[Path, ...] = ()

    def guest(self, name: str, number: int, root_disk: Path, segments: Segments) -> Guest:
        machine = replace(
            super().guest(name, number, root_disk, segments).machine,
            nics=(*segments.nics(number), segments.add_second_nic("A", number)),
            profile=PROFILE,
            devices=create_disks(root_disk.parent, number),
        )
        return StockGuest(name, number, machine, self.emulator, segments)

    def start_copy(self, guest: Guest) -> None:
        guest.start(incoming=False)
        guest.connect_agent()

    def start_services(self, guest: Guest) -> None:
        guest.run("systemctl start multi-user.target", 300)
        if self.debs:
            guest.put("/run/bytecode", package_bytecode(self.debs))
            for deb in self.debs:
                guest.put(f"/root/{deb.name}", deb.read_bytes())
            guest.run(f"tar -C / -xzf /run/bytecode && {INSTALL} >install.log", 300)


def ensure_stock_template(debs: Sequence[Path]) -> StockTemplate:
    """Returns the template for the README's packages among `debs`, built if necessary."""
    check_machine()
    chosen = tuple(
        deb for each in README_PACKAGES for deb in debs if fnmatch(f"./{deb.name}", each)
    )
    emulator, root = ensure_emulator(), ensure_stock_root(chosen)
    key = digest(str(root), Path(__file__), *FILES.values())
    text = "building the stock image (about 30 s, once)"
    folder = build_once("stock", key, text, lambda work: _build(work, root, emulator), newest=1)
    (modules,) = (root / "usr/lib/modules").iterdir()
    kernel, initrd = (root / f"boot/{name}-{modules.name}" for name in ("vmlinuz", "initrd.img"))
    image = Image(key, kernel, initrd, folder / "golden.ext4", modules.name)
    accel = choose_accel(emulator, ensure_image(kernel=STABLE))
    return StockTemplate(key, image, emulator, accel, MEMORY_MIB, folder, debs=chosen)


def _build(work: Path, base: Path, emulator: Emulator) -> None:
    root = work / "root"
    run_host(["cp", "-a", "--reflink=auto", base, root], BUILD_LIMIT_S)
    for name, text in FILES.items():
        write_file(root, name, text)
    (root / "var/lib/dbus/machine-id").unlink(missing_ok=True)  # systemd would adopt it
    want(root, "sysinit.target", "lab-agent.service")
    make = ["mke2fs", "-q", "-t", "ext4", "-d", root, work / "golden.ext4", f"{ROOT_MIB}M"]
    run_host(make, BUILD_LIMIT_S)
    shutil.rmtree(root)
    final = work.with_suffix("") / "golden.ext4"
    make_overlay(emulator, final, "raw", work / "overlay.qcow2", ROOT_MIB)
