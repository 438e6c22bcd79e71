"""Measures how vastsky-objects copes with a very large object and with very many keys."""

import asyncio
import math
import sqlite3
import statistics
import time
from contextlib import closing
from pathlib import Path

from tools.bench.objects import load
from tools.bench.objects.load import BUCKET
from tools.bench.objects.servers import Server
from vastskyd.model.units import GIB
from vastskyd.objects.config import StoreOptions
from vastskyd.objects.gateway import open_store
from vastskyd.objects.index.sqlite import FILE_NAME
from vastskyd.objects.values import PART_NUMBER_MAX

LARGE_BYTES = 5 * GIB
KEY_COUNTS = (1_000, 1_000_000)
PAGES = 41


def large_object(server: Server, directory: Path) -> str:
    signer = server.signer
    idle_mib, started_s = server.peak_mib(), time.monotonic()
    load.run_load(signer.port, [load.puts(signer, LARGE_BYTES, ["large"])], 0)
    written_s = time.monotonic()
    load.run_load(signer.port, [[load.get(signer, LARGE_BYTES, "large")]], 0)
    return (
        f"One 5 GiB object: PUT in {written_s - started_s:.1f} s,"
        f" GET in {time.monotonic() - written_s:.1f} s;"
        f" peak memory of one process {server.peak_mib():.0f} MiB ({idle_mib:.0f} MiB before)"
    )


def _fill(directory: Path, bucket: str, count: int) -> None:
    """Copies the rows of one object, because a million PUTs would take minutes."""
    with closing(sqlite3.connect(directory / FILE_NAME, timeout=60)) as index, index:
        for table in ("versions", "objects"):
            names = [row[1] for row in index.execute(f"PRAGMA table_info({table})")]
            replaced = {"bucket": ":bucket", "key": "CAST(printf('key-%07d', n) AS BLOB)"}
            index.execute(
                f"""WITH RECURSIVE numbers (n) AS
                    (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n + 1 < :count)
                INSERT INTO {table} SELECT {", ".join(replaced.get(name, name) for name in names)}
                FROM numbers, {table} WHERE bucket = :source""",
                {"bucket": bucket, "count": count, "source": BUCKET},
            )


def _page_ms(server: Server, bucket: str, first: int) -> float:
    after = f"key-{first - 1:07}" if first else "key-"
    started_s = time.perf_counter()
    page = server.signer.request("GET", f"/{bucket}?list-type=2&start-after={after}")
    elapsed_s = time.perf_counter() - started_s
    if page.count(b"<Key>") != 1000:
        raise SystemExit(f"the page after {after} does not have 1,000 keys")
    return 1000 * elapsed_s


def listing(server: Server, directory: Path) -> str:
    """The small bucket is measured before the large one exists."""
    medians = []
    for count in KEY_COUNTS:
        bucket = f"keys-{count}"
        server.signer.request("PUT", f"/{bucket}")
        _fill(directory, bucket, count)
        starts = [(count - 1000) * page // PAGES for page in range(PAGES)]
        medians.append(statistics.median(_page_ms(server, bucket, first) for first in starts))
    few, many = medians
    return (
        f"A listing page of 1,000 keys, median of {PAGES}: {few:.1f} ms among a thousand keys,"
        f" {many:.1f} ms among a million; ratio {many / few:.2f}"
    )


async def _upload_parts(directory: Path, count: int) -> None:
    """Bypasses S3, where 10,000 parts would need 49 GiB."""
    options, key = (
        StoreOptions(directory=directory, maintenance=False, part_bytes_min=1),
        b"%d" % count,
    )
    async with open_store(options) as store:
        upload = (await store.create_upload(BUCKET, key)).id
        parts = [await store.put_part(BUCKET, key, upload, n + 1, bytes(10)) for n in range(count)]
        await store.complete_upload(BUCKET, key, upload, [(p.number, p.etag) for p in parts])


def _cpu_us(server: Server, method: str, count: int) -> float:
    """Asks for the last part's bytes."""
    target, requests = f"/{BUCKET}/{count}", 3000
    head = server.signer.head(method, target)[:-2] + b"range: bytes=-10\r\n\r\n"
    before_s = server.cpu_s()
    load.run_load(
        server.signer.port, [[load.Request(head, expected_bytes=10)] * requests], math.inf
    )
    return (server.cpu_s() - before_s) / requests * 1e6


def many_parts(server: Server, directory: Path) -> str:
    counts, lines = (1, PART_NUMBER_MAX), []
    for count in counts:
        asyncio.run(_upload_parts(directory, count))
    for method in ("HEAD", "GET"):
        rounds = [[_cpu_us(server, method, count) for count in counts] for _ in range(3)]
        one, many = map(statistics.median, zip(*rounds, strict=True))
        lines.append(
            f"Server CPU time of a ranged {method}: {one:.0f} µs with one part,"
            f" {many:.0f} µs with {counts[1]:,}; ratio {many / one:.2f}"
        )
    return "\n".join(lines)
