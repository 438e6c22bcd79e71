"""Finds the units, accounts, programs, files and kernel modules that this host lacks, without
starting or loading any. What cannot be determined counts as present."""

import asyncio
import os
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from vastskyd.kernel import modules, subprocesses
from vastskyd.model.errors import DeviceError
from vastskyd.model.mount_points import overlap
from vastskyd.model.state.needs import Account, Need, NeedKind, Unmet
from vastskyd.services.units.systemd import Systemd
from vastskyd.services.units.unit_settings import UnitSettings

_LOOKUP_TIMEOUT_S = 10.0
_NOT_FOUND = 2  # getent(1)
_SEARCH_PATH = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin")
# Other directories may be on a volume, or hidden by vastskyd's sandbox.
_SYSTEM_DIRECTORIES = ("usr", "bin", "sbin", "lib", "etc", "opt", "var")
_HIDDEN = ("/var/tmp", "/usr/lib/modules", "/lib/modules")  # noqa: S108
_LINKS_MAX = 8
_FINDINGS_OF_UNIT_MAX = 8
_UNUSABLE = ("masked", "bad-setting", "error")


@dataclass(frozen=True)
class _HostFiles:
    """The files below `root`, except those at or above the mount points of volumes."""

    root: Path
    mount_points: Collection[str]

    def lacks_program(self, name: str) -> bool:
        return all(self.lacks(path) for path in {Path(each, name) for each in _SEARCH_PATH})

    def lacks(self, path: Path, links_left: int = _LINKS_MAX) -> bool:
        """Follows symbolic links only within the system's directories."""
        normal = os.path.normpath(path)
        parts = Path(normal).parts[1:]
        if not (links_left and parts and parts[0] in _SYSTEM_DIRECTORIES):
            return False
        if any(overlap(normal, each) for each in (*self.mount_points, *_HIDDEN)):
            return False
        for index in range(len(parts)):
            try:
                target = self.root.joinpath(*parts[: index + 1]).readlink()
            except FileNotFoundError:
                return True
            except OSError:  # it is not a link
                continue
            return self.lacks(
                Path("/", *parts[:index], target, *parts[index + 1 :]), links_left - 1
            )
        return False


async def unmet(
    needs: Sequence[Need],
    systemd: Systemd,
    root: Path = Path("/"),
    mount_points: Collection[str] = (),
) -> list[Unmet]:
    units = await _units(_names(needs, NeedKind.UNIT), systemd)
    users = await _missing("passwd", _users(needs, units.values()))
    groups = await _missing("group", _groups(units.values()))
    files = _HostFiles(root, mount_points)

    def find() -> list[Unmet]:
        missing = _missing_files(needs, files) | {Need(kind=NeedKind.USER, name=n) for n in users}
        found = [Unmet(need=each) for each in needs if each in missing]
        for name, unit in units.items():
            of_unit = _of_unit(Need(kind=NeedKind.UNIT, name=name), unit, users, groups, files)
            found += list(dict.fromkeys(of_unit))[:_FINDINGS_OF_UNIT_MAX]
        return found

    return await asyncio.to_thread(find)  # /opt can be on NFS


async def _units(names: list[str], systemd: Systemd) -> dict[str, UnitSettings]:
    with suppress(DeviceError):
        units = await systemd.settings(names)
        jobs = await systemd.settings([each.job for each in units.values() if each.job])
        # A timer or a path unit needs whatever its service needs.
        return {name: jobs.get(each.job, each) for name, each in units.items()}
    return {}


