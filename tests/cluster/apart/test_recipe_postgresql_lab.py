"""The guide's PostgreSQL under pgbench, with the default timeouts. All tests need the first."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.apart.postgresql_fixtures import (
    AS_CLIENT,
    BIN,
    RECIPE,
    UNIT,
    initialize,
    pgbench,
    rows,
)
from tests.cluster.apart.recipe_fixtures import (
    CLIENT,
    FIRST,
    LIMIT_S,
    SECOND,
    Recipe,
    hosts_for,
    journals,
    serving_head,
)
from tools.cluster.cluster import Cluster, eventually

pytestmark = pytest.mark.lab

STOPPING = Recipe("services.md", "Upgrading or stopping a service", {"\n# ": "\n"})


@pytest.fixture(scope="module")
def cluster(debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with hosts_for("postgresql", debs, generous=False) as made:
        yield made


@pytest.fixture(autouse=True)
def logs(cluster: Cluster) -> Iterator[None]:
    with journals(cluster, UNIT):
        yield


def test_the_recipe_gives_a_database(cluster: Cluster) -> None:
    RECIPE.follow(cluster, 1, 2, 3, 4)
    initialize(cluster)
    cluster[SECOND].run(f"systemctl start {UNIT}", LIMIT_S)  # skipped, because the mount is absent
    assert cluster[SECOND].run(f"systemctl show -P ActiveState {UNIT}").stdout == "inactive\n"
    cluster.await_no_problems()


def test_it_stays_stopped_for_an_upgrade(cluster: Cluster) -> None:
    pause = STOPPING.blocks(0)[0].splitlines()[0]
    cluster[FIRST].run(f"{pause} && systemctl stop {UNIT}", LIMIT_S)
    try:
        state = cluster[FIRST].run(f"sleep 11; {BIN}/pg_controldata /srv/vastsky/db/data", 60)
        assert "shut down" in state.stdout
    finally:
        cluster[FIRST].run(pause.replace("--pause", "--resume"), LIMIT_S)
    assert rows(cluster) == 0


def test_pgbench_runs_through_a_move(cluster: Cluster) -> None:
    with pgbench(cluster, "move"):
        RECIPE.follow(cluster, 5)
        assert serving_head(cluster, "db").name == SECOND


def test_pgbench_runs_through_a_power_cut(cluster: Cluster) -> None:
    cluster.healthy("db")
    head = serving_head(cluster, "db")
    waiting = cluster[CLIENT].begin(f"{AS_CLIENT}/psql -c 'SELECT pg_sleep(900)'", 600, check=False)
    with pgbench(cluster, "crash"):
        head.kill()
        serving_head(cluster, "db", besides=head.name)
    assert "connection to server was lost" in waiting.result(30).stderr


def test_debians_wrapper_is_not_called_ready(cluster: Cluster) -> None:
    head = serving_head(cluster, "db")
    allow = """sed -i 's/"]/", "postgresql.service"]/' /etc/vastsky/vastskyd.toml.d/serve.toml"""
    head.run(f"{allow} && systemctl reload vastskyd", LIMIT_S)
    serve = "vastskyctl volume serve db --mount --unit postgresql.service"
    eventually("the unit is allowed", lambda: head.run(f"{serve} --dry-run", 60), 30)
    refused = head.run(serve, LIMIT_S, check=False)
    assert refused.exit != 0
    assert "only groups other units" in " ".join(refused.stderr.split())
