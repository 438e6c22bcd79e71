"""Binds units to their volume's followers where the steps of 0.9.0, which know none, still run.

vastskyd's sandbox cannot write a drop-in, so a script in the volume's directory does.
"""

import shlex

from vastskyd.model.mount_points import MOUNT_ROOT
from vastskyd.ports.volume_target import ServedVolume
from vastskyd.transports.served import plan
from vastskyd.transports.served.directory import SettingsDirectory
from vastskyd.transports.served.units.systemd import Systemd

_UNITS = "/run/systemd/system"
_SCRIPT = "bind-followers"


def _drop_in(volume: ServedVolume) -> str:
    """The older drop-in has already given each unit a mount namespace."""
    mounted = [each for each in volume.followers if each.mount_point]
    needs = " ".join(plan.unit("mount", each.volume) for each in mounted)
    own = (each.mount_point for each in mounted if each.mount_point.startswith(f"{MOUNT_ROOT}/"))
    lines = ["[Unit]", f"BindsTo={needs}", f"After={needs}", "[Service]"]
    return "\n".join([*lines, *(f"ReadWritePaths=-{path}" for path in own)]) if mounted else ""


def _script(volume: ServedVolume, text: str) -> str:
    name = f"51-vastsky-{volume.volume}.conf"
    lines = [
        "set -eu; shopt -s nullglob",
        f"for path in {_UNITS}/*.d/{name}; do",
        '    rm "$path"; rmdir --ignore-fail-on-non-empty "${path%/*}"',
        "done",
    ]
    for unit in volume.serving.units if text else ():
        folder = shlex.quote(f"{_UNITS}/{unit}.d")
        lines += [f"mkdir -p {folder}", f"printf '%s\\n' {shlex.quote(text)} >{folder}/{name}"]
    return "\n".join([*lines, "systemctl daemon-reload", ""])


async def bind(volume: ServedVolume, directory: SettingsDirectory, systemd: Systemd) -> None:
    if directory.has_steps_of_0_9():
        await _write(volume, _drop_in(volume), directory, systemd)


async def unbind(volume: ServedVolume, directory: SettingsDirectory, systemd: Systemd) -> None:
    await _write(volume, "", directory, systemd)


async def _write(
    volume: ServedVolume, text: str, directory: SettingsDirectory, systemd: Systemd
) -> None:
    if text or directory.has(_SCRIPT):
        directory.save_file(_SCRIPT, _script(volume, text))
        await systemd.run(("/bin/bash", str(directory.path / _SCRIPT)))
        if not text:
            (directory.path / _SCRIPT).unlink()
