"""The first start, the restart and the upgrade of a store's own PostgreSQL."""

import asyncio
import os
import shutil
import signal
import time
from pathlib import Path

import asyncpg
import pytest

from tests.objects.certificates import create_tls
from tests.objects.postgres import find_programs
from tests.waiting import HANG_LIMIT_S, block_until
from vastskyd.objects.cluster.index import installed_versions
from vastskyd.objects.index.database import TRUST_S
from vastskyd.objects.sets.tls import create_context

pytestmark = pytest.mark.long


@pytest.fixture
def index(site):
    site.index.start("index")
    site.index.wait_for_index()
    site.index.change(new=False)
    return site.index


def data_directory(index) -> Path:
    (found,) = (path for path in (index.mount / "postgresql").iterdir() if path.name.isdigit())
    return found


def test_an_interrupted_first_start_is_repeated(site):
    index = site.index
    index.start("index")
    block_until((index.mount / "postgresql/new/global/pg_control").exists)
    index.kill("index")
    index.start("index")
    index.wait_for_index()
    assert os.listdir(index.mount / "postgresql") == [data_directory(index).name]
    settings = "current_setting('data_checksums'), current_setting('fsync'), datcollate"
    shown = index.sql(f"SELECT {settings} FROM pg_database WHERE datname = 'postgres'")
    assert shown.stdout == "on|on|C\n"


def test_only_the_stores_certificates_connect_and_not_as_superuser(site, index):
    async def connect(user: str, tls) -> None:
        url = f"postgresql://{user}@127.0.0.1:{index.service.port}/postgres"
        try:
            await (await asyncpg.connect(url, ssl=tls)).close()
        finally:
            # asyncpg does not wait for the TLS shutdown, which would outlast the event loop.
            for transport in list(asyncio.get_running_loop()._transports.values()):
                transport.abort()

    own = create_context(site.tls, server=False)
    foreign = create_context(create_tls(site.directory / "foreign"), server=False)
    foreign.load_verify_locations(site.tls.ca)
    asyncio.run(connect("objects", own))
    for user, tls in (("postgres", own), ("objects", foreign), ("objects", "require")):
        with pytest.raises((asyncpg.PostgresError, OSError)):
            asyncio.run(connect(user, tls))
    with pytest.raises(asyncpg.InvalidAuthorizationSpecificationError):
        asyncio.run(connect("objects", "disable"))


def test_a_replacement_recovers_but_waits_until_its_predecessor_is_not_trusted(index):
    assert not index.sql("CREATE TABLE kept AS SELECT 7").returncode
    index.kill("index")
    # A power cut can leave the lock file empty, which PostgreSQL refuses.
    (data_directory(index) / "postmaster.pid").write_text("")
    started_s = time.time()
    index.start("index", fence_wait=True)
    index.wait_for_index()
    shown = index.sql("SELECT extract(epoch FROM pg_postmaster_start_time()), * FROM kept").stdout
    assert float(shown.split("|")[0]) - started_s >= TRUST_S
    assert shown.endswith("|7\n")


def test_only_the_predecessors_own_shutdown_ends_the_wait(index):
    def restart(wait_s):
        index.processes["index"].send_signal(signal.SIGINT)
        assert index.processes["index"].wait(HANG_LIMIT_S) == 0
        started_s = time.monotonic()
        index.start("index", fence_wait=True, FENCE_WAIT_S=str(wait_s))
        index.wait_for_index()
        return time.monotonic() - started_s

    wait_s = 2 * restart(10 * HANG_LIMIT_S) + 1
    index.history = "rolled back"
    index.change()
    assert restart(wait_s) >= wait_s
    restart(10 * HANG_LIMIT_S)


def test_a_second_server_does_not_take_the_directory_over(index):
    first = index.processes["index"]
    try:
        assert "is in use" in index.refusal("index")
    finally:
        index.processes["index"] = first
    assert (data_directory(index) / "postmaster.pid").exists()


def test_a_lost_index_or_another_version_is_refused(index):
    index.kill("index")
    data = data_directory(index)
    data.rename(data.with_name("10"))
    assert f"needs PostgreSQL 10, but this head has {data.name}" in index.refusal("index")
    data.with_name("10").rename(data)
    (data / "global/pg_control").unlink()
    index.change(new=True)
    assert "is damaged" in index.refusal("index")
    assert (data / "PG_VERSION").exists()
    shutil.rmtree(data.parent)
    index.change(new=False)
    assert "is missing" in index.refusal("index")
    assert not list(index.mount.iterdir())


def test_fedoras_previous_version_does_not_serve(site, index):
    index.kill("index")
    programs = site.directory / "pgsql/postgresql-old/bin"
    for each in (programs.parent.parent, programs.parent):
        each.mkdir()
        each.chmod(0o755)
    programs.symlink_to(find_programs())
    index.postgresql = (str(programs),)
    index.change()
    assert "can only upgrade" in index.refusal("index")


def next_version(directory: Path) -> Path:
    """Without a second version, the installed one runs under the next number."""
    if other := os.environ.get("VASTSKY_TEST_NEXT_POSTGRESQL"):
        return Path(other)
    ((major, programs),) = installed_versions((str(find_programs()),)).items()
    directory.mkdir()
    directory.chmod(0o755)
    for program in programs.iterdir():
        if program.name != "postgres":
            (directory / program.name).symlink_to(program)
    (directory / "postgres").write_text(
        f'#!/bin/sh\n[ "$1" != --version ] || exec echo "postgres (PostgreSQL) {major + 1}.0"\n'
        f'exec {programs}/postgres "$@"\n'
    )
    (directory / "postgres").chmod(0o755)
    return directory


def test_upgrade_after_a_refused_and_an_interrupted_attempt(site):
    index = site.index
    site.create()
    site.add_set(1)
    s3 = index.client()
    s3.create_bucket(Bucket="bucket")
    s3.put_object(Bucket="bucket", Key="key", Body=b"value")
    index.sql("ALTER SYSTEM SET shared_buffers = '24MB'")
    old, programs = data_directory(index), str(next_version(site.directory / "next"))
    (major,) = installed_versions((programs,))

    def request_upgrade() -> None:
        index.kill("index")
        (index.mount / "upgrade").write_text(f"{major}\n")
        (index.mount / "upgrade").chmod(0o644)
        index.start("index")

    request_upgrade()
    index.wait_for_index()
    assert f"needs PostgreSQL {major}" in (index.mount / "upgrade.failed").read_text()
    assert data_directory(index) == old

    index.postgresql += (programs,)
    index.change()
    request_upgrade()
    block_until((index.mount / "postgresql/new/global/pg_control").exists)
    index.kill("index")
    index.start("index")
    index.wait_for_index()
    assert sorted(os.listdir(index.mount)) == ["index-history", "postgresql"]
    assert set(os.listdir(old.parent)) == {str(major), f"{old.name}.old"}
    assert index.sql("SHOW shared_buffers").stdout == "24MB\n"
    assert s3.get_object(Bucket="bucket", Key="key")["Body"].read() == b"value"
    s3.put_object(Bucket="bucket", Key="later", Body=b"value")
