"""Decides which fence agents and options are acceptable, and keeps the options out of messages.

It follows lib/fencing.py.py of fence-agents 4.12 to 4.17. No error quotes the value of an option.
"""

import json
import re
import shlex
from collections.abc import Mapping
from typing import Final
from urllib.parse import quote, quote_plus

import msgspec

from vastskyd.model.cluster.pairs import IPMI_AGENTS, FenceDevice, check_devices
from vastskyd.model.errors import InvalidError

PASSWORDS: Final = ("password", "passwd")
_IPMI_PASSWORD_MAX_BYTES: Final = 20  # ipmitool would silently truncate a longer one

# Either their metadata looks like that of a power switch, or they must not be started to read it.
_NO_POWER_AGENTS: Final = re.compile(
    "fence_(ack_manual|aws_vpc_net|crosslink|evacuate|kdump|legacy|node|sbd|tool|virtd|watchdog)"
)
# Agents that block a host's storage or network lack `reboot`.
_ACTIONS: Final = frozenset({"on", "off", "status", "reboot"})

_REFUSED: Final = {
    "action": "Vastsky chooses the action",
    "help|version": "the agent would report success without switching the power",
    "missing_as_off|suppress_errors": "an error would count as a power-off",
    "earlyexit|network_fencing|record_only": "the agent would not wait for a power-off",
    "delay|disable_timeout": "Vastsky decides when to fence, and how long to wait",
    "verbose|verbose_level|debug|debug_file|boto3_debug|logfile": "it can record passwords",
    "quiet": "it hides the agent's errors",
    "ssh_options": "it can run a program as root; use /root/.ssh/config instead",
    ".*_script|(?!api_).*_path|exec|openrc|runonfail|runonwarn": "it would run a program as root",
}
# Agents paste these into command lines without quotes.
_WORDS: Final = ("ip", "ipaddr", "cipher", "target", "hexadecimal_kg", "ipmitool_timeout")
_WORD: Final = re.compile(r"""[^-\s'"][^\s'"]*""")
_TRUE: Final = ("1", "yes", "on", "true")
_FALSE: Final = ("0", "no", "off", "false")
_SECRET: Final = re.compile("pass|secret|key|token|community|credential|kg")


class Parameter(msgspec.Struct, frozen=True):
    name: str
    """The current name, even if the metadata lists it under a deprecated one."""
    is_required: bool
    is_flag: bool
    default: str


class Metadata(msgspec.Struct, frozen=True):
    actions: frozenset[str]
    parameters: Mapping[str, Parameter]


def _normal(name: str) -> str:
    return name.replace("-", "_")


def manual_hint(agent: str) -> str:
    return f"`man {agent}` lists the options under STDIN PARAMETERS"


def _no_power_error(agent: str) -> InvalidError:
    return InvalidError(
        f"{agent} cannot switch a host off and on, and report its power state",
        hint="use the agent of a management controller, a PDU or a hypervisor, such as"
        " fence_ipmilan, fence_redfish, fence_apc_snmp or fence_virsh",
    )


def check_safe(device: FenceDevice) -> None:
    """Raises InvalidError for a device whose agent must not be started with these options."""
    check_devices((device,))
    if _NO_POWER_AGENTS.fullmatch(device.agent):
        raise _no_power_error(device.agent)
    for name, value in device.options.items():
        for pattern, reason in _REFUSED.items():
            if re.fullmatch(pattern, _normal(name)):
                raise InvalidError(f"the option {name} is not allowed: {reason}", hint="remove it")
        _check_value(device.agent, _normal(name), value)


def check_hidden(device: FenceDevice) -> None:
    """Raises InvalidError for a secret that the agent passes to a program as an argument. Unlike
    `check_safe`, this does not apply to a takeover, which must work with any stored device."""
    names = {_normal(name) for name, value in device.options.items() if value}
    if "hexadecimal_kg" in names:
        name, hint = "hexadecimal_kg", "remove the Kg key from the controller, or use fence_redfish"
    elif device.agent == "fence_vmware" and not names.isdisjoint(PASSWORDS):
        name, hint = "password of fence_vmware", "use fence_vmware_rest or fence_vmware_soap"
    else:
        return
    raise InvalidError(
        f"the option {name} is not allowed: every local user could read it with ps", hint=hint
    )


