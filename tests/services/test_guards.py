"""The steps and the checks that keep programs from using a head's own disk."""

import asyncio
import re
import sys
from pathlib import Path

import pytest
from msgspec.structs import replace

from tests.kernel.loops import loop_device
from tests.requirements import require_program
from tests.services.namespace import namespace
from tests.services.serving_fixtures import ON_HOST
from tests.services.step_fixtures import MOUNT, Head
from tests.units.unit_fixtures import UNITS
from vastskyd.model.cluster.serving import Mount
from vastskyd.model.errors import DeviceError
from vastskyd.model.state.needs import GuardReport, UnitCondition
from vastskyd.model.units import MIB
from vastskyd.services.guards import Guards

PLAIN = replace(ON_HOST, serving=replace(ON_HOST.serving, mount=Mount(create=True), units=()))
CONDITION = UnitCondition(unit="db.service", path=MOUNT)
OWN = "/srv/app/data"
NO_FLAGS = "chattr() { return 1; }"


def with_the_units_capabilities() -> tuple[str, str]:
    unit = (UNITS / "vastsky-guard.service").read_text()
    names = " ".join(re.findall(r"^CapabilityBoundingSet=(.*)", unit, re.MULTILINE)).split()
    kept = "".join(f",+{each.removeprefix('CAP_').lower()}" for each in names)
    return "setpriv", f"--bounding-set=-all{kept}"


class GuardedHead(Head):
    """Stands in for systemd too, and runs the step of vastsky-guard.service."""

    def __init__(self, space, path: Path) -> None:
        super().__init__(space, path / "served")
        (path / "served").mkdir()
        self.stubs, self.runs, self._top = "", 0, path
        self.sh("mount -t tmpfs none /etc/systemd/system")
        self.guards = Guards(self, path / "served", self.path("/proc"))

    async def job(self, verb, units):
        self.runs += 1
        script = f"systemctl() {{ :; }}\n{self.stubs}\n. $0 guard_host"
        command = ("bash", "-c", script, str(self._top / "guard/steps"))
        done = self._space.run(*with_the_units_capabilities(), *command, check=False)
        if done.returncode:
            raise DeviceError(done.stdout)

    def guard(self, *conditions: UnitCondition, sealed=()) -> GuardReport:
        return asyncio.run(self.guards.apply(conditions, sealed))

    def takes_writes(self, path: str = MOUNT) -> bool:
        return bool(self.sh(f"(mkdir -p {path}/job && rmdir {path}/job && echo yes) 2>&- || :"))


@pytest.fixture
def head(tmp_path):
    require_program("chattr", "e2fsprogs")
    with namespace() as space:
        yield GuardedHead(space, tmp_path)


@pytest.fixture
def device(tmp_path, head):
    with loop_device(tmp_path, 16 * MIB) as path:
        head.configure(PLAIN, path)
        yield path


@pytest.mark.usefixtures("device")
def test_a_path_takes_writes_only_while_its_volume_is_mounted(head) -> None:
    for _ in range(2):
        assert head.step("mount_start") == ""
        assert head.takes_writes()
        assert not head.takes_writes("/srv/vastsky/other")
        head.sh(f"umount {MOUNT}")  # as in a crash
        assert not head.takes_writes()
    assert head.step("mount_start") == head.step("mount_stop") == ""
    assert not head.takes_writes()
    assert head.sh("ls -A /srv/vastsky") == ""


@pytest.mark.usefixtures("device")
def test_files_in_a_mount_point_are_set_aside_and_reported_until_they_are_gone(head) -> None:
    head.sh(f"mkdir -p {MOUNT}; echo data >{MOUNT}/.dump")
    assert head.step("mount_start") == ""
    (path,) = head.guard().misplaced
    assert head.sh(f"cat {path}/.dump; rm -r {path}") == "data\n"
    assert head.guard() == GuardReport()


