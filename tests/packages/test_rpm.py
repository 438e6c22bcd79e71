"""Tests the RPM packages as far as that is possible without Fedora."""

import re
import sysconfig
import tomllib
import venv
from importlib import metadata
from pathlib import Path

import pytest

from tests.packages.built import (
    TOUCHED_UNITS,
    Package,
    all_debs,
    documents,
    installed,
    read_deb,
    read_rpm,
    tool,
)
from tests.requirements import require_program
from vastskyd import __version__

ROOT = Path(__file__).resolve().parents[2]
SPEC = ROOT / "packaging/rpm/vastskyd.spec"
# Debian 12's rpmlint compares programs with the numbers of sections; the test below does it right.
WRONG = "no-manual-page-for-binary"
NO_HOME_PAGE = re.compile(r"W: (no-url-tag|invalid-url Source0: vastskyd-[\d.]+\.tar\.gz)$")


@pytest.fixture(scope="module")
def ours(rpms: tuple[Path, ...]) -> dict[str, Package]:
    found = [read_rpm(rpm) for rpm in rpms]
    return {package.name: package for package in found}


@pytest.fixture(scope="module")
def debians(debs: tuple[Path, ...], tmp_path_factory: pytest.TempPathFactory) -> dict[str, Package]:
    work = tmp_path_factory.mktemp("control")
    found = [read_deb(deb, work) for deb in all_debs(debs)]
    return {package.name: package for package in found}


def test_rpmlint_finds_nothing(rpms: tuple[Path, ...]) -> None:
    sources = rpms[0].parent.glob("*.src.rpm")
    config = SPEC.with_name("rpmlint-outside-fedora.toml")
    said = tool("rpmlint", "--config", config, *rpms, *sources, SPEC, may_fail=True)
    assert f"{len(rpms) + 1} packages and 1 specfiles checked" in said
    found = re.findall(r"^\S+ [EW]: .*$", said, re.M)
    if said.count("rpmlint: 2.4."):
        found = [line for line in found if WRONG not in line]
    found = [line for line in found if not NO_HOME_PAGE.search(line)]
    # The client's code is in python3-vastskyd, so its references are most of its size.
    found = [line for line in found if "client.noarch: W: package-with-huge-docs" not in line]
    # libvirt runs hooks only from /etc, and an executable %config file would be an error.
    hook = "vastsky-libvirt.noarch: W: non-conffile-in-etc /etc/libvirt/hooks/qemu.d/vastsky"
    # rpm would try to remove the directory while it is immutable, or still has mount points.
    mounts = "vastskyd.noarch: W: tmpfile-not-in-filelist /srv/vastsky"
    assert [line for line in found if line not in (hook, mounts)] == []


def test_each_program_has_a_man_page(ours: dict[str, Package]) -> None:
    for package in ours.values():
        for program in (file for file in package.files if file.startswith("/usr/bin/")):
            page = re.compile(rf"/usr/share/man/man[18]/{Path(program).name}\.[18]\.gz")
            assert any(page.fullmatch(file) for file in package.files), program


def test_files_match_the_debian_packages(
    ours: dict[str, Package], debians: dict[str, Package]
) -> None:
    assert ours.keys() == debians.keys()
    for name, package in ours.items():
        assert installed(package) == installed(debians[name]), name
    for name in ("vastsky-client", "vastskyd-doc"):
        assert documents(ours[name]) == documents(debians[name])
    site = {file for file in debians["vastskyd-doc"].files if "/html/" in file}
    assert site
    assert site <= ours["vastskyd-doc"].files


def test_configuration_is_marked_noreplace(
    ours: dict[str, Package], debians: dict[str, Package]
) -> None:
    """The libvirt hook is a program, which only Debian treats as configuration."""
    for name in ours.keys() - {"vastsky-libvirt"}:
        assert ours[name].configuration == debians[name].configuration
    assert "%config(noreplace) %{_sysconfdir}/vastsky/vastskyd.toml" in SPEC.read_text()


def test_only_vastskyd_is_ever_started_or_stopped(ours: dict[str, Package]) -> None:
    for package in ours.values():
        touched = set(re.findall(r"[\w@.-]+\.(?:service|target|socket|slice)\b", package.scripts))
        assert touched == TOUCHED_UNITS.get(package.name, set())
    assert "mark-restart-system-units vastskyd.service" in ours["vastskyd"].scripts


def test_removal_is_refused_while_in_use(ours: dict[str, Package]) -> None:
    """It is asked before vastskyd is stopped."""
    asked, _, after = ours["vastskyd"].scripts.partition("/usr/libexec/vastskyd/refuse-removal")
    assert "remove-system-units" in after
    assert "remove-system-units" not in asked
    assert "/usr/libexec/vastskyd/refuse-removal" in ours["vastskyd"].files


def test_python_requirements_match_pyproject(ours: dict[str, Package]) -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    for package, wanted in (
        ("python3-vastskyd", project["dependencies"]),
        ("vastsky-objects", project["optional-dependencies"]["objects"]),
    ):
        relations = " ".join(ours[package].fields.values()).replace(" = ", " == ")
        asked = re.findall(r"python3dist\((\S+)\) ([>=]=) ([\d.]+)", relations)
        assert set(map("".join, asked)) == set(wanted)


