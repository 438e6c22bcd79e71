"""Builds a directory tree that has all prerequisites of a host."""

import os
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
MODULES = f"usr/lib/modules/{os.uname().release}"


def put(path: Path, text: str = "") -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)


def complete_host(root: Path) -> Path:
    """As after a boot: no module is loaded yet."""
    (root / "run/systemd/system").mkdir(parents=True)
    for source, directory in (("units", "systemd/system"), ("rules.d", "udev/rules.d")):
        for file in (REPOSITORY / source).iterdir():
            put(root / "usr/lib" / directory / file.name)
    for program in ("dmsetup", "mdadm", "qemu-storage-daemon", "udevadm", "wipefs"):
        put(root / "usr/sbin" / program)
    loadable = ("dm-multipath", "dm-round-robin", "dm-queue-length", "raid1", "nbd", "tls")
    loadable += ("dm-delay", "dm-zero", "loop")
    put(root / MODULES / "modules.dep", "".join(f"kernel/{name}.ko.xz:\n" for name in loadable))
    put(root / MODULES / "modules.builtin", "kernel/drivers/md/dm-mod.ko\n")
    return root
