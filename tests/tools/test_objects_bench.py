"""The object benchmark counts only requests that the server has really answered."""

import itertools
import os
import sqlite3
from contextlib import closing

import pytest

from tests.samples import require_history
from tools.bench.objects import cluster, load, servers, sizes

pytestmark = pytest.mark.long


@pytest.fixture
def server(tmp_path):
    (tmp_path / "server").mkdir()
    with servers.vastsky(tmp_path / "server") as running:
        yield running


@pytest.mark.parametrize("size", [4096, 2**21])
def test_counted_requests_are_stored_and_distinct(server, tmp_path, size):
    signer = server.signer
    writers = [load.puts(signer, size, [f"{each}-{n}" for n in range(3)]) for each in "ab"]
    assert load.run_load(signer.port, writers, 60) == [3, 3]
    with closing(sqlite3.connect(tmp_path / "server/index.sqlite")) as index:
        query = "SELECT count(DISTINCT etag) FROM objects WHERE size = ?"
        assert index.execute(query, (size,)).fetchone() == (6,)
    reads = itertools.repeat(load.get(signer, size, "a-2"), 4)
    assert load.run_load(signer.port, [reads], 60) == [4]
    for request in (load.get(signer, size, "missing"), load.get(signer, size + 1, "a-2")):
        with pytest.raises(ConnectionError):
            load.run_load(signer.port, [[request]], 60)


def test_copied_rows_are_listed(server, tmp_path, monkeypatch):
    """The benchmark depends on the index's schema. It fails unless each page is full."""
    monkeypatch.setattr(sizes, "KEY_COUNTS", (1000, 3000))
    monkeypatch.setattr(sizes, "PAGES", 2)
    assert "ratio" in sizes.listing(server, tmp_path / "server")


@pytest.mark.parametrize("start", [servers.vastsky, cluster.store])
def test_signed_load_with_tls(start, tmp_path):
    (tmp_path / "server").mkdir()
    with start(tmp_path / "server", tls=True) as server:
        signer, size = server.signer, 2**23
        writers = [load.puts(signer, size, key, signed=True) for key in "ab"]
        for requests in (writers, [[load.get(signer, size, key)] for key in "ba"]):
            assert load.run_load(signer.port, requests, 60, signer.tls) == [1, 1]
        assert server.cpu_s()


def test_cost_in_a_cluster_covers_all_its_parts(tmp_path, monkeypatch):
    def cpu_s(pids):
        processes.append(len(list(servers._with_children(pids))))
        return servers.cpu_s(pids)

    require_history("0.7.0")
    processes = []
    monkeypatch.setattr(os, "process_cpu_count", lambda: 8)
    monkeypatch.setattr(cluster, "cpu_s", cpu_s)
    rows = cluster.costs(tmp_path, "0.7.0", [load.Workload("large", 2**20, 2)], 1)
    for row in (rows["PUT large"], rows["GET large"]):
        assert row["Sets"][0] > row["Front"][0] / 10 > 0
        assert min(row["Index"] + row["Ratio"]) > 0
    assert processes.count(1) == len(processes) / 3, "both fronts must have one process"