def test_nothing_depends_on_the_python_of_the_build(ours: dict[str, Package]) -> None:
    for package in ours.values():
        text = " ".join((*package.fields.values(), *package.files, package.scripts))
        assert not re.findall(r"python\(abi\)|python3\.\d+|\.pyc\b", text), package.name


def test_nothing_requires_what_fedora_lacks(ours: dict[str, Package]) -> None:
    for package in ours.values():
        assert not re.findall("etcd|pyfuse3|uvloop", package.fields["Requires"]), package.name


def test_other_programs_can_import_the_modules(rpms: tuple[Path, ...], tmp_path: Path) -> None:
    (rpm,) = (each for each in rpms if each.name.startswith("python3-vastskyd"))
    site, modules = tmp_path / "lib/python3.99/site-packages", tmp_path / "share/python3-vastskyd"
    site.mkdir(parents=True)
    modules.mkdir(parents=True)

    def paths_after(scriptlet: str, remaining: int) -> list[str]:
        script = tool("rpm", "--query", f"--queryformat=[%{{{scriptlet}}}]", "--package", rpm)
        tool("sh", "-ec", re.sub("/usr(?!/bin)", str(tmp_path), script), "sh", str(remaining))
        return [each.read_text().strip() for each in site.glob("*.pth")]

    for scriptlet in ("POSTTRANS", "TRIGGERSCRIPTS"):
        assert paths_after(scriptlet, 1) == [str(modules)]
        assert paths_after("PREUN", 1) == [str(modules)]
        assert paths_after("PREUN", 0) == []


def test_other_packages_can_require_the_modules(rpms: tuple[Path, ...]) -> None:
    """Generated requirements name a Python version, and omit a version's trailing zeros."""
    (rpm,) = (each for each in rpms if each.name.startswith("python3-vastskyd"))
    provided = tool("rpm", "--query", "--provides", "--package", rpm).splitlines()
    version = re.sub(r"(\.0)+$", "", __version__)
    for python in ("python3", "python3.13", f"python{sysconfig.get_python_version()}"):
        assert f"{python}dist(vastskyd) = {version}" in provided
        assert f"{python}-vastskyd = {__version__}-1" in provided


def test_metadata_matches_that_of_pip(rpms: tuple[Path, ...], tmp_path: Path) -> None:
    (rpm,) = (each for each in rpms if each.name.startswith("python3-vastskyd"))
    tool("sh", "-c", 'rpm2archive - <"$0" | tar -xzC "$1"', rpm, tmp_path)
    (found,) = metadata.distributions(path=[f"{tmp_path}/usr/share/python3-vastskyd"])
    (wanted,) = metadata.distributions(name="vastskyd", path=[sysconfig.get_path("purelib")])
    assert (found.name, found.version) == (wanted.name, wanted.version)
    assert set(found.requires) == set(wanted.requires)
    assert set(found.entry_points) == set(wanted.entry_points)


def test_simulator_runs_from_the_private_directory(rpms: tuple[Path, ...], tmp_path: Path) -> None:
    require_program("dbus-daemon", "dbus-daemon")
    for rpm in rpms:
        tool("sh", "-c", 'rpm2archive - <"$0" | tar -xzC "$1"', rpm, tmp_path)
    program = tmp_path / "usr/bin/vastskyd"
    program.write_text(program.read_text().replace("/usr/share", f"{tmp_path}/usr/share"))
    # This Python finds the libraries, but neither the source tree nor its metadata.
    venv.create(tmp_path / "python", symlinks=True)
    (libraries,) = tmp_path.glob("python/lib/*/site-packages")
    for library in Path(sysconfig.get_path("purelib")).iterdir():
        if "vastskyd" not in library.name:
            (libraries / library.name).symlink_to(library)
    simulate = (tmp_path / "python/bin/python", "-sP", program, "--simulate", "--")
    assert "host3" in tool(*simulate, "sh", "-c", "vastskyctl --version && vastskyctl node list")


def test_program_requirements_match_the_documentation(
    ours: dict[str, Package], debians: dict[str, Package]
) -> None:
    """docs/guide/installation.md names each in both distributions."""
    text = (ROOT / "docs/guide/installation.md").read_text()
    section = text.partition("## Programs\n")[2].partition("\n## ")[0]
    rows = re.findall(r"^\| ([^|]+) \| ([^|]+) \| ([^|]+) \|$", section, re.M)[1:]
    strengths = {"recommended": "Recommends", "suggested": "Suggests"}
    assert len(rows) > 5
    for in_debian, in_fedora, why in rows:
        field = strengths.get(why.partition(":")[0])
        for names, found, by_default in (
            (in_debian, debians["vastskyd"], "Depends"),
            (in_fedora, ours["vastskyd"], "Requires"),
        ):
            for name in names.split(", "):
                plain = name.strip("`")
                pattern = rf"(?<![\w./-]){re.escape(plain)}(?![\w/-])"
                assert re.search(pattern, found.fields[field or by_default]), name


def test_version_matches_the_program() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    spec = SPEC.read_text()
    assert re.findall(r"^Version: +(\S+)$", spec, re.M) == [project["version"]]
    newest = re.search(r"^%changelog\n\* .* - (\S+)-\d+$", spec, re.M)
    assert newest is not None
    assert newest[1] == project["version"]
