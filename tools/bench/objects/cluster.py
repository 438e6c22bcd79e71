"""Runs a store as a cluster does, and compares its CPU time with that of an earlier release.

Clients reach only the front, which runs beside PostgreSQL and holds no set. Every file crosses the
mutual TLS to one of two further gateways. Directories stand for the volumes.
"""

import itertools
import os
import ssl
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from unittest.mock import patch

from tests.objects.cluster.units import Site
from tools.bench.objects import load
from tools.bench.objects.load import BUCKET, KEY_ID, LIMIT_S, SECRET, Request, Signer, Workload
from tools.bench.objects.servers import Server, cpu_s
from tools.bench.rounds import ratios
from vastskyd.model.cluster.objects.services import GatewayKey
from vastskyd.model.units import MIB
from vastskyd.services import objects

_REQUESTS_MAX = 160
_BYTES_MAX = 32 * MIB


@contextmanager
def store(
    directory: Path, release: str = "", *, tls: bool = False, cores: int = 0
) -> Iterator[Server]:
    """The index's user may be unable to enter `directory`, whose path may also be too long for a
    socket. So the store is in the temporary directory, which must be on the same file system."""
    if os.stat(tempfile.gettempdir()).st_dev != directory.stat().st_dev:
        raise SystemExit(f"Set TMPDIR to a directory on the file system of {directory}.")
    with (
        tempfile.TemporaryDirectory(prefix="vastsky-") as name,
        closing(Site(Path(name), release)) as site,
        patch.object(objects, "READY_WAIT_S", LIMIT_S),
    ):
        started_s = time.monotonic()
        site.cores = cores or site.cores
        site.keys = (GatewayKey(id=KEY_ID, secret=SECRET),)
        if not tls:
            site.index.change(s3_identity=None)
        site.create()
        sets = [site.add_set(number).processes["gateway"].pid for number in (1, 2)]
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(site.tls.ca)
        signer = Signer(site.index.service.s3_port, context if tls else None)
        signer.request("PUT", f"/{BUCKET}")
        signer.request("PUT", f"/{BUCKET}/first", b"first")
        front, index = (site.index.processes[step].pid for step in ("gateway", "index"))
        yield Server(signer, front, time.monotonic() - started_s, (index, *sets))


def _cost_ms(server: Server, connections: list[Iterable[Request]]) -> list[float]:
    """Returns the CPU time per request of the front, the index and the sets."""
    parts = ((server.pid,), server.more_pids[:1], server.more_pids[1:])
    before = list(map(cpu_s, parts))
    count = sum(load.run_load(server.signer.port, connections, LIMIT_S, server.signer.tls))
    return [1000 * (cpu_s(part) - old) / count for part, old in zip(parts, before, strict=True)]


def _turns(server: Server, workload: Workload) -> Iterator[list[float]]:
    """Alternately writes new keys, and reads them twice. A count instead of a duration keeps the
    compared stores equally full."""
    _, size, concurrency = workload
    count = min(_REQUESTS_MAX, _BYTES_MAX // size) // concurrency
    names = (f"{size}/{number}" for number in itertools.count())
    while True:
        signer = Signer(server.signer.port, server.signer.tls)  # signatures expire
        keys = [list(itertools.islice(names, count)) for _ in range(concurrency)]
        yield _cost_ms(server, [load.puts(signer, size, each) for each in keys])
        yield _cost_ms(server, [[load.get(signer, size, k) for k in each * 2] for each in keys])


def costs(
    directory: Path, release: str, workloads: Sequence[Workload], rounds: int
) -> dict[str, dict[str, list[float]]]:
    """Loads both stores at the same time, because a shared core's speed varies within seconds."""
    table: dict[str, dict[str, list[float]]] = defaultdict(dict)
    with ExitStack() as stack:
        # Workers add CPU time, so the ratio would depend on the machine's cores.
        stores = (store(directory, each, tls=True, cores=1) for each in (release, ""))
        servers = [stack.enter_context(each) for each in stores]
        threads = stack.enter_context(ThreadPoolExecutor(len(servers)))
        for workload in workloads:
            turns = [_turns(each, workload) for each in servers]
            results = [list(threads.map(next, turns)) for _ in range(2 + 2 * rounds)]
            # The first round opens the connections between the servers.
            for method, pairs in (("PUT", results[2::2]), ("GET", results[3::2])):
                old, new = zip(*pairs, strict=True)
                row = table[f"{method} {workload.name}"]
                row[release], row["This tree"] = list(map(sum, old)), list(map(sum, new))
                row["Ratio"] = ratios(row["This tree"], row[release])
                for position, part in enumerate(("Front", "Index", "Sets")):
                    row[part] = [each[position] for each in new]
    return table
