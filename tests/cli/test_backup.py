"""Tests `vastskyctl cluster backup` and `cluster restore`."""

import io
import os
import shutil
import subprocess
import tarfile
import time
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest
from click.testing import Result

from tests.cli.conftest import runner
from tests.fakes.addresses import FakeAddresses
from vastskyd.cli.commands.cluster import backup as commands
from vastskyd.cli.main import main
from vastskyd.cli.new_file import make_private
from vastskyd.config.settings import Config
from vastskyd.kernel.clock import SystemClock
from vastskyd.manager.state.cluster_state import ClusterState, Transaction, read
from vastskyd.model.api.requests import InitCluster
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.manager_records import KeptCa
from vastskyd.model.cluster.records import Role
from vastskyd.node import bootstrap
from vastskyd.node.backup import BackupView
from vastskyd.node.credentials import Credentials
from vastskyd.peers.authorities import Authorities, read_files
from vastskyd.store import identity_file
from vastskyd.store.database_file import RESTORED, SqliteDatabaseFile

ADDRESS = "127.0.0.1"
Vastskyctl = Callable[..., Result]


class Hosts:
    """Runs commands on hosts, each of which has a state directory."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def state(self, host: str) -> Path:
        return self._folder / host / "state"

    def found(self, host: str) -> Identity:
        request = InitCluster(name="attic", node=host, single=True, addresses=(ADDRESS,))
        config = Config(state_dir=str(self.state(host)))
        here = FakeAddresses(ADDRESS)
        return bootstrap.init_cluster(config, SystemClock(), request, Credentials(None), here)

    def run(self, host: str, *words: str, typed: bytes = b"") -> Result:
        """`vastskyctl cluster WORDS`."""
        config = self._folder / f"{host}.toml"
        config.write_text(f'state_dir = "{self.state(host)}"\n')
        return runner().invoke(main, ["cluster", *words, "--config", str(config)], input=typed)


@pytest.fixture
def hosts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Hosts:
    monkeypatch.setattr(commands, "RESTART", ("true",))
    monkeypatch.setattr("os.geteuid", lambda: 0)
    return Hosts(tmp_path)


def files(folder: Path) -> dict[str, bytes | str]:
    return {
        str(path.relative_to(folder)): str(path.readlink()) if path.is_symlink() else content
        for path in sorted(folder.rglob("*"))
        if path.is_file() and (content := path.read_bytes()) is not None
    }


def test_restore_on_a_replacement_host(hosts: Hosts, tmp_path: Path) -> None:
    identity = hosts.found("m1")
    store = SqliteDatabaseFile(hosts.state("m1") / "manager.db")
    store.open()  # the manager runs
    file = str(tmp_path / "vastsky.tar.gz")
    said = hosts.run("m1", "backup", file)
    store.close()
    assert said.stdout == f"{file}: cluster attic with 1 nodes, 0 disks and 0 volumes\n"
    assert Path(file).stat().st_mode & 0o77 == 0
    done = hosts.run("new", "restore", file, "--yes")
    assert done.exit_code == 0, done.output
    assert "next, with all other hosts up: `vastskyctl cluster recover`" in done.stdout
    assert identity_file.load(hosts.state("new")) == identity
    assert files(hosts.state("new") / "ca") == files(hosts.state("m1") / "ca")
    old, new = (files(hosts.state(name) / "tls") for name in ("m1", "new"))
    # A join under its name may have revoked the saved certificate.
    assert {name for name in old if old[name] != new[name]} - {"client-cert.pem"} == {
        "server-cert.pem"
    }
    assert not (hosts.state("new") / "manager.db").exists()  # it is rebuilt from the disks
    restored = SqliteDatabaseFile(hosts.state("new") / "manager.db").restored()
    assert read(restored).the_cluster().name == "attic"


def test_backup_and_restore_through_a_pipe(hosts: Hosts) -> None:
    hosts.found("m1")
    made = hosts.run("m1", "backup", "-")
    assert made.stderr.startswith("-: cluster attic")
    shown = hosts.run("new", "restore", "-", "--dry-run", "--json", typed=made.stdout_bytes)
    view = msgspec.json.decode(shown.stdout, type=BackupView)
    assert (view.cluster_name, view.node, view.nodes) == ("attic", "m1", 1)
    assert not hosts.state("new").exists()


def test_keep_deletes_the_oldest_backups(hosts: Hosts, tmp_path: Path) -> None:
    identity = hosts.found("m1")
    old = [f"vastsky-{identity.cluster}-2025010{day}T000000Z.tar.gz" for day in range(1, 5)]
    others = ["vastsky-other-20250101T000000Z.tar.gz", "notes.txt"]
    target = tmp_path / "nas"
    target.mkdir()
    for name in (*old, *others):
        (target / name).touch()
    assert hosts.run("m1", "backup", str(target), "--keep", "3").exit_code == 0
    left = {path.name for path in target.iterdir()}
    assert left > {*old[2:], *others}
    assert len(left) == 5


def test_keep_spares_the_new_backup_after_the_clock_was_set_back(
    hosts: Hosts, tmp_path: Path
) -> None:
    later = tmp_path / f"vastsky-{hosts.found('m1').cluster}-29990101T000000Z.tar.gz"
    later.touch()
    assert hosts.run("m1", "backup", str(tmp_path), "--keep", "1").exit_code == 0
    assert len(list(tmp_path.glob("*.tar.gz"))) == 2


def test_plain_tar_backup_is_accepted(hosts: Hosts, tmp_path: Path) -> None:
    """Earlier manuals advised a tar archive of the identity, without the database."""
    identity = hosts.found("vastsky")
    file = tmp_path / "by-hand.tar.gz"
    state = hosts.state("vastsky")
    state.rename(state.with_name("vastsky"))
    names = ("node.json", "tls", "ca")
    subprocess.run(
        ["tar", "-C", state.parent, "-czf", file, *(f"vastsky/{name}" for name in names)],
        check=True,
    )
    done = hosts.run("new", "restore", str(file), "--yes")
    assert done.exit_code == 0, done.output
    assert identity_file.load(hosts.state("new")) == identity
    assert not (hosts.state("new") / RESTORED).exists()


@pytest.mark.parametrize("cut", [0, 1, 500, -1])
def test_incomplete_backup_is_refused(hosts: Hosts, tmp_path: Path, cut: int) -> None:
    hosts.found("m1")
    whole = hosts.run("m1", "backup", "-").stdout_bytes
    done = hosts.run("new", "restore", "-", "--yes", typed=whole[:cut])
    assert done.exit_code != 0
    assert "backup" in done.stderr
    assert not hosts.state("new").exists()


def test_restore_writes_only_inside_the_state_directory(hosts: Hosts, tmp_path: Path) -> None:
    hosts.found("m1")
    source = io.BytesIO(hosts.run("m1", "backup", "-").stdout_bytes)
    changed = io.BytesIO()
    names = ("vastsky/tls/../../out", "vastsky/ca/../out", "/vastsky/out", "vastsky/other")
    with tarfile.open(fileobj=source) as old, tarfile.open(fileobj=changed, mode="w") as new:
        for member in old:
            new.addfile(member, old.extractfile(member) if member.isfile() else None)
        for name in names:
            new.addfile(tarfile.TarInfo(name))
    done = hosts.run("new", "restore", "-", "--yes", typed=changed.getvalue())
    assert done.exit_code == 0, done.output
    assert not [path for path in tmp_path.rglob("*") if path.name in ("out", "other")]


def test_restore_does_not_overwrite_existing_state(hosts: Hosts, tmp_path: Path) -> None:
    hosts.found("m1")
    file = str(tmp_path / "b.tar.gz")
    hosts.run("m1", "backup", file)
    done = hosts.run("m1", "restore", file, "--yes")
    assert done.exit_code == 4
    assert "this host already has node m1" in done.stderr


def test_backup_on_another_host_names_the_manager(hosts: Hosts) -> None:
    identity = hosts.found("m1")
    other = msgspec.structs.replace(identity, node="s1", roles=(Role.STORAGE,))
    identity_file.save(hosts.state("m1"), other)
    assert "must be created on the manager, m1" in hosts.run("m1", "backup", "-").stderr
    assert "belongs to no cluster" in hosts.run("nobody", "backup", "-").stderr


def test_root_is_required(hosts: Hosts, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    for command in (("backup", "-"), ("restore", "-")):
        assert "this command requires root" in hosts.run("m1", *command).stderr


def test_a_ca_renewal_continues_after_a_restore(hosts: Hosts) -> None:
    hosts.found("m1")
    Authorities.load(hosts.state("m1") / "ca").begin(time.time(), new_key=True)
    hosts.run("new", "restore", "-", "--yes", typed=hosts.run("m1", "backup", "-").stdout_bytes)
    assert files(hosts.state("new") / "ca") == files(hosts.state("m1") / "ca")


def test_a_key_in_a_credential_gets_a_new_certificate_too(hosts: Hosts) -> None:
    hosts.found("m1")
    (hosts.state("m1") / "tls/server-key.pem").unlink()
    hosts.run("new", "restore", "-", "--yes", typed=hosts.run("m1", "backup", "-").stdout_bytes)
    old, new = (files(hosts.state(name) / "tls")["server-cert.pem"] for name in ("m1", "new"))
    assert old != new


def test_backup_without_a_ca_is_refused(hosts: Hosts) -> None:
    hosts.found("m1")
    shutil.rmtree(hosts.state("m1") / "ca")
    assert "the cluster's CA is missing" in hosts.run("m1", "backup", "-").stderr


def test_the_only_manager_ignores_a_ca_that_remains_in_its_records(hosts: Hosts) -> None:
    hosts.found("m1")
    ca, database = hosts.state("m1") / "ca", SqliteDatabaseFile(hosts.state("m1") / "manager.db")
    records = Transaction(ClusterState())
    records.put(KeptCa(texts=read_files(ca)))
    database.open().commit(records.puts(), ())
    database.close()
    Authorities.load(ca).begin(time.time(), new_key=True).promote().forget()
    hosts.run("new", "restore", "-", "--yes", typed=hosts.run("m1", "backup", "-").stdout_bytes)
    assert files(hosts.state("new") / "ca") == files(ca)


@pytest.mark.parametrize("mode", [0o644, 0o660])
def test_backup_is_refused_where_others_could_read_it(
    hosts: Hosts, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mode: int
) -> None:
    hosts.found("a")
    (nas := tmp_path / "nas").mkdir()
    assert hosts.run("a", "backup", str(nas)).exit_code == 0
    (earlier,) = nas.iterdir()
    create = os.open
    monkeypatch.setattr("os.open", lambda *args, **more: with_mode(create(*args, **more)))
    monkeypatch.setattr("os.fchmod", lambda *_: None)

    def with_mode(fd: int) -> int:
        if os.readlink(f"/proc/self/fd/{fd}").endswith(".part"):
            os.chmod(fd, mode)
        return fd

    assert "--allow-readable" in hosts.run("a", "backup", str(nas), "--keep", "1").output
    assert list(nas.iterdir()) == [earlier]
    assert hosts.run("a", "backup", str(nas / "new"), "--allow-readable").exit_code == 0
    assert (nas / "new").stat().st_size


def test_a_redirected_output_is_made_private(tmp_path: Path) -> None:
    with (tmp_path / "out").open("wb") as output, open(os.devnull, "wb") as device:
        os.fchmod(output.fileno(), 0o644)
        assert make_private(output)
        assert make_private(device)
    assert (tmp_path / "out").stat().st_mode & 0o777 == 0o600
