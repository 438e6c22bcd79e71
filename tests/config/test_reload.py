"""Checks that each setting takes effect when EFFECTS and the journal say so."""

import logging
from pathlib import Path
from unittest.mock import patch

import msgspec
import pytest

from tests.config.settings_fixtures import EVERYTHING
from tests.fakes.addresses import FakeAddresses
from tests.kernel.calls_here import CallsHere
from vastskyd.command_line import _run_daemon
from vastskyd.config.files import load, read
from vastskyd.config.settings import EFFECTS, Config, Effect
from vastskyd.manager.state.cluster_state import load as load_state
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Encryption, Role
from vastskyd.node.daemon import Host
from vastskyd.node.tuning import tuning
from vastskyd.program import _reload
from vastskyd.store import identity_file
from vastskyd.store.sqlite import SqliteStore


@pytest.fixture
def other(tmp_path: Path) -> Config:
    """Returns a configuration in which no setting has its default."""
    path = tmp_path / "other.toml"
    path.write_text(EVERYTHING)
    return load(path)


def with_one(key: str, other: Config) -> Config:
    tables: object = other.value_of(key)
    for part in reversed(key.split(".")):
        tables = {part: tables}
    return msgspec.convert(tables, Config)


@pytest.mark.parametrize("key", EFFECTS)
def test_reloadable_settings_need_no_restart(key: str, other: Config) -> None:
    """The host does not use log_level, which `_reload` sets, nor the settings of XML-RPC, the
    metrics and backups, whose services get them as they are."""
    changed = with_one(key, other)
    served = (changed.xmlrpc, changed.metrics) != (Config().xmlrpc, Config().metrics)
    served |= changed.backup != Config().backup
    reaches = tuning(changed) != tuning(Config()) or served
    assert reaches == (EFFECTS[key] is Effect.RELOAD and key != "log_level")


@pytest.mark.parametrize("key", EFFECTS)
def test_settings_that_a_reload_cannot_apply_are_logged(
    key: str, other: Config, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    host = Host(Config(state_dir=str(tmp_path)), CallsHere())
    changed = msgspec.structs.replace(with_one(key, other), state_dir=str(tmp_path))
    if key == "state_dir":
        changed = with_one(key, other)
    host.reconfigure(changed)
    assert (f"restart vastskyd to apply {key}" in caplog.messages) == (
        EFFECTS[key] is Effect.RESTART
    )


async def test_join_uses_the_latest_configuration(
    tmp_path: Path, other: Config, caplog: pytest.LogCaptureFixture
) -> None:
    here = FakeAddresses(*other.addresses)
    host = Host(Config(state_dir=str(tmp_path)), CallsHere(), addresses=here)
    roles = (Role.MANAGER, Role.HEAD)
    host.reconfigure(msgspec.structs.replace(other, roles=roles))
    await host.init(requests.InitCluster(name="demo", node="m1"))
    made = identity_file.load(tmp_path)
    assert made is not None
    assert (made.port, made.rack, made.addresses) == (other.port, other.rack, other.addresses)
    assert made.roles == roles
    store = SqliteStore(tmp_path / "manager.db")
    (cluster,) = load_state(store.load()).cluster.values()
    store.close()
    assert cluster.encryption is Encryption.NONE

    caplog.clear()
    host.reconfigure(msgspec.structs.replace(other, roles=roles, port=1, rack="elsewhere"))
    assert caplog.messages[1:] == [
        "this host has already joined a cluster; these settings no longer apply: port, rack"
    ]


def test_invalid_configuration_keeps_the_previous_settings(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    root = logging.getLogger()
    monkeypatch.setattr(root, "level", root.level)
    host = Host(Config(state_dir=str(tmp_path)), CallsHere())
    told: list[Config] = []
    monkeypatch.setattr(host, "reconfigure", told.append)
    path = tmp_path / "vastskyd.toml"
    path.write_text('log_level = "error"\nport = 0\nrack = 1')
    before = root.level
    _reload(host.reconfigure, lambda: load(path))
    assert not told
    assert root.level == before
    assert [line.startswith(f"{path}:") for line in caplog.messages] == [True, True, False]

    path.write_text('log_level = "error"')
    _reload(host.reconfigure, lambda: load(path))
    assert told == [read(path).config]
    assert root.level == logging.ERROR


def test_a_reload_logs_warnings_about_the_new_settings(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "vastskyd.toml"
    path.write_text('backup.unlimited_targets = ["first name"]')
    with patch("vastskyd.program.run") as run, patch("os.geteuid", return_value=0):
        _run_daemon(path, check_only=False)
    _, (at_start,), read_again = run.call_args.args
    assert at_start.startswith(f'{path}:1: "first name"')
    path.write_text('backup.unlimited_targets = ["second name"]')
    assert read_again().backup.unlimited_targets == ("second name",)
    assert caplog.messages == [at_start.replace("first", "second")]


def test_systemd_is_notified_after_any_reload(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without it, `systemctl reload` would wait for the unit's TimeoutStartSec=."""
    told: list[str] = []
    monkeypatch.setattr("vastskyd.program.notify", told.append)
    host = Host(Config(state_dir=str(tmp_path)), CallsHere())

    def fault() -> Config:
        raise RuntimeError

    with pytest.raises(RuntimeError):
        _reload(host.reconfigure, fault)
    assert told[0].startswith("RELOADING=1\nMONOTONIC_USEC=")
    assert told[1:] == ["READY=1"]
