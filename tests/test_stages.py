"""A test can use only what its stage of ./run installs, whatever else the machine has."""

import asyncio
import re
import subprocess

import pytest

from tests.conftest import ROOT
from tests.requirements import require_program
from tests.stages import installed_by, named_packages, running_in, stage_of

SCRIPT = """
tools() {
    # need comment
    need_programs a=one /usr/bin/b={two,lib3.0} \\
        c=four # five
}
other() {
    need six
}
first() {
    tools
    need seven
}
"""


def test_packages_are_read_from_the_called_functions() -> None:
    assert named_packages(SCRIPT, "first") == {"one", "two", "lib3.0", "four", "seven"}


def test_a_package_of_the_long_tests_is_refused_although_the_program_exists() -> None:
    with pytest.raises(pytest.fail.Exception, match=r"needs restic, which test_(default|slow) "):
        require_program("sh", "restic")


@pytest.mark.parametrize(
    ("markers", "packages"),
    [
        ("", {"zsh"}),
        ("slow", {"zsh"}),
        ("packages", {"lintian"}),
        ("lab smoke", {"lintian"}),
        ("lab packages", {"zsh", "lintian", "restic"}),
        ("long slow", {"zsh", "lintian", "restic"}),
    ],
)
def test_markers_select_the_packages(markers: str, packages: set[str]) -> None:
    assert installed_by(stage_of(markers.split())) & {"zsh", "lintian", "restic"} == packages


async def test_an_undeclared_program_of_another_stage_is_refused() -> None:
    require_program("dpkg", "dpkg")
    command = require_program("/usr/bin/git", "git"), "--version"
    assert await (await asyncio.create_subprocess_exec(*command)).wait() == 0
    with running_in("test_smoke"):
        with pytest.raises(pytest.fail.Exception, match="package of /usr/bin/git"):
            await asyncio.create_subprocess_exec(*command)
        with pytest.raises(pytest.fail.Exception, match="package of /usr/bin/git"):
            subprocess.check_call(command)  # noqa: ASYNC221 - it is not started


def test_a_release_run_installs_every_declared_package() -> None:
    """It runs only a share of the long tests, so it would notice a missing package late."""
    declaration = re.compile(r'require_program\([^,()]+, "([^"]+)"\)')
    found = (declaration.findall(path.read_text()) for path in (ROOT / "tests").rglob("*.py"))
    declared = {name for each in found for name in " ".join(each).split()}
    assert "smbclient" in declared
    assert declared <= installed_by("test_release")
