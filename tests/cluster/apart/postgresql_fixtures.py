"""The guide's PostgreSQL, and pgbench with a record of the transactions that it has committed."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path

from tests.cluster.apart.recipe_fixtures import CLIENT, LIMIT_S, Recipe, serving_head
from tools.cluster.cluster import Cluster, eventually

UNIT = "postgresql@17-db.service"
RECIPE = Recipe("applications.md", "PostgreSQL")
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


def client(cluster: Cluster, command: str) -> str:
    return (
        cluster[CLIENT].run(f"PGCONNECT_TIMEOUT=20 {AS_CLIENT}/{command}", LIMIT_S).stdout.strip()
    )


def sql(cluster: Cluster, query: str) -> str:
    return client(cluster, f"psql -Atc {shlex.quote(query)}")


def initialize(cluster: Cluster) -> None:
    client(cluster, "pgbench --initialize --init-steps dtGp")
    sql(cluster, MARK)


def rows(cluster: Cluster, run: str = "%") -> int:
    return int(
        sql(cluster, f"SELECT count(*) FROM pgbench_history WHERE trim(filler) LIKE '{run}'")
    )


def keeps_committing(cluster: Cluster) -> None:
    eventually("PostgreSQL answers", lambda: sql(cluster, "SELECT 1"), 60)
    before = rows(cluster)
    eventually("pgbench commits", lambda: rows(cluster) > before + 60, 60)


@contextmanager
def pgbench(cluster: Cluster, name: str, *, is_interrupted: bool = True) -> Iterator[None]:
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
    assert len(files) > 1 or not is_interrupted, "pgbench was not interrupted"
    times_s = []
    for path in files:
        commits = [line.split() for line in guest.get(path).decode().splitlines()]
        assert rows(cluster, Path(path).stem) - len(commits) in (0, 1)
        times_s += [int(each[4]) + int(each[5]) / 1e6 for each in commits]
    pause_s = max(after - before for before, after in pairwise(sorted(times_s)))
    print(f"PAUSE {name}: {pause_s:.1f} s, among {len(times_s)} transactions")
    verify(cluster)


def verify(cluster: Cluster) -> None:
    assert sql(cluster, BALANCED) == "t"
    check = f"{BIN}/pg_amcheck --install-missing --heapallindexed --parent-check app"
    serving_head(cluster, "db").run(f"runuser -u postgres -- {check}", LIMIT_S)
