"""Finds the units, users, programs and kernel modules that this host lacks, without starting or
loading any. What cannot be determined counts as present."""

import asyncio
import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from vastskyd.kernel import modules, subprocesses
from vastskyd.model.errors import DeviceError
from vastskyd.model.state.needs import Need, NeedKind, Unmet
from vastskyd.transports.served.systemd import Systemd

_LOOKUP_TIMEOUT_S = 10.0
_NOT_FOUND = 2  # getent(1)
_SEARCH_PATH = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin")
# Other directories may be on a volume, or hidden by vastskyd's sandbox.
_SYSTEM_DIRECTORIES = ("usr", "bin", "sbin", "lib", "etc", "opt")
_LINKS_MAX = 8
# With one of these, a unit sees other files than the host.
_OWN_FILES = (
    "RootDirectory", "RootImage", "BindPaths", "BindReadOnlyPaths", "MountImages",
    "ExtensionImages", "ExtensionDirectories", "ExecSearchPath",
)  # fmt: skip
_PROPERTIES = ",".join(("LoadState,User,DynamicUser,ExecStartPre,ExecStart", *_OWN_FILES))
_COMMAND = re.compile(r"^ExecStart\w*=\{ path=(\S+) ; .* ; ignore_errors=no ;", re.MULTILINE)
_UNUSABLE = ("masked", "bad-setting", "error")


async def unmet(needs: Sequence[Need], systemd: Systemd, root: Path = Path("/")) -> list[Unmet]:
    units: dict[str, str] = {}
    with suppress(DeviceError):
        units = await systemd.show(_names(needs, NeedKind.UNIT), _PROPERTIES)
    parts = {name: list(_needs_of_unit(shown)) for name, shown in units.items()}
    wanted = [*needs, *(part for each in parts.values() for part in each)]
    missing = await asyncio.to_thread(_missing_files, wanted, root)  # /opt can be on NFS
    with suppress(DeviceError):
        users = await _missing_users(_names(wanted, NeedKind.USER))
        missing.update(Need(kind=NeedKind.USER, name=each) for each in users)
    found = [Unmet(need=each) for each in needs if each in missing]
    for name, shown in units.items():
        need, state = Need(kind=NeedKind.UNIT, name=name), _value(shown, "LoadState")
        if state == "not-found":
            found.append(Unmet(need=need))
        elif state in _UNUSABLE:
            found.append(Unmet(need=need, state=state))
        else:
            found += (Unmet(need=need, lacks=n) for n in sorted(missing.intersection(parts[name])))
    return found


def _names(needs: Sequence[Need], kind: NeedKind) -> list[str]:
    return sorted({each.name for each in needs if each.kind is kind})


def _value(shown: str, name: str) -> str:
    found = re.search(f"^{name}=(.*)", shown, re.MULTILINE)
    return found[1] if found else ""


def _needs_of_unit(shown: str) -> Iterator[Need]:
    user = _value(shown, "User")
    if user and not user.isdecimal() and _value(shown, "DynamicUser") != "yes":
        yield Need(kind=NeedKind.USER, name=user)
    if not any(_value(shown, each) for each in _OWN_FILES):
        yield from (Need(kind=NeedKind.PROGRAM, name=each) for each in _COMMAND.findall(shown))


async def _missing_users(names: list[str]) -> list[str]:
    """Uses a process, because a directory service can hang."""
    if not names:
        return []
    command = ("getent", "passwd", "--", *names)
    done = await subprocesses.run(command, _LOOKUP_TIMEOUT_S, ok=(0, _NOT_FOUND))
    listed = [line.partition(":")[0] for line in done.output.splitlines()]
    unlisted = [each for each in names if each not in listed] if done.status else []
    if len(names) == 1 or len(unlisted) + len(listed) == len(names):
        return unlisted
    # A directory service can answer with another spelling of the name.
    return [each for each in unlisted if await _missing_users([each])]


def _missing_files(needs: Sequence[Need], root: Path) -> set[Need]:
    lacking = modules.missing(_names(needs, NeedKind.MODULE), root)
    return {Need(kind=NeedKind.MODULE, name=each) for each in lacking} | {
        Need(kind=NeedKind.PROGRAM, name=name)
        for name in _names(needs, NeedKind.PROGRAM)
        if all(_is_absent(path, root) for path in {Path(each, name) for each in _SEARCH_PATH})
    }


def _is_absent(path: Path, root: Path, links_left: int = _LINKS_MAX) -> bool:
    """Follows symbolic links only within the system's directories."""
    parts = Path(os.path.normpath(path)).parts[1:]
    if not (links_left and parts and parts[0] in _SYSTEM_DIRECTORIES):
        return False
    for index in range(len(parts)):
        try:
            target = root.joinpath(*parts[: index + 1]).readlink()
        except FileNotFoundError:
            return True
        except OSError:  # it is not a link
            continue
        followed = Path("/", *parts[:index], target, *parts[index + 1 :])
        return _is_absent(followed, root, links_left - 1)
    return False
