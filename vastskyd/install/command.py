"""Implements `vastskyd --install-system-files` and `vastskyd --remove-system-files`."""

import asyncio
import os
import re
import shlex
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from vastskyd.config.system_paths import ROOT, is_systemd_running
from vastskyd.install import files
from vastskyd.install.environment import Environment, check, locate
from vastskyd.kernel import subprocesses
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import ConflictError, DeniedError, DeviceError, VastskyError
from vastskyd.node.prerequisites import Needs, find_missing, needs_of

_COMMAND_TIMEOUT_S = 120.0
_SYSTEMD_VERSION_MIN = 253  # for Type=notify-reload
_UNIT = "lib/systemd/system/vastskyd.service"
_BUS = "org.freedesktop.DBus"
_RELOADS = (
    ("systemctl", "daemon-reload"),
    ("udevadm", "control", "--reload"),
    ("busctl", "call", _BUS, "/org/freedesktop/DBus", _BUS, "ReloadConfig"),
)


def main(*, remove: bool, dry_run: bool) -> int:
    installer = Installer(ROOT, _run, locate, dry_run=dry_run)
    try:
        if os.geteuid() != 0 and not dry_run:
            raise DeniedError("only root can change system files", hint="use sudo, or --dry-run")
        (installer.remove if remove else installer.install)()
    except VastskyError as error:
        hint = error.hint or "correct this, then repeat the command"
        sys.stderr.write(f"vastskyd: {error.message}\nhint: {hint}\n")
    except OSError as error:
        sys.stderr.write(f"vastskyd: {error}\n")
    else:
        return 0
    return 1


def _run(argv: Sequence[str]) -> str:
    return asyncio.run(subprocesses.run(argv, _COMMAND_TIMEOUT_S)).output


def _say(line: str) -> None:
    sys.stdout.write(f"{line}\n")


@dataclass(eq=False)
class Installer:
    """Changes the system below `root`. All checks precede the first change, and an interrupted
    run can be repeated. `run` returns a command's output or raises DeviceError."""

    root: Path
    run: Callable[[Sequence[str]], str]
    environment: Callable[[], Environment]
    dry_run: bool = False

    def install(self) -> None:
        self._check_system()
        environment = self.environment()
        check(environment, self.root)
        wanted = files.render(environment, self.root)
        own = set(filter(files.is_own, files.present(self.root)))
        if foreign := [str(path) for path in wanted if os.path.lexists(path) and path not in own]:
            raise ConflictError(
                f"edited, or not installed by this command: {', '.join(foreign)}",
                hint="move these files away; use `systemctl edit` to customise a unit",
            )
        for path, content in wanted.items():
            if self._step(f"install {path}"):
                files.write(path, content)
        for path in sorted(own - wanted.keys()):
            self._unlink(path)
        if is_systemd_running(self.root):
            self._activate()
        else:
            _say("warning: systemd is not running; the files take effect at the next boot")
        self._advise(environment, is_upgrade=bool(own))

    def remove(self) -> None:
        """Keeps the configuration, the state directory and the system users."""
        present = files.present(self.root)
        own = list(filter(files.is_own, present))
        if not own:
            _say("nothing to remove: no files of --install-system-files were found")
            return
        is_live = is_systemd_running(self.root)
        has_package = self._has_package()
        if is_live and not has_package:
            self.run(("sh", str(self.environment().source / "packaging/refuse-removal")))
        if not has_package and self.root / "usr/local" / _UNIT in present:
            if is_live:
                self._command("systemctl", "disable", "--now", "vastskyd.service")
                self._try("sh", str(self.environment().source / "packaging/remove-guards"))
            else:
                self._try("systemctl", "disable", "vastskyd.service")
        for path in present:
            if path in own:
                self._unlink(path)
            else:
                _say(f"keep {path}: edited, or not installed by this command")
        if is_live:
            self._reload()
        if has_package:
            _say("next: `systemctl reenable vastskyd && systemctl restart vastskyd`")

    def _has_package(self) -> bool:
        return (self.root / "usr" / _UNIT).exists() or (self.root / _UNIT).exists()

    def _check_system(self) -> None:
        if self._has_package():
            raise ConflictError(
                "the vastskyd package is installed, and these files would override its own",
                hint="use the package (`systemctl enable --now vastskyd`), or remove it first",
            )
        if is_systemd_running(self.root):
            version = re.match(r"systemd (\d+)", self.run(("systemctl", "--version")))
            if version and int(version[1]) < _SYSTEMD_VERSION_MIN:
                raise ConflictError(
                    f"the units need systemd {_SYSTEMD_VERSION_MIN} or later, not {version[1]}",
                    hint="use a newer distribution, such as Debian 13, or `vastskyd --simulate`",
                )

    def _activate(self) -> None:
        local = self.root / "usr/local/lib"
        self._command("systemd-sysusers", str(local / "sysusers.d/vastskyd.conf"))
        # udev resolves group names when it reads the rules, and reloads only if a file has changed.
        self._command("touch", "-c", str(local / "udev/rules.d/56-vastsky.rules"))
        self._command("systemd-tmpfiles", "--create", str(local / "tmpfiles.d/vastskyd.conf"))
        self._reload()
        self._try(
            "/usr/lib/systemd/systemd-modules-load", str(local / "modules-load.d/vastskyd.conf")
        )

    def _advise(self, environment: Environment, *, is_upgrade: bool) -> None:
        needs = needs_of(tuple(Role), networks=2, nbd=True, tls=True)
        programs = [*needs.programs, "thin_check"]
        for problem in find_missing(Needs(needs.modules, programs), self.root):
            _say(f"warning: {problem}")
        if self.dry_run:
            return
        if is_upgrade:
            _say("next: `systemctl enable vastskyd && systemctl restart vastskyd`")
        else:
            _say("next: `systemctl enable --now vastskyd`")
            _say(f"then: `{environment.programs}/vastskyctl cluster init --single`, or `join`")

    def _reload(self) -> None:
        for argv in _RELOADS:
            self._try(*argv)

    def _try(self, *argv: str) -> None:
        """Continues after a failure, so that the missing programs and modules are still listed."""
        try:
            self._command(*argv)
        except DeviceError as error:
            _say(f"warning: {error.message}")

    def _command(self, *argv: str) -> None:
        if self._step(f"run {shlex.join(argv)}"):
            self.run(argv)

    def _unlink(self, path: Path) -> None:
        if self._step(f"remove {path}"):
            path.unlink()

    def _step(self, action: str) -> bool:
        """Prints the action, and returns whether to perform it."""
        _say(f"would {action}" if self.dry_run else action)
        return not self.dry_run
