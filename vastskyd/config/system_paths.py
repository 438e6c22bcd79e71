"""Finds installed units and udev rules, and explains how to start vastskyd on this host."""

import os
from pathlib import Path

ROOT = Path("/")
UNITS = "systemd/system"
RULES = "udev/rules.d"
INSTALL_HINT = (
    "install the vastskyd package (deb or rpm), or run `vastskyd --install-system-files` as root"
)

# The search order of systemd and udev.
_PREFIXES = ("etc", "run", "usr/local/lib", "usr/lib", "lib")


def find_system_file(directory: str, name: str, root: Path = ROOT) -> Path | None:
    """Returns the unit or rules file that takes effect. A masked one is a link to /dev/null."""
    paths = (root / prefix / directory / name for prefix in _PREFIXES)
    return next(filter(os.path.exists, paths), None)


def is_systemd_running(root: Path = ROOT) -> bool:
    """Performs the test of sd_booted(3)."""
    return os.path.isdir(root / "run/systemd/system")


def start_hint(usual: str = "start it with `systemctl start vastskyd`", root: Path = ROOT) -> str:
    """Returns `usual` if systemd can start vastskyd here, and otherwise the alternatives."""
    simulate = "to try it on a simulated cluster, run `vastskyd --simulate`"
    if not is_systemd_running(root):
        return f"this host does not run systemd, which real volumes need; {simulate}"
    if find_system_file(UNITS, "vastskyd.service", root) is None:
        return f"vastskyd.service is not installed: {INSTALL_HINT}; {simulate}"
    return usual