@pytest.mark.usefixtures("device")
def test_a_volume_is_mounted_although_nothing_can_be_guarded(head) -> None:
    head.sh(f"mkdir -p {MOUNT}; touch {MOUNT}/dump")
    head.stubs = f"{NO_FLAGS}; mv() {{ return 1; }}"
    assert head.step("mount_start", head.stubs) == ""
    assert head.is_mounted()
    assert head.guard() == GuardReport(misplaced=(MOUNT,))
    assert head.guard() == GuardReport(misplaced=(MOUNT,), unsealed=("/srv/vastsky",))
    assert head.runs == 1


def test_leftover_mount_points_are_sealed_but_no_mount_or_link(head) -> None:
    head.sh("""mkdir -p /srv/vastsky /srv/other; cd /srv/vastsky; mkdir empty used mounted
        touch used/file; ln -s /srv/other link; mount -t tmpfs none mounted""")
    for _ in range(2):
        assert head.guard() == GuardReport(misplaced=("/srv/vastsky/used",))
    assert head.runs == 1
    names = ("new", "empty", "used", "mounted", "link")
    assert [n for n in names if head.takes_writes(f"/srv/vastsky/{n}")] == [*names[2:]]


def test_the_mount_point_of_another_account_is_sealed(head) -> None:
    """vastskyd lacks CAP_DAC_OVERRIDE, so its own access says nothing about the owner's."""
    head.sh("mkdir -p /srv/vastsky/own; chown 999 /srv/vastsky/own")
    assert head.takes_writes("/srv/vastsky/own")
    check = "import sys; from vastskyd.services.guards import takes_writes as t; "
    check += "print(t(sys.argv[1]))"
    command = f"setpriv --bounding-set=-dac_override {sys.executable} -c '{check}' /srv/vastsky/own"
    assert head.sh(command) == "True\n"
    assert head.guard() == GuardReport()
    assert not head.takes_writes("/srv/vastsky/own")


def test_an_own_mount_point_is_created_in_a_directory_without_write_permission(head) -> None:
    """Fedora's root directory has this mode."""
    head.sh("mkdir -m 555 /srv/app")
    assert head.guard(sealed=(OWN,)).sealed == (OWN,)
    assert not head.takes_writes(OWN)


@pytest.mark.parametrize("units", [(), ("db.service",)], ids=["plain", "service"])
def test_only_a_plain_mount_seals_its_own_mount_point(head, device, units) -> None:
    serving = replace(PLAIN.serving, mount=Mount(create=True, path=OWN), units=units)
    head.directory.remove()
    head.configure(replace(PLAIN, serving=serving), device)
    assert head.step("mount_start") == ""
    assert head.takes_writes(OWN)
    assert head.guard().sealed == (() if units else (OWN,)), "its flag cannot be lifted yet"
    head.sh(f"umount {OWN}")  # as in a crash
    assert head.takes_writes(OWN) == bool(units)
    head.directory.remove()
    assert head.guard() == GuardReport()
    assert head.takes_writes(OWN)


def test_a_standby_head_seals_an_own_mount_point_unless_it_had_files(head) -> None:
    head.sh("mkdir /srv/package /srv/other; touch /srv/package/file; ln -s other /srv/link")
    paths = (OWN, "/srv/link", "/srv/package")
    for _ in range(2):
        assert head.guard(sealed=paths) == GuardReport(sealed=(OWN,))
    assert head.runs == 1
    assert [each for each in paths if not head.takes_writes(each)] == [OWN]
    head.sh(f"chattr -i {OWN}; touch {OWN}/dump")
    assert head.guard(sealed=paths).misplaced == (OWN,)
    head.sh(f"rm -r {OWN}")
    assert head.guard(sealed=paths) == GuardReport(sealed=(OWN,))
    assert not head.takes_writes(OWN)
    head.sh(f"sh {UNITS.parent}/packaging/remove-guards; [ ! -e /srv/vastsky ]")
    assert head.takes_writes(OWN)


