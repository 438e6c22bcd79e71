"""Finds out whether programs could use the host's own disk instead of an absent volume, and lets
vastsky-guard.service prevent that. See steps/guards.bash."""

import asyncio
import ctypes
import errno
import logging
import math
import os
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from vastskyd.model.cluster.serving import unit_name
from vastskyd.model.errors import DeviceError, InvalidError
from vastskyd.model.mount_points import MOUNT_ROOT, is_plain_path
from vastskyd.model.state.needs import GuardReport, MountPointFault, UnitCondition
from vastskyd.services import mount_points
from vastskyd.services.directory import SettingsDirectory
from vastskyd.services.units.systemd import Systemd

log = logging.getLogger(__name__)

_UNIT: Final = "vastsky-guard.service"
_SEALED: Final = f"{MOUNT_ROOT}/.sealed"
_RETRY_S: Final = 120.0
_REPORTED_MAX: Final = 8
_LIBC: Final = ctypes.CDLL(None, use_errno=True)


class Guards:
    """Looks through the first process, because vastskyd's sandbox makes all paths read-only."""

    def __init__(self, systemd: Systemd, settings: Path, proc: Path) -> None:
        self._systemd = systemd
        self._settings = settings
        self._proc = proc
        self._host = proc / "1/root"
        self._last = GuardReport()
        self._attempt: object = None
        self._retry_s = -math.inf
        self._is_first = True

    def conditions(self) -> tuple[UnitCondition, ...]:
        found = []
        for file in sorted(self._host.glob("etc/systemd/system/*.d/50-vastsky.conf")):
            with suppress(OSError):
                text = file.read_text(encoding="utf-8", errors="replace")
                path = "".join(re.findall(r"^ConditionPathIsMountPoint=(.*)", text, re.MULTILINE))
                found.append(UnitCondition(unit=file.parent.name.removesuffix(".d"), path=path))
        return tuple(found)

    def sealed(self) -> tuple[str, ...]:
        names = (each.rpartition("/")[2] for each in self._entries(_SEALED))
        return tuple(filter(is_plain_path, (each.replace(":", "/") for each in names)))

    async def apply(
        self, conditions: Sequence[UnitCondition], sealed: Sequence[str] = ()
    ) -> GuardReport:
        """Reports a fault once it has outlasted two calls, because each mount briefly lifts a flag,
        and no unit starts during a shutdown."""
        if self._is_first:
            self._is_first = False
            with suppress(OSError):  # left by packaging/remove-guards
                self._settings.with_name("unguarded").unlink()
        wanted = set(filter(_is_safe, conditions))
        found, opened = await asyncio.to_thread(self._inspect, wanted, sealed)
        attempt, now_s = (wanted, found.unsealed, opened), asyncio.get_running_loop().time()
        if not (found.unsealed or found.unguarded or opened):
            self._attempt = None
        elif attempt != self._attempt or now_s >= self._retry_s:
            self._attempt, self._retry_s = attempt, now_s + _RETRY_S
            await self._run(wanted, found.unsealed, opened)
            found, opened = await asyncio.to_thread(self._inspect, wanted, sealed)
            if not (found.unsealed or found.unguarded or opened):
                self._attempt = None
        last, self._last = self._last, found
        return replace(
            found,
            unguarded=tuple(each for each in found.unguarded if each in last.unguarded),
            unsealed=tuple(e for e in found.unsealed if e in last.unsealed)[:_REPORTED_MAX],
        )

    async def _run(
        self, wanted: set[UnitCondition], unsealed: Sequence[str], opened: Sequence[str]
    ) -> None:
        words = " ".join(f"{each.unit}={each.path}" for each in sorted(wanted))
        environment = f"CONDITIONS='{words}'\nUNSEALED='{' '.join(unsealed)}'\n"
        environment += f"OPENED='{' '.join(opened)}'\n"
        try:
            SettingsDirectory(self._settings.with_name("guard")).save_script(environment)
            await self._systemd.job("start", [_UNIT])
        except DeviceError as error:
            log.warning("cannot guard the paths of served volumes: %s", error.message)

    def _inspect(
        self, wanted: set[UnitCondition], sealed: Sequence[str]
    ) -> tuple[GuardReport, list[str]]:
        """Also returns the sealed paths that are to be made writable now."""
        present, recorded = self.conditions(), self.sealed()
        paths = [each for each in self._entries(MOUNT_ROOT) if "/." not in each]
        paths += sorted({*sealed, *recorded})
        states = mount_points.inspect(
            list(filter(is_plain_path, paths)), self._settings, self._proc
        )
        unwanted = {each for each in recorded if each not in sealed or self._was_pinned(each)}
        mounted = MountPointFault.MOUNTED
        opened = [e.path for e in states if e.path in unwanted and e.fault is not mounted]
        # Files that were there first may be a package's, whose upgrade must be able to add others.
        new = set(sealed).difference(recorded)
        ignored = unwanted | {each.path for each in states if each.path in new and each.has_files}
        unused = [each for each in states if not (each.fault or each.path in ignored)]
        empty = (MOUNT_ROOT, *(each.path for each in unused if not each.has_files))
        lacking = new.union(each for each in sealed if not os.path.isdir(f"{self._host}{each}"))
        writable = [e for e in empty if e in lacking or takes_writes(f"{self._host}{e}")]
        misplaced = [each.path for each in unused if each.has_files]
        served = mount_points.served_paths(self._settings)  # a volume may have arrived meanwhile
        misplaced = [each for each in misplaced if each not in served]
        misplaced += self._entries(f"{MOUNT_ROOT}/.misplaced")
        for marker in self._settings.glob("*/hides-files"):
            with suppress(OSError):
                misplaced.append(os.readlink(marker.with_name("mount")))
        report = GuardReport(
            conditions=present,
            sealed=recorded,
            unguarded=tuple(sorted({each.unit for each in wanted.symmetric_difference(present)})),
            unsealed=tuple(each for each in writable if each not in served),
            misplaced=tuple(filter(is_plain_path, misplaced))[:_REPORTED_MAX],
        )
        return report, opened

    def _was_pinned(self, path: str) -> bool:
        """Returns whether only a mount needed the flag, which a crash has left behind."""
        with suppress(OSError):
            return bool(os.stat(f"{self._host}{_SEALED}/{path.replace('/', ':')}").st_size)
        return False

    def _entries(self, directory: str) -> list[str]:
        with suppress(OSError):
            names = (each.name for each in Path(f"{self._host}{directory}").iterdir())
            return [f"{directory}/{name}" for name in sorted(names)]
        return []


def takes_writes(directory: str) -> bool:
    """Returns whether any account could write there. Linux checks the immutable flag before the
    mode, which vastskyd cannot override (inode_permission in fs/namei.c)."""
    if not os.path.isdir(directory):
        return False
    return _LIBC.access(os.fsencode(directory), os.W_OK) == 0 or ctypes.get_errno() == errno.EACCES


def _is_safe(condition: UnitCondition) -> bool:
    """The step reads both values as unquoted words."""
    with suppress(InvalidError):
        return bool(unit_name(condition.unit)) and is_plain_path(condition.path)
    return False
