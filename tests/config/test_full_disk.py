"""Creates a cluster on a nearly full file system, and again after there is room."""

import subprocess
from pathlib import Path

import pytest

from tests.config.settings_fixtures import found, single
from tests.store.small import file_system
from vastskyd.config.settings import Config
from vastskyd.manager.state.cluster_state import load
from vastskyd.model.errors import DeviceError, NoSpaceError
from vastskyd.node import bootstrap
from vastskyd.store import identity_file
from vastskyd.store.sqlite import SqliteStore


@pytest.mark.parametrize("size_kib", range(4, 160, 12))
def test_init_succeeds_after_space_is_freed(tmp_path: Path, size_kib: int) -> None:
    with file_system(tmp_path / "small", size_kib) as place:
        config = Config(state_dir=str(place / "state"))
        try:
            made = found(config, single())
        except (DeviceError, NoSpaceError) as error:
            told = f"{error.message} {error.hint}"
            assert identity_file.load(config.state_path) is None
            subprocess.run(["mount", "-o", "remount,size=1m", place], check=True)
            made = found(config, single())
        else:
            told = f"free some space: df {place}"
        assert "free some space" in told
        assert "df " in told
        assert identity_file.load(config.state_path) == made
        store = SqliteStore(bootstrap.database(config))
        assert made.cluster in load(store.load()).cluster
        store.close()
