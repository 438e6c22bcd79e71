"""`vastskyd --install-system-files` below a scratch root. Commands are recorded, not run."""

import os
import shutil
import tomllib
from collections.abc import Iterator, Sequence
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.node.host_files import REPOSITORY, put
from vastskyd.install import files
from vastskyd.install.command import Installer
from vastskyd.install.environment import Environment
from vastskyd.model.errors import ConflictError, DeviceError

UNITS = "usr/local/lib/systemd/system"


class System:
    """A host with the wheel's data files in a virtual environment."""

    def __init__(self, root: Path) -> None:
        self.root, self.venv = root, root / "opt/vastsky"
        self.commands: list[str] = []
        self.failing = ""
        self.version = 257
        (root / "run/systemd/system").mkdir(parents=True)
        put(self.venv / "lib/module.py")
        project = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())
        for directory, patterns in project["tool"]["setuptools"]["data-files"].items():
            for file in (file for pattern in patterns for file in REPOSITORY.glob(pattern)):
                put(self.venv / directory / file.name, file.read_text())

    def installer(self, *, dry_run: bool = False) -> Installer:
        found = Environment(self.venv / "bin", self.venv / "share/vastskyd", (self.venv,))
        return Installer(self.root, self._run, lambda: found, dry_run=dry_run)

    def _run(self, argv: Sequence[str]) -> str:
        self.commands.append(" ".join(argv))
        if argv[0] == self.failing:
            raise DeviceError(f"{self.commands[-1]} failed")
        return f"systemd {self.version} (Debian)"

    def contents(self) -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in self.root.rglob("*") if path.is_file()}

    def assert_refused(self, message: str) -> None:
        before = self.contents()
        with pytest.raises(ConflictError, match=message):
            self.installer().install()
        assert self.contents() == before


@pytest.fixture
def system(tmp_path: Path) -> Iterator[System]:
    umask = os.umask(0o077)
    yield System(tmp_path)
    os.umask(umask)


def test_install_and_remove(system: System, capsys: pytest.CaptureFixture[str]) -> None:
    before = system.contents()
    system.failing = "udevadm"
    system.installer().install()
    installed = {path.name: path for path in system.contents().keys() - before.keys()}
    assert {*os.listdir(REPOSITORY / "units"), *os.listdir(REPOSITORY / "rules.d")} < {*installed}
    assert f"\nExecStart={system.venv}/bin/vastskyd\n" in installed["vastskyd.service"].read_text()
    for path in installed.values():
        assert "/usr/bin/vastsky" not in path.read_text()
        assert (path.stat().st_mode & 0o777, path.parent.stat().st_mode & 0o777) == (0o644, 0o755)
    for name in ("org.vastsky.Vastsky1.conf", "org.vastsky.vastsky1.policy"):
        ElementTree.parse(installed[name])
    programs = [command.split()[0] for command in system.commands]
    order = [programs.index(name) for name in ("systemd-sysusers", "touch", "udevadm", "busctl")]
    assert order == sorted(order)
    assert f"touch -c {installed['56-vastsky.rules']}" in system.commands
    output = capsys.readouterr().out
    assert "apt install dmsetup udev" in output
    assert "next: `systemctl enable --now vastskyd`" in output
    system.installer().remove()
    assert "systemctl disable --now vastskyd.service" in system.commands
    assert system.contents() == before


def test_a_dry_run_changes_nothing(system: System) -> None:
    system.installer(dry_run=True).install()
    assert (files.present(system.root), system.commands) == ([], ["systemctl --version"])
    system.installer().install()
    before = system.contents()
    system.installer(dry_run=True).remove()
    assert system.contents() == before
    assert system.commands[-1].endswith("refuse-removal")


def test_an_upgrade_replaces_files_and_removes_obsolete_ones(system: System) -> None:
    system.installer().install()
    (system.venv / "share/vastskyd/units/vastsky-etcd.service").unlink()
    put(system.venv / "share/vastskyd/units/vastskyd.service", "new\n")
    system.installer().install()
    assert (system.root / UNITS / "vastskyd.service").read_text().startswith("new\n")
    assert not (system.root / UNITS / "vastsky-etcd.service").exists()


def test_an_edited_file_is_neither_replaced_nor_removed(system: System) -> None:
    system.installer().install()
    unit = system.root / UNITS / "vastskyd.service"
    unit.write_text(unit.read_text().replace("WatchdogSec=", "#WatchdogSec="))
    system.assert_refused("edited, or not installed")
    system.installer().remove()
    assert files.present(system.root) == [unit]


def test_a_host_in_use_keeps_its_files(system: System) -> None:
    system.installer().install()
    before, system.failing = system.contents(), "sh"
    with pytest.raises(DeviceError, match="refuse-removal"):
        system.installer().remove()
    assert system.contents() == before


def test_the_package_is_neither_overridden_nor_stopped(system: System) -> None:
    system.installer().install()
    put(system.root / "usr/lib/systemd/system/vastskyd.service")
    system.installer().remove()
    assert not any("disable" in command for command in system.commands)
    system.assert_refused("package is installed")


def test_an_old_systemd_is_refused(system: System) -> None:
    system.version = 252
    system.assert_refused("systemd 253 or later")


@pytest.mark.parametrize(
    ("place", "message"), [("home", "sandbox"), ("tmp", "sandbox"), ("a b", "special characters")]
)
def test_an_unusable_location_is_refused(system: System, place: str, message: str) -> None:
    system.venv = shutil.move(system.venv, system.root / place)
    system.assert_refused(message)


@pytest.mark.parametrize("path", ["opt", "opt/vastsky/lib/module.py", "srv"])
def test_code_that_others_can_modify_is_refused(system: System, path: str) -> None:
    put(system.root / "srv/python")
    (system.venv / "python").symlink_to(system.root / "srv/python")
    (system.root / path).chmod(0o757)
    system.assert_refused(f"can modify .*/{path},")