def test_a_former_mount_point_does_not_prevent_a_mount_below_it(head, device) -> None:
    head.directory.remove()
    assert head.guard(sealed=("/srv/app",)).sealed == ("/srv/app",)
    serving = replace(PLAIN.serving, mount=Mount(create=True, path=OWN))
    head.configure(replace(PLAIN, serving=serving), device)
    assert head.step("mount_start") == ""
    assert head.guards.sealed() == (OWN,)


def test_an_own_mount_point_that_cannot_be_sealed_is_reported(head) -> None:
    head.stubs = NO_FLAGS
    head.guard(sealed=(OWN,))
    assert OWN in head.guard(sealed=(OWN,)).unsealed


def test_conditions_are_written_changed_and_removed(head) -> None:
    unsafe = (replace(CONDITION, unit="../x.service"), replace(CONDITION, path="/a';b"))
    for wanted in ((CONDITION,), (replace(CONDITION, path="/var/lib/db"),), ()):
        assert head.guard(*wanted, *unsafe).conditions == wanted
    assert head.sh("ls /etc/systemd/system") == ""
    head.sh("mount -o remount,ro /etc/systemd/system")
    assert [head.guard(CONDITION).unguarded for _ in range(2)] == [(), ("db.service",)]


def test_removing_the_package_undoes_the_guards_and_keeps_files(head) -> None:
    head.sh("mkdir -p /srv/vastsky/empty /srv/vastsky/used; touch /srv/vastsky/used/file")
    head.guard(CONDITION)
    remove = f"sh {UNITS.parent}/packaging/remove-guards; find /srv /etc/systemd/system -mindepth 1"
    assert head.sh(remove).split() == [
        "/srv/vastsky",
        "/srv/vastsky/used",
        "/srv/vastsky/used/file",
    ]
    head.sh("rm -r /srv/vastsky/used")
    assert head.sh(remove) == ""


@pytest.mark.usefixtures("device")
def test_nothing_restores_the_guards_after_a_downgrade(head) -> None:
    """A volume keeps its steps until it stops, and vastskyd runs until the package restarts it."""
    assert head.step("mount_start") == ""
    head.guard(CONDITION)
    head.sh(f"sh {UNITS.parent}/packaging/remove-guards")
    assert head.guard(CONDITION).conditions == ()
    for step in ("mount_stop", "mount_start", "mount_stop"):
        assert head.step(step) == ""
        assert head.takes_writes("/srv/vastsky/other")


def test_the_next_vastskyd_restores_the_guards(head) -> None:
    head.sh(f"mkdir -p /run/vastsky; sh {UNITS.parent}/packaging/remove-guards")
    guards = Guards(head, head.path("/run/vastsky/served"), head.path("/proc"))
    assert head.path("/run/vastsky/unguarded").exists()
    asyncio.run(guards.apply(()))
    assert not head.path("/run/vastsky/unguarded").exists()


@pytest.mark.default_cases("with-units")
@pytest.mark.parametrize("sealed", [(), (OWN,)], ids=["with-units", "without-units"])
def test_a_flag_that_only_the_mount_needed_is_lifted_after_a_crash(head, device, sealed):
    head.sh(f"install -d -o 4001 /srv/app; mkdir {OWN}; touch {OWN}/local")
    own = replace(PLAIN.serving, mount=Mount(create=True, path=OWN))
    head.directory.remove()
    head.configure(replace(PLAIN, serving=own), device)
    assert head.step("mount_start") == ""
    head.sh(f"umount {OWN}")
    head.directory.remove()
    head.guard(sealed=sealed)  # as one that has begun just before a mount
    assert not head.takes_writes(OWN)
    head.sh("rm -r /run/vastsky/pinned")
    head.guards = Guards(head, head.directory.path.parent, head.path("/proc"))
    assert head.guard(sealed=sealed).misplaced == ()
    assert head.takes_writes(OWN)