def _check_value(agent: str, name: str, value: str) -> None:
    if not value and name not in PASSWORDS:
        raise InvalidError(f"the option {name} is empty", hint="give it a value, or remove it")
    if name == "method" and value.lower() != "onoff":
        raise InvalidError(
            "the option method must be onoff, because a power cycle cannot be confirmed",
            hint="remove it",
        )
    is_ssh_argument = name in ("username", "login") and re.search(r"(^|\s)-", value)
    if is_ssh_argument or (name in _WORDS and not _WORD.fullmatch(value)):
        raise InvalidError(
            f"the option {name} must be one word that does not begin with a hyphen",
            hint="remove any spaces and quotes",
        )
    is_long = len(value.encode()) > _IPMI_PASSWORD_MAX_BYTES
    if agent in IPMI_AGENTS and name in PASSWORDS and is_long:
        raise InvalidError(
            f"an IPMI password has at most {_IPMI_PASSWORD_MAX_BYTES} bytes",
            hint="set a shorter one on the device, or use fence_redfish",
        )


def parse_metadata(agent: str, text: str) -> Metadata:
    """Parses the answer to `action=metadata`. Raises InvalidError if it is something else."""
    from xml.etree import ElementTree as ET  # noqa: PLC0415  # only a set-up needs it

    try:
        root = ET.fromstring(text.strip())  # noqa: S314  # from a program that runs as root
    except ET.ParseError:
        raise _no_power_error(agent) from None
    listed = {_normal(each.get("name", "")): each for each in root.iter("parameter")}
    successors = {_normal(each.get("obsoletes", "")): name for name, each in listed.items()}
    parameters = {}
    for name, each in listed.items():
        content = next((found.attrib for found in each.iter("content")), {})
        parameters[name] = Parameter(
            name=successors.get(name, name),
            is_required=each.get("required") == "1",
            is_flag=content.get("type") == "boolean",
            default=content.get("default", ""),
        )
    return Metadata(frozenset(each.get("name", "") for each in root.iter("action")), parameters)


def check_accepted(device: FenceDevice, metadata: Metadata) -> None:
    """Raises InvalidError for the mistakes that an agent ignores, or only warns about."""
    agent, given = device.agent, dict[str, str]()
    if not metadata.actions >= _ACTIONS:
        raise _no_power_error(agent)
    for name, value in device.options.items():
        parameter = metadata.parameters.get(_normal(name))
        if parameter is None:
            raise InvalidError(f"{agent} has no option {name}", hint=manual_hint(agent))
        if (first := given.setdefault(parameter.name, name)) != name:
            raise InvalidError(f"{first} and {name} are the same option", hint="remove one")
        if parameter.is_flag:
            _check_flag(name, value.lower(), parameter)
    required = {e.name for e in metadata.parameters.values() if e.is_required and not e.default}
    if missing := sorted(required - given.keys() - {"action"}):
        raise InvalidError(f"{agent} also needs {', '.join(missing)}", hint=manual_hint(agent))


def _check_flag(name: str, value: str, parameter: Parameter) -> None:
    """Most agents only test whether a flag is present, so `ssl_insecure=0` would enable it."""
    if value not in _TRUE and not (value in _FALSE and parameter.default.lower() in _TRUE):
        raise InvalidError(
            f"the option {name} is a flag, which the agent may take as set whatever its value",
            hint=f"write {name}=1, or remove it",
        )


def agent_input(options: Mapping[str, str], action: str) -> str:
    """Returns an agent's standard input. It strips each line, and then one pair of quotes."""
    lines = (
        f'{name}="{value}"' if value != value.strip().strip('"') else f"{name}={value}"
        for name, value in options.items()
    )
    return "\n".join((*lines, f"action={action}", ""))


def redacted(text: str, options: Mapping[str, str]) -> str:
    """Replaces each value by `<name>`. Only a secret is also replaced within a word or a number."""
    found = []
    for name, value in options.items():
        is_secret = _SECRET.search(name) is not None
        if is_secret or value.lower() not in (*_TRUE, *_FALSE):
            form = "{}" if is_secret else r"(?<![^\W_]){}(?![^\W_])"
            found += [(len(e), form.format(re.escape(e)), name) for e in _spellings(value)]
    if not found:
        return text
    found.sort(reverse=True)
    pattern = "|".join(f"({each})" for _, each, _ in found)
    return re.sub(pattern, lambda match: f"<{found[(match.lastindex or 1) - 1][2]}>", text)


def _spellings(value: str) -> set[str]:
    """Returns the value as it may appear in a command line, an exception or a URL."""
    literals = (repr(value)[1:-1], repr(value.encode())[2:-1], json.dumps(value)[1:-1])
    words = (shlex.quote(value), value.replace("'", r"'\''"))
    return {value, value.strip(), *literals, *words, quote(value), quote_plus(value)} - {""}