def _of_unit(
    need: Need, unit: UnitSettings, users: set[str], groups: set[str], files: _HostFiles
) -> Iterator[Unmet]:
    """`users` and `groups` are the missing ones."""
    state = unit.load_state
    if state == "not-found" or state in _UNUSABLE:
        yield Unmet(need=need, state="" if state == "not-found" else state)
        return
    for name in filter(files.lacks_program, unit.programs()):
        yield Unmet(need=need, lacks=Need(kind=NeedKind.PROGRAM, name=name))
    for name in users.intersection(unit.users()):
        yield Unmet(need=need, lacks=Need(kind=NeedKind.USER, name=name))
    for name in sorted(groups.intersection(unit.groups())):
        yield Unmet(need=need, group=name)
    for path in unit.files():
        if path not in unit.programs() and files.lacks(Path(path)):
            yield Unmet(need=need, file=path)


def _missing_files(needs: Sequence[Need], files: _HostFiles) -> set[Need]:
    lacking = modules.missing(_names(needs, NeedKind.MODULE), files.root)
    programs = filter(files.lacks_program, _names(needs, NeedKind.PROGRAM))
    return {Need(kind=NeedKind.MODULE, name=each) for each in lacking} | {
        Need(kind=NeedKind.PROGRAM, name=each) for each in programs
    }


async def accounts(
    needs: Sequence[Need], systemd: Systemd, proc: Path = Path("/proc")
) -> list[Account]:
    """Returns the ids of the needed users, and of the needed units' users and groups."""
    with suppress(DeviceError):
        units = await systemd.settings(_names(needs, NeedKind.UNIT))
        users = await _look_up("passwd", _users(needs, units.values()))
        groups = await _look_up("group", _groups(units.values()))
        found = _accounts(_names(needs, NeedKind.USER), units, users, groups)
        can_map = _has_user_namespaces(proc)
        return [each if each.unit else replace(each, can_map=can_map) for each in found]
    return []


def _has_user_namespaces(proc: Path) -> bool:
    """owners.py needs one for its map. Some hardening guides set this limit to 0."""
    with suppress(OSError, ValueError):
        limit = int((proc / "sys/user/max_user_namespaces").read_bytes())
        return limit > 0 and (proc / "self/uid_map").exists()
    return True


def _accounts(
    owners: list[str],
    units: Mapping[str, UnitSettings],
    users: Mapping[str, list[str]],
    groups: Mapping[str, list[str]],
) -> Iterator[Account]:
    of_units = ((name, user) for name, unit in units.items() for user in unit.users())
    for name, user in (*(("", owner) for owner in owners), *of_units):
        if user in users:
            yield Account(name=user, unit=name, uid=int(users[user][2]), gid=int(users[user][3]))
    for name, unit in units.items():
        for group in filter(groups.__contains__, unit.groups()[:_FINDINGS_OF_UNIT_MAX]):
            yield Account(name=group, unit=name, gid=int(groups[group][2]))


def _names(needs: Sequence[Need], kind: NeedKind) -> list[str]:
    return sorted({each.name for each in needs if each.kind is kind})


def _users(needs: Sequence[Need], units: Iterable[UnitSettings]) -> list[str]:
    return sorted({*_names(needs, NeedKind.USER), *(n for unit in units for n in unit.users())})


def _groups(units: Iterable[UnitSettings]) -> list[str]:
    return sorted({name for unit in units for name in unit.groups()})


async def _missing(database: str, names: list[str]) -> set[str]:
    with suppress(DeviceError):
        return set(names) - (await _look_up(database, names)).keys()
    return set()


async def _look_up(database: str, names: list[str]) -> dict[str, list[str]]:
    """Returns the fields of each account that exists. It uses a process, because a directory
    service can hang."""
    if not names:
        return {}
    command = ("getent", database, "--", *names)
    done = await subprocesses.run(command, _LOOKUP_TIMEOUT_S, ok=(0, _NOT_FOUND))
    rows = [line.split(":") for line in done.output.splitlines()]
    if len(rows) == len(names):
        return dict(zip(names, rows, strict=True))
    found = {row[0]: row for row in rows if row[0] in names}
    # A directory service can answer with another spelling of the name.
    if len(found) < len(rows) and len(names) > 1:
        for name in sorted(set(names) - found.keys()):
            found |= await _look_up(database, [name])
    return found
