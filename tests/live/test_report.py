"""`vastskyctl report` has what a bug report needs, and no secret."""

import json
import tarfile
from collections.abc import Iterator, Mapping
from pathlib import Path

import msgspec
import pytest

from tests.cli.conftest import runner
from tests.model.join_fixtures import TEXT
from tests.requirements import require_program
from vastskyd.cli import report
from vastskyd.cli.main import main
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.simulator.live.session import open_session
from vastskyd.transports.nvme import names

# Each command reads a secret from standard input.
PLANTING = (
    "share user add docs alice",
    "objects key add media app --key-id APPLICATION0123456789 --secret-file -",
    "objects create outer 1G --address 192.0.2.21/24 --index postgresql://u@db/objects"
    "?sslmode=require --index-password-file -",
    "backup target add s3 s3:https://host/bucket --s3-access-key ID --s3-secret-key-file - {0}",
    "backup target add rest rest:https://host --rest-user u --rest-password-file - {0}",
)
SECRET_MEMBERS = {"secret", "nt_hash", "export_key", "key", "password", "ssh_key"}


def written(folder: Path, environment: Mapping[str, str]) -> dict[str, str]:
    done = runner().invoke(main, ["report", str(folder), "--json"], env=environment)
    assert done.exit_code == 0, done.output
    file = Path(json.loads(done.stdout)["file"])
    assert file.stat().st_mode & 0o077 == 0
    with tarfile.open(file) as archive:
        members = {Path(each.name).name: archive.extractfile(each) for each in archive}
        return {name: each.read().decode() for name, each in members.items() if each}


def stored_secrets(value: object, name: str = "") -> Iterator[tuple[str, str]]:
    if isinstance(value, dict):
        for key, each in value.items():
            yield from stored_secrets(each, key)
    elif isinstance(value, list | tuple):
        for each in value:
            yield from stored_secrets(each, name)
    elif isinstance(value, str) and value and name in {*SECRET_MEMBERS, "sealing_key"}:
        yield name, max(value.splitlines(), key=len)


@pytest.mark.long
def test_no_secret_of_the_cluster_is_in_the_archive(tmp_path: Path) -> None:
    require_program("dbus-daemon", "dbus-daemon")
    with open_session(speed=20.0) as session:

        def ctl(line: str, typed: str = "") -> str:
            done = runner().invoke(main, line.split(), input=typed, env=session.environment)
            assert done.exit_code == 0, done.output
            return done.stdout.strip()

        key, token = ctl("cluster key create"), json.loads(ctl("cluster token --json"))["token"]
        ctl("cluster key load", key)
        ctl("volume create data 16M --encrypt --attach")
        ctl("volume serve data --initiator iqn.1991-05.com.microsoft:win1")
        ctl("share create docs 64M --address 192.0.2.10/24 --smb")
        ctl("share create hr 64M --address 192.0.2.11/24 --domain-join -", TEXT)
        ctl("objects create media 1G --address 192.0.2.20/24")
        (tmp_path / "line").write_text("planted in a file")
        password = f"--password-file {tmp_path}/line"
        for number, line in enumerate(PLANTING):
            ctl(line.format(password), f"planted-on-standard-input-{number}")
        ssh = f"--ssh-key-file - --ssh-known-hosts-file {tmp_path}/line {password}"
        ctl(f"backup target add ssh sftp:u@nas:/b {ssh}", f"PRIVATE KEY-----\n{'planted' * 9}")
        ctl("backup create data --to s3")
        files = written(tmp_path, session.environment)
        state = session.host.do(lambda cluster: cluster.state())
    tables = (state.cluster, state.volumes, state.extents, state.backup_targets)
    stored = list(stored_secrets(msgspec.to_builtins([list(each.values()) for each in tables])))
    assert {name for name, _ in stored} >= SECRET_MEMBERS
    everything = "".join(files.values())
    for secret in ("planted", key[-64:], token, *(each for _, each in stored)):
        assert secret not in everything
    assert files.pop("missing.txt") == ""
    assert "docs" in files.pop("journal.txt")
    lists = {name: json.loads(text) for name, text in files.items()}
    assert {each["id"] for each in lists["volumes.json"]["volumes"]} == set(state.volumes)


def test_logs_are_redacted_and_failed_sources_are_listed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    extent = ExtentId("1" * 16)
    export = f"{extent}-{'a5' * 24}"
    lines = {
        f"export {export} is unknown": f"export {extent}-REDACTED is unknown",
        names.secret_host_name(NodeId("h"), extent, 7, export): f"head.h.REDACTED.{extent}.7",
        f"nvme {names.head_key(extent, export)} x": "nvme REDACTED x",
        f"crypt aes-xts-plain64 {'7f' * 64} 0": "plain64 REDACTED 0",
        "join vsky1-aB_c-9 x": "join REDACTED x",
        "postgresql://u:p@ss@db/objects": "//REDACTED@db/objects",
        "rd.iscsi.password=hunter2 quiet": "password=REDACTED quiet",
        "a -----BEGIN EC PRIVATE KEY-----\n MHc\n -----END EC PRIVATE KEY----- b": "a REDACTED b",
    }
    (tmp_path / "log").write_text("\n".join(lines))
    (tmp_path / "journalctl").write_text(f"#!/bin/sh\n/bin/cat {tmp_path}/log")
    (tmp_path / "journalctl").chmod(0o700)
    (tmp_path / "timeout").symlink_to(require_program("timeout", "coreutils"))
    monkeypatch.setitem(report.ENVIRONMENT, "PATH", str(tmp_path))
    monkeypatch.setattr(f"{report.__name__}.settings.DEFAULT_PATH", tmp_path / "vastskyd.toml")
    files = written(tmp_path, {"DBUS_SYSTEM_BUS_ADDRESS": f"unix:path={tmp_path}/no-bus"})
    for found, expected in zip(files["kernel.txt"].splitlines(), lines.values(), strict=True):
        assert found.endswith(expected)
    assert json.loads(files["config.json"])["settings"]
    assert "the system bus cannot be reached" in files["missing.txt"]
    assert "dm-table: dmsetup failed" in files["missing.txt"]
