import os
import tempfile
from pathlib import Path

import pytest

from tests.backups.volume import Volume, cheapen_key, children, restic
from tests.requirements import require_backup_programs
from tools import backup_programs


@pytest.fixture(scope="session")
def program_environment(tmp_path_factory):
    require_backup_programs()
    return backup_programs.environment(tmp_path_factory.mktemp("programs"))


@pytest.fixture
def programs(program_environment, monkeypatch, tmp_path_factory):
    """Provides restic and pyfuse3, and checks that the test leaves nothing behind."""
    for name, value in program_environment.items():
        monkeypatch.setenv(name, value)
    # The sandbox allows the temporary directory, which must not contain the test's other files.
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path_factory.mktemp("scratch")))
    monkeypatch.setenv("TMPDIR", tempfile.gettempdir())
    before = set(children())
    yield
    assert set(children()) <= before
    assert "vastsky-backup" not in Path("/proc/mounts").read_text()
    assert not [fd for fd in Path("/proc/self/fd").iterdir() if "secret" in os.path.realpath(fd)]


@pytest.fixture(scope="session")
def empty_repository(program_environment, tmp_path_factory):
    path = tmp_path_factory.mktemp("empty") / "repository"
    restic(path, "init", env=program_environment)
    cheapen_key(path)
    return path


@pytest.fixture
def volume(programs, empty_repository, tmp_path):
    """A volume with an initialized folder target."""
    return Volume(tmp_path).with_repositories(empty_repository)
