"""Reads which programs, files and accounts a unit needs on its host (systemd.exec(5))."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, Self

from vastskyd.model.mount_points import overlap
from vastskyd.services.units.unit_properties import Values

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
    "CacheDirectory": "/var/cache",
    "LogsDirectory": "/var/log",
    "ConfigurationDirectory": "/etc",
}
_STARTS: Final = ("ExecCondition", "ExecStartPre", "ExecStart", "ExecStartPost")
_STOPS: Final = ("ExecStop", "ExecStopPost")
_RELATIONS: Final = ("ConsistsOf", "BoundBy", "Wants", "Requires", "Upholds")
_CHECKS_OF_FILES: Final = (
    "PathExists", "PathIsDirectory", "DirectoryNotEmpty", "FileNotEmpty", "FileIsExecutable",
)  # fmt: skip
_KEPT: Final = frozenset((
    "LoadState", "User", "Group", "SupplementaryGroups", "DynamicUser", "EnvironmentFiles",
    "WorkingDirectory", "Conditions", "Asserts", "Unit", "TriggeredBy",
    *_OWN_FILES, *_SANDBOX_PATHS, *_CREATED_BELOW,
    *(f"{each}Symlink" for each in _CREATED_BELOW), *_STARTS, *_STOPS, *_RELATIONS,
))  # fmt: skip


class _Command(NamedTuple):
    path: str
    is_optional: bool


class _Check(NamedTuple):
    kind: str
    is_alternative: bool
    is_negated: bool
    argument: str
    result: int
    """Negative if its last evaluation has failed."""

    def __str__(self) -> str:
        return f"{self.kind}={'|' * self.is_alternative}{'!' * self.is_negated}{self.argument}"


@dataclass(frozen=True)
class UnitSettings:
    """A property is absent if it is empty, or unknown to this release of systemd."""

    values: Values

    @classmethod
    def of(cls, values: Values) -> Self:
        return cls({name: values[name] for name in _KEPT if values.get(name)})

    @property
    def load_state(self) -> str:
        return self._text("LoadState")

    @property
    def job(self) -> str:
        """The service that a timer or a path unit starts; empty for a service."""
        return self._text("Unit")

    def triggered_by(self) -> list[str]:
        return self._entries("TriggeredBy")

    def _text(self, name: str) -> str:
        return str(self.values.get(name, ""))

    def _entries(self, *names: str) -> list[Any]:
        return [each for name in names for each in self.values.get(name, ())]

    def _commands(self, *names: str) -> list[_Command]:
        return [_Command(path, is_optional) for path, _, is_optional, *_ in self._entries(*names)]

    def _checks(self, *names: str) -> list[_Check]:
        return [_Check(*each) for each in reversed(self._entries(*names))]  # as they were written

    def users(self) -> list[str]:
        return [] if self.values.get("DynamicUser") else _named([self._text("User")])

    def groups(self) -> list[str]:
        own = "" if self.values.get("DynamicUser") else self._text("Group")
        return _named([own, *self._entries("SupplementaryGroups")])

    def programs(self) -> list[str]:
        """Returns the programs that must exist before the unit starts."""
        commands = [] if self._has_own_files() else self._commands(*_STARTS)
        return [each.path for each in commands if not each.is_optional]

    def runs_only_true(self) -> bool:
        commands = self._commands(*_STARTS[1:], *_STOPS)
        return {each.path.rpartition("/")[2] for each in commands} == {"true"}

    def related_units(self) -> list[str]:
        return sorted(set(self._entries(*_RELATIONS)))

    def unmet_conditions(self) -> list[str]:
        """Returns the conditions that have failed at its last start, as a unit file has them."""
        return [str(each) for each in self._checks("Conditions") if each.result < 0]

    def _has_own_files(self) -> bool:
        return any(self.values.get(each) for each in _OWN_FILES)

    def files(self) -> list[str]:
        """Returns the files and directories that must exist before the unit starts."""
        created = list(self._created())
        used = (path for path in self._used() if not any(overlap(path, each) for each in created))
        # An optional path begins with "-" or "!".
        return [path for path in (*used, *self._checked()) if path.startswith("/")]

    def _created(self) -> Iterator[str]:
        for setting, parent in _CREATED_BELOW.items():
            links = (link for _, link, _ in self._entries(f"{setting}Symlink") if link)
            yield from (f"{parent}/{name}" for name in (*self._entries(setting), *links))

    def _used(self) -> Iterator[str]:
        for path, is_optional in self._entries("EnvironmentFiles"):
            if not is_optional and set(path).isdisjoint("*?["):
                yield path
        yield from (self._text("RootDirectory"), self._text("RootImage"))
        preparations = self._commands("ExecStartPre")
        # Such a command can create the directory, if it may fail or runs outside the sandbox.
        if not (any(each.is_optional for each in preparations) or self._has_own_files()):
            yield self._text("WorkingDirectory")
        if not preparations:
            binds = self._entries("BindPaths", "BindReadOnlyPaths")
            yield from (source for source, _, is_optional, _ in binds if not is_optional)
            yield from () if self._has_own_files() else self._entries(*_SANDBOX_PATHS)

    def _checked(self) -> Iterator[str]:
        for each in self._checks("Conditions", "Asserts"):
            test = each.kind.removeprefix("Assert").removeprefix("Condition")
            if test in _CHECKS_OF_FILES and not (each.is_alternative or each.is_negated):
                yield each.argument


def _named(accounts: list[str]) -> list[str]:
    return [each for each in accounts if each and not each.isdecimal()]
