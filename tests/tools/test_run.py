"""./run and the Vagrantfile agree with the packages and the programs that they start."""

import os
import re
import runpy
import shutil
import subprocess
import sys

import pytest

from tests.packages.built import OPTIONAL, ROOT
from tests.requirements import require_program
from tests.vagrant.hosts import vagrant
from tools.lab import guestroot
from vastskyd import __version__

SCRIPT = (ROOT / "run").read_text()
STANZAS = dict(
    re.findall(
        r"^Package: (\S+)(.*?)^Description:",
        (ROOT / "packaging/debian/control").read_text(),
        re.M | re.S,
    )
)
REQUIRED = sorted(STANZAS.keys() - OPTIONAL)
# The box's builder has no options, so it would start its work.
PROGRAMS = sorted(set(re.findall(r" -m ((?:tools|tests)[\w.]+)", SCRIPT)) - {"tests.vagrant.box"})


def package_names(output):
    return sorted(re.findall(r"([\w-]+)_[\d.]+_all\.deb", output))


def test_required_packages_can_be_installed_on_the_test_hosts():
    assert set(OPTIONAL) < set(STANZAS)
    available = {*guestroot.PACKAGES, *REQUIRED, "mount"}  # mount is part of every Debian system
    for name in REQUIRED:
        depends = re.search(r"^Depends:(.*(?:\n .*)*)", STANZAS[name], re.M)[1]
        assert set(re.findall(r"(?:^|,)\s*(\w[\w.+-]*)", depends)) <= available, name


def call_run(commands):
    """Returns the output of commands that use the functions of ./run."""
    functions = SCRIPT.partition("\ncommand=")[0].replace("${BASH_SOURCE[0]}", str(ROOT / "run"))
    return subprocess.check_output(["bash", "-c", f"{functions}\n{commands}"], text=True)


def test_run_gives_the_test_hosts_the_required_packages():
    output = call_run('make_package() { printf "%s\\n" "${@:2}"; }; host_debs')
    assert package_names(output) == REQUIRED


def without_python(command, *, distribution_is_old):
    """Returns the first packages that a command would install, or its error."""
    return call_run(
        "unset VASTSKY_PYTHON; PATH=/none; find_python() { false; };"
        f" distribution_python_is_old() {{ {str(distribution_is_old).lower()}; }};"
        ' say() { echo "$*"; }; need() { echo "$@"; exit; }; ensure_venv() { ensure_python; };'
        f" ({command}) || echo failed"
    )


def test_try_asks_for_all_missing_packages_at_once():
    output = without_python("cmd_try", distribution_is_old=False)
    assert output.split() == ["python3-venv", "dbus-daemon"]


def test_python_of_a_recent_distribution_is_installed():
    output = without_python("ensure_test_tools", distribution_is_old=False)
    assert output.split() == ["python3", "python3-venv"]


@pytest.mark.parametrize("command", ["cmd_try", "ensure_test_tools", "need_rpm"])
def test_nothing_is_installed_if_the_python_of_the_distribution_is_too_old(command):
    output = without_python(command, distribution_is_old=True)
    assert output.startswith("Python 3.13 or later is required")
    assert output.endswith("VASTSKY_PYTHON\nfailed\n")


def test_python_of_the_version_file_is_preferred(tmp_path):
    version = (ROOT / ".python-version").read_text().strip()
    (tmp_path / f"python{version}").write_text("#!/bin/sh\necho preferred")
    (tmp_path / f"python{version}").chmod(0o755)
    assert call_run(f"unset VASTSKY_PYTHON; PATH={tmp_path}; find_python") == "preferred\n"
    assert f"Python {version} if" in call_run("usage")


def test_link_to_the_chosen_python_is_resolved(tmp_path):
    (tmp_path / "python").symlink_to(sys.executable)
    output = call_run(f"VASTSKY_PYTHON={tmp_path}/python find_python")
    assert output.strip() == os.path.realpath(sys.executable)


def test_unusable_choice_of_python_is_refused():
    output = call_run("VASTSKY_PYTHON=/none; (ensure_python) 2>&1 || echo failed")
    assert "VASTSKY_PYTHON must name" in output
    assert output.endswith("failed\n")


