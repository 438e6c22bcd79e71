"""Asks apt whether the packages can be installed beside those of Proxmox VE 9."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.requirements import require_program

CONTROL = Path(__file__).resolve().parents[2] / "packaging/debian/control"
RELATIONS = ("Depends", "Recommends", "Conflicts", "Breaks", "Provides")
# From the debian/control files of pve-qemu, qemu-server, pve-manager and pve-ha-manager.
PROXMOX = {
    "pve-qemu-kvm": {
        "Version": "11.0.0-2",
        "Conflicts": "kvm, qemu, qemu-kvm, qemu-system-arm, qemu-system-common, qemu-system-data,"
        " qemu-system-x86, qemu-utils",
        "Provides": "qemu-system-arm, qemu-system-x86, qemu-utils",
    },
    "qemu-server": {"Depends": "pve-qemu-kvm (>= 7.1~)"},
    "pve-manager": {"Depends": "qemu-server", "Conflicts": "vlan, vzdump"},
    "pve-ha-manager": {"Conflicts": "watchdog"},
}
Packages = dict[str, dict[str, str]]


def our_packages() -> Packages:
    text = CONTROL.read_text().replace("\n ", " ").replace("${binary:Version}", "1")
    stanzas = re.sub(r",?\s*\$\{[\w:]+\}", "", text).split("\n\n")[1:]
    found = [
        dict(line.split(": ", 1) for line in each.splitlines() if ": " in line) for each in stanzas
    ]
    return {each["Package"]: {k: each[k] for k in RELATIONS if k in each} for each in found}


def debian_packages(ours: Packages) -> Packages:
    """Returns the packages that ours name, each in the lowest version that they accept."""
    relations = ",".join(each.get(key, "") for each in ours.values() for key in RELATIONS[:2])
    found: Packages = {}
    for name, version in re.findall(r"(?:^|[,|])\s*([\w.+-]+)(?: \(>= (\S+)\))?", relations):
        found.setdefault(name, {"Version": version or "1"})
    return {name: each for name, each in found.items() if name not in ours | PROXMOX}


def index(packages: Packages, **more: str) -> str:
    stanzas = (
        {"Package": name, "Version": "1", "Architecture": "all", **fields, **more}
        for name, fields in packages.items()
    )
    return "\n".join("".join(f"{k}: {v}\n" for k, v in each.items()) for each in stanzas)


@pytest.mark.parametrize("installed", [PROXMOX, {}], ids=["proxmox", "debian"])
def test_all_packages_install_without_a_removal(tmp_path: Path, installed: Packages) -> None:
    ours = our_packages()
    (tmp_path / "status").write_text(index(installed, Status="install ok installed"))
    available = index(ours | debian_packages(ours), Filename="none.deb", Size="1")
    (tmp_path / "Packages").write_text(available)
    (tmp_path / "apt.conf").write_text(f'Dir "{tmp_path}"; Dir::State::status "{tmp_path}/status";')
    command = (
        require_program("apt-get", "apt"),
        "--simulate",
        f"--with-source={tmp_path}/Packages",
    )
    plan = subprocess.check_output(
        (*command, "install", *ours),
        env={"APT_CONFIG": f"{tmp_path}/apt.conf", "PATH": "/usr/bin"},
        text=True,
    )
    steps = re.findall(r"^(Inst|Remv) (\S+)", plan, re.M)
    assert [name for step, name in steps if step == "Remv"] == []
    assert ("Inst", "vastsky-proxmox") in steps
    assert (("Inst", "qemu-utils") in steps) is not bool(installed)
