"""The preflight check and the hints for starting vastskyd, on directory trees."""

from pathlib import Path

import pytest

from tests.node.host_files import MODULES, complete_host, put
from vastskyd.config.system_paths import start_hint
from vastskyd.model.cluster.records import Role
from vastskyd.node.prerequisites import find_missing, needs_of

ALL = needs_of(tuple(Role), 2, nbd=True, tls=True)


@pytest.fixture
def root(tmp_path: Path) -> Path:
    return complete_host(tmp_path)


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("run/systemd/system", "systemd is not running"),
        ("usr/sbin/dmsetup", "`apt install dmsetup` or `dnf install device-mapper`"),
        ("usr/lib/udev/rules.d/56-vastsky.rules", "56-vastsky.rules; install the vastskyd package"),
        ("usr/lib/systemd/system/vastsky-export@.service", "rules: vastsky-export@.service;"),
        (f"{MODULES}/modules.builtin", "missing kernel modules: dm-mod;"),
        ("usr/lib/modules", "dm-mod, dm-multipath, dm-round-robin, dm-delay, dm-zero, loop, raid1"),
    ],
)
def test_a_missing_prerequisite_is_named(root: Path, path: str, expected: str) -> None:
    assert find_missing(ALL, root) == ()
    (root / path).rename(root / "moved")
    (problem,) = find_missing(ALL, root)
    assert expected in problem


def test_a_loaded_module_needs_no_file(root: Path) -> None:
    (root / MODULES / "modules.builtin").unlink()
    (root / "sys/module/dm_mod").mkdir(parents=True)
    assert find_missing(ALL, root) == ()


def test_modules_are_checked_under_protect_kernel_modules(root: Path) -> None:
    outside = root / "proc/1/root"
    (outside / "usr/lib").mkdir(parents=True)
    (root / "usr/lib/modules").rename(outside / "usr/lib/modules")
    (root / "usr/lib/modules").mkdir(mode=0)
    try:
        assert find_missing(ALL, root) == ()
        (outside / MODULES / "modules.builtin").unlink()
        assert "dm-mod" in find_missing(ALL, root)[0]
        (outside / MODULES / "modules.builtin").mkdir()  # unreadable, which proves nothing
        assert find_missing(ALL, root) == ()
    finally:
        (root / "usr/lib/modules").rmdir()


def test_a_masked_unit_is_reported(root: Path) -> None:
    (root / "run/systemd/system/vastsky-export@.service").symlink_to("/dev/null")
    (problem,) = find_missing(ALL, root)
    assert problem.startswith("vastsky-export@.service is masked")


def test_requirements_depend_on_roles_and_settings() -> None:
    def missing(role: Role, *, nbd: bool = True, tls: bool = True) -> str:
        return " ".join(find_missing(needs_of([role], 1, nbd=nbd, tls=tls), Path("/nonexistent")))

    assert missing(Role.MANAGER) == ""
    assert "mdadm" not in missing(Role.STORAGE)
    assert "63-vastsky.rules" in missing(Role.HEAD), "it hides journals from mdadm"
    assert "qemu" in missing(Role.STORAGE)
    assert "qemu" not in missing(Role.STORAGE, nbd=False) + missing(Role.HEAD)
    assert "raid1, nbd, tls;" in missing(Role.HEAD)
    assert "raid1, nbd;" in missing(Role.HEAD, tls=False)
    assert "raid1;" in missing(Role.HEAD, nbd=False)


def test_the_start_hint_names_a_command_that_can_work(root: Path) -> None:
    assert start_hint(root=root) == "start it with `systemctl start vastskyd`"
    (root / "usr/lib/systemd/system/vastskyd.service").unlink()
    assert "vastskyd --install-system-files" in start_hint(root=root)
    put(root / "usr/local/lib/systemd/system/vastskyd.service")
    assert start_hint("usual", root) == "usual"
    (root / "run/systemd/system").rmdir()
    assert "vastskyd --simulate" in start_hint(root=root)