def test_another_python_outdates_the_environment(tmp_path):
    assert call_run("VASTSKY_PYTHON=a venv_inputs") != call_run("VASTSKY_PYTHON=b venv_inputs")
    (tmp_path / ".venv/bin").mkdir(parents=True)
    (tmp_path / ".venv/bin/python").symlink_to("/bin/true")
    check = f"cd {tmp_path}; venv_has_chosen_python && echo kept || echo outdated"
    assert call_run(f"PYTHON=/bin/true; {check}") == "kept\n"
    assert call_run(f"PYTHON=/bin/sh; {check}") == "outdated\n"


@pytest.mark.parametrize(
    ("accelerator", "chosen", "kernel"),
    [("tcg", "", "uml"), ("kvm", "", ""), ("tcg", "stable", "stable")],
)
def test_soak_uses_user_mode_linux_without_kvm(accelerator, chosen, kernel):
    output = call_run(
        f"prepare_lab() {{ :; }}; guest_accelerator() {{ echo {accelerator}; }};"
        f" exec() {{ printenv VASTSKY_LAB_KERNEL; }}; export VASTSKY_LAB_KERNEL={chosen}; cmd_soak"
    )
    assert output.strip() == kernel


def test_failure_of_vagrant_is_reported_from_its_first_line(tmp_path, monkeypatch):
    (tmp_path / "vagrant").write_text("#!/bin/sh\necho qemu-img is missing; seq 5000; exit 1")
    (tmp_path / "vagrant").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    with pytest.raises(pytest.fail.Exception, match="qemu-img is missing"):
        vagrant("up")


def test_vagrant_installs_the_required_packages(tmp_path):
    ruby = require_program("ruby", "ruby")
    for folder in ("build", "packaging"):
        (tmp_path / folder).mkdir()
    for name in ("Vagrantfile", "packaging/optional-packages"):
        shutil.copy(ROOT / name, tmp_path / name)
    for name in STANZAS:
        (tmp_path / f"build/{name}_{__version__}_all.deb").touch()
    program = "module Vagrant; def self.configure(_) end end; load ARGV[0]; puts PACKAGES"
    output = subprocess.check_output([ruby, "-e", program, tmp_path / "Vagrantfile"], text=True)
    assert package_names(output) == REQUIRED


@pytest.mark.filterwarnings("ignore:.*found in sys.modules:RuntimeWarning")
def test_programs_start_and_have_the_options_in_the_help(monkeypatch, capsys):
    assert {"tools.bench", "tools.bench.objects", "tools.soak", "tests.sim"} < set(PROGRAMS)
    for module in PROGRAMS:
        monkeypatch.setattr(sys, "argv", [module, "--help"])
        with pytest.raises(SystemExit) as ended:
            runpy.run_module(module, run_name="__main__")
        assert not ended.value.code, module
    usage, code = SCRIPT.partition("<<'END'")[2].split("\nEND\n", 1)
    option = re.compile(r"--[a-z][a-z-]*")
    known = option.findall(capsys.readouterr().out + code)
    assert set(option.findall(usage)) - set(known) == set()


@pytest.mark.long
def test_apt_downloads_from_the_repository(tmp_path):
    require_program("dpkg-scanpackages", "dpkg-dev")
    control = "Package: vastskyd\nVersion: 1\nArchitecture: all\nMaintainer: m\nDescription: d"
    guide = (ROOT / "docs/guide/installation.md").read_text()
    source = re.search("'deb .*'", guide)[0].replace("/srv/vastsky-apt", f"{tmp_path}/build/apt")
    call_run(f"""
        cd {tmp_path}; umask 022
        mkdir -p build p/DEBIAN got
        mkdir -p etc/apt/{{apt.conf,preferences}}.d var/{{lib/apt/lists,cache/apt}}
        echo '{control}' >p/DEBIAN/control; dpkg-deb --build p build
        ln -s {ROOT}/tools {ROOT}/packaging {ROOT}/pyproject.toml .
        host_debs() {{ :; }}; cmd_package; cmd_package
        echo {source} >etc/apt/sources.list; echo 'Dir "{tmp_path}";' >apt.conf
        export APT_CONFIG=$PWD/apt.conf
        cd got; apt-get update --error-on=any; apt-get download vastskyd""")
    assert (tmp_path / "got/vastskyd_1_all.deb").is_file()
