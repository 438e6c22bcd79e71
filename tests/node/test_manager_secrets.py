"""A host deletes the CA and the records with the manager role, but never their last copy."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from tests.peers.lab import CLUSTER, HOST, M1, NOW_S, S1, S2
from vastskyd.config.settings import Config
from vastskyd.kernel.clock import SystemClock
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.manager_records import Access
from vastskyd.model.cluster.records import Role
from vastskyd.node.manager_storage import ManagerStorage, delete_unneeded_secrets
from vastskyd.peers.ca import CertificateAuthority
from vastskyd.store.database_file import SqliteDatabaseFile

HEAD = Identity(
    cluster=CLUSTER, cluster_name="test", node=S1, roles=(Role.HEAD,), addresses=(HOST,), port=1,
    rack="", manager=M1, manager_addresses=(HOST,), manager_port=1,
)  # fmt: skip


@pytest.fixture
def config(tmp_path: Path) -> Config:
    CertificateAuthority.create(CLUSTER, NOW_S).save(tmp_path / "ca")
    SqliteDatabaseFile(tmp_path / "manager.db").save_access(Access(cluster=CLUSTER, roles={}))
    for name in ("node.json", "manager.db", "manager.db-wal", "manager.db.20260101T000000Z"):
        (tmp_path / name).touch()
    return Config(state_dir=str(tmp_path))


def files(config: Config) -> set[str]:
    return {path.name for path in config.state_path.rglob("*") if path.is_file()}


def test_all_copies_are_deleted(config: Config) -> None:
    CertificateAuthority.create(CLUSTER, NOW_S).save(config.state_path / "ca/next")
    delete_unneeded_secrets(HEAD, config, M1)
    assert files(config) == {"node.json"}


@pytest.mark.parametrize("lost", ["access.json", "ca/ca-key.pem"])
@pytest.mark.parametrize(
    ("identity", "keeper"),
    [
        (HEAD, None),
        (HEAD, S2),
        (replace(HEAD, roles=(Role.MANAGER,)), M1),
        (replace(HEAD, cluster="other"), M1),
    ],
    ids=["leader without CA", "former leader", "manager", "another cluster"],
)
def test_possible_last_copy_stays(config: Config, identity, keeper, lost: str) -> None:
    (config.state_path / lost).unlink()
    before = files(config)
    delete_unneeded_secrets(identity, config, keeper)
    assert files(config) == before


async def test_database_is_archived_until_it_can_be_deleted(config: Config) -> None:
    (config.state_path / "manager.db").write_text("records")
    ManagerStorage(HEAD, config, SystemClock(), None).close()
    assert "manager.db" not in files(config)
    assert "records" in [path.read_text() for path in config.state_path.glob("manager.db.*")]
