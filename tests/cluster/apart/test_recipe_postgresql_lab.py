"""The guide's PostgreSQL under pgbench, with the default timeouts. All tests need the first."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path

import pytest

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

UNIT = "postgresql@17-db.service"
RECIPE = Recipe("applications.md", "PostgreSQL")
STOPPING = Recipe("services.md", "Stopping a service", {"my-db.service": UNIT, "\n# ": "\n"})
BIN = "/usr/lib/postgresql/17/bin"
AS_CLIENT = f"PGHOST=10.77.0.110 PGUSER=app PGPASSWORD=change-me {BIN}"
# pgbench logs each committed transaction, and exits when its connection is reset. Each run marks
# its rows. With one client, at most one of them can be missing from its log.
LOAD = f"""\
mkdir /run/$1 && cd /run/$1 || exit
for run in $(seq 1000); do
    [ ! -e stop ] || break
    export PGAPPNAME=$1$run PGCONNECT_TIMEOUT=2
    {AS_CLIENT}/pgbench -n -T 600 --rate 20 --log --log-prefix $1$run
    sleep 0.3
done
"""
MARK = "ALTER TABLE pgbench_history ALTER filler SET DEFAULT current_setting('application_name')"
BALANCED = "SELECT sum(abalance) = (SELECT sum(delta) FROM pgbench_history) FROM pgbench_accounts"


@pytest.fixture(scope="module")
def cluster(debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with hosts_for("postgresql", debs, generous=False) as made:
        yield made


@pytest.fixture(autouse=True)
def logs(cluster: Cluster) -> Iterator[None]:
    with journals(cluster, UNIT):
        yield


def client(cluster: Cluster, command: str) -> str:
    return (
        cluster[CLIENT].run(f"PGCONNECT_TIMEOUT=20 {AS_CLIENT}/{command}", LIMIT_S).stdout.strip()
    )


def sql(cluster: Cluster, query: str) -> str:
    return client(cluster, f"psql -Atc {shlex.quote(query)}")


def rows(cluster: Cluster, run: str = "%") -> int:
    return int(
        sql(cluster, f"SELECT count(*) FROM pgbench_history WHERE trim(filler) LIKE '{run}'")
    )


def keeps_committing(cluster: Cluster) -> None:
    eventually("PostgreSQL answers", lambda: sql(cluster, "SELECT 1"), 60)
    before = rows(cluster)
    eventually("pgbench commits", lambda: rows(cluster) > before + 60, 60)


@contextmanager
def pgbench(cluster: Cluster, name: str) -> Iterator[None]:
    """Runs pgbench, verifies the database, and prints the longest pause between two commits."""
    guest = cluster[CLIENT]
    load = guest.begin(["bash", "-c", LOAD, "load", name], 2 * LIMIT_S)
    try:
        keeps_committing(cluster)
        yield
        keeps_committing(cluster)
    finally:
        guest.run(f"touch /run/{name}/stop")
    own = f"pg_stat_activity WHERE application_name LIKE '{name}%'"
    sql(cluster, f"SELECT pg_terminate_backend(pid) FROM {own}")
    load.result(LIMIT_S)
    files = guest.run(f"find /run/{name} -type f ! -empty").stdout.split()
    assert len(files) > 1, "pgbench was not interrupted"
    times_s = []
    for path in files:
        commits = [line.split() for line in guest.get(path).decode().splitlines()]
        assert rows(cluster, Path(path).stem) - len(commits) in (0, 1)
        times_s += [int(each[4]) + int(each[5]) / 1e6 for each in commits]
    pause_s = max(after - before for before, after in pairwise(sorted(times_s)))
    print(f"PAUSE {name}: {pause_s:.1f} s, among {len(times_s)} transactions")
    assert sql(cluster, BALANCED) == "t"
    check = f"{BIN}/pg_amcheck --install-missing --heapallindexed --parent-check app"
    serving_head(cluster, "db").run(f"runuser -u postgres -- {check}", LIMIT_S)


def test_the_recipe_gives_a_database(cluster: Cluster) -> None:
    RECIPE.follow(cluster, 1, 2, 3, 4)
    client(cluster, "pgbench --initialize --init-steps dtGp")
    sql(cluster, MARK)
    refused = cluster[SECOND].run(f"systemctl start {UNIT}", LIMIT_S, check=False)
    assert "Assertion failed" in refused.stderr
    cluster.await_no_problems()


def test_it_stays_stopped_for_an_upgrade(cluster: Cluster) -> None:
    stop, start = STOPPING.blocks(0)
    cluster[FIRST].run(stop, LIMIT_S)
    try:
        state = cluster[FIRST].run(f"sleep 11; {BIN}/pg_controldata /srv/vastsky/db/data", 60)
        assert "shut down" in state.stdout
    finally:
        cluster[FIRST].run(start, LIMIT_S)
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
