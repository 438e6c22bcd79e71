"""Reads which programs, files and accounts a unit needs on its host (systemd.exec(5))."""

import re
import shlex
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from vastskyd.model.mount_points import overlap

# With one of these, a unit sees other files than the host.
_OWN_FILES: Final = (
    "RootDirectory", "RootImage", "BindPaths", "BindReadOnlyPaths", "MountImages",
    "ExtensionImages", "ExtensionDirectories", "ExecSearchPath",
)  # fmt: skip
_SANDBOX_PATHS: Final = (
    "ReadWritePaths", "ReadOnlyPaths", "InaccessiblePaths", "ExecPaths", "NoExecPaths",
)  # fmt: skip
_CREATED_BELOW: Final = {
    "StateDirectory": "/var/lib",
    "StateDirectorySymlink": "/var/lib",
    "CacheDirectory": "/var/cache",
    "CacheDirectorySymlink": "/var/cache",
    "LogsDirectory": "/var/log",
    "LogsDirectorySymlink": "/var/log",
    "ConfigurationDirectory": "/etc",
}
ACCOUNT_PROPERTIES: Final = "User,Group,SupplementaryGroups,DynamicUser"
PROPERTIES: Final = ",".join((
    "LoadState,FragmentPath,DropInPaths,EnvironmentFiles,WorkingDirectory",
    ACCOUNT_PROPERTIES, *_OWN_FILES, *_SANDBOX_PATHS, *_CREATED_BELOW,
))  # fmt: skip
COMMAND_PROPERTIES: Final = "ExecCondition,ExecStartPre,ExecStart,ExecStartPost"
"""systemctl does not escape their line breaks, so their text could pass for other properties."""

_COMMAND: Final = re.compile(
    r"^(Exec\w+)=\{ path=(.*?) ; argv\[\]=.*? ; ignore_errors=(yes|no) ;", re.MULTILINE | re.DOTALL
)
_CHECK: Final = re.compile(r"^[ \t]*(Assert|Condition)(\w+)[ \t]*=[ \t]*(.*?)\s*?$", re.MULTILINE)
_CHECKS_OF_FILES: Final = (
    "PathExists", "PathIsDirectory", "DirectoryNotEmpty", "FileNotEmpty", "FileIsExecutable",
)  # fmt: skip


@dataclass(frozen=True)
class UnitSettings:
    """The output of `systemctl show` for PROPERTIES, and for COMMAND_PROPERTIES."""

    shown: str
    commands: str = ""

    def value(self, name: str) -> str:
        return next(iter(self._values(name)), "")

    def _values(self, name: str) -> list[str]:
        return re.findall(f"^{name}=(.*)", self.shown, re.MULTILINE)

    def _words(self, *names: str) -> list[str]:
        with suppress(ValueError):
            return [w for name in names for each in self._values(name) for w in shlex.split(each)]
        return []

    def users(self) -> list[str]:
        return [] if self.value("DynamicUser") == "yes" else _named(self._words("User"))

    def groups(self) -> list[str]:
        own = [] if self.value("DynamicUser") == "yes" else self._words("Group")
        return _named([*own, *self._words("SupplementaryGroups")])

    def programs(self) -> list[str]:
        commands = [] if self._has_own_files() else _COMMAND.findall(self.commands)
        return [path for _, path, is_optional in commands if is_optional == "no"]

    def _has_own_files(self) -> bool:
        return any(self.value(each) for each in _OWN_FILES)

    def files(self, root: Path) -> list[str]:
        """Returns the files and directories that must exist before the unit starts."""
        created = [
            f"{parent}/{name}"
            for setting, parent in _CREATED_BELOW.items()
            for word in self._words(setting)
            for name in word.split(":")
        ]
        used = (path for path in self._used() if not any(overlap(path, each) for each in created))
        # An optional path begins with "-" or "!", and a negated check with "!" or "|".
        return [path for path in (*used, *self._checked(root)) if path.startswith("/")]

    def _used(self) -> Iterator[str]:
        for each in self._values("EnvironmentFiles"):
            if found := re.fullmatch(r"([^*?\[]*) \(ignore_errors=no\)", each):
                yield found[1]
        yield from (self.value("RootDirectory"), self.value("RootImage"))
        commands = _COMMAND.findall(self.commands)
        optional = [is_optional for kind, _, is_optional in commands if kind == "ExecStartPre"]
        # Such a command can create the directory, if it may fail or runs outside the sandbox.
        if "yes" not in optional and not self._has_own_files():
            yield self.value("WorkingDirectory")
        if not optional:
            yield from (w.partition(":")[0] for w in self._words("BindPaths", "BindReadOnlyPaths"))
            yield from () if self._has_own_files() else self._words(*_SANDBOX_PATHS)

    def _checked(self, root: Path) -> list[str]:
        """Returns the paths in assertions and conditions, which systemctl cannot print."""
        paths: dict[str, list[str]] = {"Assert": [], "Condition": []}
        for name in (self.value("FragmentPath"), *self._words("DropInPaths")):
            try:
                text = Path(f"{root}/{name}").read_text(encoding="utf-8", errors="replace")
            except OSError:
                return []  # it may reset the others
            for kind, check, value in _CHECK.findall(text):
                if not value:
                    paths[kind].clear()
                elif check in _CHECKS_OF_FILES:
                    paths[kind].append(self._expanded(value))
        return [path for each in paths.values() for path in each if not re.search(r"[%\\]", path)]

    def _expanded(self, text: str) -> str:
        """Replaces the specifiers of the instance name; others remain."""
        instance = self.value("Id").removesuffix(".service").partition("@")[2]
        names = {"%i": instance, "%I": instance.replace("-", "/")}
        return re.sub("%.", lambda found: names.get(found[0], found[0]), text)


def _named(accounts: list[str]) -> list[str]:
    return [each for each in accounts if not each.isdecimal()]
