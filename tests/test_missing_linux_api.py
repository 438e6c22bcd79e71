"""Tests the substitutes for the Linux interfaces that some builds of Python lack."""

import os
import select
import subprocess
import sys

import pytest

from vastskyd.missing_linux_api import SUBSTITUTES, memfd_create, pidfd_open


def test_constants_equal_those_of_python():
    for module, name, substitute in SUBSTITUTES:
        assert callable(substitute) or getattr(module, name) == substitute, name


def test_memory_file_is_not_inherited():
    with open(memfd_create("secret"), "wb") as file:
        assert os.readlink(f"/proc/self/fd/{file.fileno()}") == "/memfd:secret (deleted)"
        assert not os.get_inheritable(file.fileno())


def test_pidfd_reports_the_exit():
    with (
        subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child,
        open(pidfd_open(child.pid), "rb", buffering=0) as pidfd,
    ):
        assert not select.select([pidfd], [], [], 0)[0]
        child.communicate()
        assert select.select([pidfd], [], [], 0)[0]
    with pytest.raises(ProcessLookupError):
        pidfd_open(child.pid)


def test_importing_the_package_adds_what_is_missing():
    code = "import os; vars(os).pop('pidfd_open', 0); import vastskyd; os.pidfd_open(os.getpid())"
    subprocess.run([sys.executable, "-c", code], check=True)
