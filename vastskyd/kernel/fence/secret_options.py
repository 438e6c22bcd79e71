"""Keeps secrets off the command lines of ipmitool and of the SNMP programs.

Their agents would pass them as arguments, which every user can read in /proc until the program
overwrites them. Instead, such an agent holds the secrets in its descriptor 3, and gets a prefix
for its command that makes the program read them there.
"""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from vastskyd.kernel.fence.options import PASSWORDS
from vastskyd.model.cluster.pairs import IPMI_AGENTS, FenceDevice
from vastskyd.model.errors import DeviceError

_SNMP_AGENTS: Final = re.compile(r"fence_(\w+_snmp|emerson|ibmblade|intelmodular|ipdu|lindypdu)")
_SNMP_SETTINGS: Final = {
    "community": "defCommunity",
    "password": "defAuthPassphrase",
    "passwd": "defAuthPassphrase",
    "snmp_priv_passwd": "defPrivPassphrase",
}
# The agent chooses the SNMP version and the security level by the options that are present.
_PLACEHOLDER: Final = "vastsky-placeholder"
_WITHOUT_PLACEHOLDERS: Final = (
    f'for a; do shift; [ "$a" = {_PLACEHOLDER} ] || [ "$1" = {_PLACEHOLDER} ] ||'
    ' set -- "$@" "$a"; done; exec 3</proc/$PPID/fd/3; exec "$@"'
)
_IPMITOOL_PREFIX: Final = {
    "use_sudo": "1",
    "sudo_path": """sh -c 'exec "$@" -f /proc/$PPID/fd/3' sh""",
}


class AgentInput(msgspec.Struct, frozen=True):
    options: Mapping[str, str]
    descriptor_text: str = ""


def separate_secrets(device: FenceDevice, runtime_path: Path) -> AgentInput:
    if device.agent in IPMI_AGENTS:
        return _for_ipmitool(dict(device.options))
    if _SNMP_AGENTS.fullmatch(device.agent):
        return _for_snmp(dict(device.options), runtime_path / "fence")
    return AgentInput(device.options)


def _for_ipmitool(options: dict[str, str]) -> AgentInput:
    password = max(options.pop(name, "") for name in PASSWORDS)
    return AgentInput(options | _IPMITOOL_PREFIX if password else options, password)


def _for_snmp(options: dict[str, str], directory: Path) -> AgentInput:
    lines = []
    for name, value in options.items():
        if value and (setting := _SNMP_SETTINGS.get(name.replace("-", "_"))):
            escaped = value.replace("\\", "\\\\").replace('"', '\\"')
            lines.append(f'{setting} "{escaped}"\n')
            options[name] = _PLACEHOLDER
    if not lines:
        return AgentInput(options)
    _link_configuration(directory)
    prefix = f"sh -c '{_WITHOUT_PLACEHOLDERS}' sh env 'SNMPCONFPATH=/etc/snmp:{directory}'"
    options |= {f"{each}_path": f"{prefix} {each}" for each in ("snmpget", "snmpset", "snmpwalk")}
    return AgentInput(options, "".join(lines))


def _link_configuration(directory: Path) -> None:
    """Net-SNMP only searches directories. Such a link needs no free block in /run."""
    link = directory / "snmp.conf"
    try:
        if not link.is_symlink():
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            link.symlink_to("/proc/self/fd/3")
    except OSError as error:
        raise DeviceError(f"cannot create {link}: {error.strerror}") from None
