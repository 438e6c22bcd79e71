"""Failures of a PostgreSQL index: restarts, fencing, failover and lost responses."""

import asyncio
import contextlib

import pytest

from tests.free_port import free_port
from tests.objects.certificates import create_tls
from tests.objects.gateways import SMALL, data_files, get, options_for, payload, sql, write_config
from tests.objects.postgres import running_postgres
from tests.waiting import until
from vastskyd.objects import errors
from vastskyd.objects.gateway import open_store
from vastskyd.objects.index import postgres as driver

pytestmark = pytest.mark.long


class Address:
    """A floating address: new connections go to `port`, while old ones stay where they are."""

    def __init__(self, port):
        self.port = port
        self.cut_after_commit = False
        self.tasks = set()

    async def serve(self, reader, writer):
        self.tasks.add(asyncio.current_task())
        server_reader, server_writer = await asyncio.open_connection("127.0.0.1", self.port)
        await asyncio.gather(self.copy(reader, server_writer), self.copy(server_reader, writer))

    async def copy(self, reader, writer):
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(65536):
                if self.cut_after_commit and data.startswith(b"C\0\0\0\x0bCOMMIT"):
                    return
                writer.write(data)


@contextlib.asynccontextmanager
async def behind_address(server, url):
    address = Address(server.port)
    async with await asyncio.start_server(address.serve, "127.0.0.1", 0) as listener:
        yield address, url.replace(f":{server.port}/", f":{listener.sockets[0].getsockname()[1]}/")
    await asyncio.gather(*address.tasks)


async def assert_unavailable(store, *calls):
    """Shortens the wait, which cannot succeed anyway."""
    wait_s, store.index._wait_s = store.index._wait_s, 0.5
    results = await asyncio.gather(*calls, return_exceptions=True)
    store.index._wait_s = wait_s
    assert [type(each) for each in results] == [errors.UnavailableError] * len(calls)


async def test_requests_wait_through_a_crash_of_the_server(tmp_path):
    with running_postgres() as server:
        async with open_store(options_for(tmp_path, server.url())) as store:
            await store.create_bucket("b")
            await store.put("b", b"k", payload(SMALL))
            server.crash()
            await assert_unavailable(store, get(store, b"k"), store.put("b", b"k", b""))
            waiting = asyncio.gather(get(store, b"k"), store.put("b", b"new", b"new"))
            await asyncio.to_thread(server.start)
            assert (await waiting)[0] == payload(SMALL)
            assert await get(store, b"new") == b"new"


async def test_fenced_server_gives_no_stale_answer(tmp_path):
    with running_postgres() as old:
        async with (
            behind_address(old, old.url()) as (address, url),
            open_store(options_for(tmp_path, url)) as cut_off,
        ):
            await cut_off.create_bucket("b")
            await asyncio.gather(*(cut_off.put("b", b"k", b"old") for _ in range(4)))
            with running_postgres(copy_of=old) as new:
                old.fence()
                hanging = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
                await until(lambda: old.sql(hanging) != "0")
                # The last heartbeat was sent before this, and a failover takes at least as long.
                fenced_s = driver._clock_s()
                await until(lambda: driver._clock_s() >= fenced_s + 3)
                async with open_store(options_for(tmp_path, new.url())) as other:
                    await other.put("b", b"k", b"new")
                    await other.put("b", b"added", b"new")
                assert old.sql("SELECT count(*) FROM vastsky_objects.objects") == "1"
                await assert_unavailable(
                    cut_off,
                    get(cut_off, b"k"),
                    get(cut_off, b"added"),
                    cut_off.list_objects("b"),
                    cut_off.delete("b", b"added"),
                )
                # The heartbeat now reaches the new server, while the pool still has the old one.
                address.port = new.port
                reads = [get(cut_off, key) for key in (b"k", b"added") * 4]
                assert await asyncio.gather(*reads, return_exceptions=True) == [b"new"] * 8


@pytest.mark.parametrize("outcome", ["result", "refusal"])
async def test_answer_that_arrives_after_the_trust_has_expired_is_discarded(
    tmp_path, postgres, outcome
):
    async def slow(session):
        attempts.append(await session.run("SELECT 1"))
        if len(attempts) == 1:
            store.index._trusted_until_s = 0
            if outcome == "refusal":
                raise errors.NoSuchKeyError("stale")
        return len(attempts)

    attempts = []
    async with open_store(options_for(tmp_path, postgres.new_database())) as store:
        assert await store.index.read(slow) > 1


async def test_commit_without_a_response_keeps_its_file(tmp_path, postgres):
    async with (
        behind_address(postgres, postgres.new_database()) as (address, url),
        open_store(options_for(tmp_path, url)) as store,
    ):
        await store.create_bucket("b")
        address.cut_after_commit = True
        with pytest.raises(errors.CommitUnknownError):
            await store.put("b", b"k", payload(SMALL))
        address.cut_after_commit = False
        await store.sets.own().close()
        assert len(data_files(tmp_path)) == 1
        assert await get(store, b"k") == payload(SMALL)


async def test_replaced_index_is_unavailable_rather_than_empty(tmp_path, postgres):
    url = postgres.new_database()
    name = url.rpartition("/")[2]
    async with open_store(options_for(tmp_path / "1", url)) as store:
        await store.create_bucket("b")
        postgres.sql(f"DROP DATABASE {name} WITH (FORCE)")
        postgres.sql(f"CREATE DATABASE {name}")
        await assert_unavailable(store, store.get_bucket("b"))
        async with open_store(options_for(tmp_path / "2", url)):
            await assert_unavailable(store, store.get_bucket("b"))


async def test_gateways_create_the_schema_concurrently(tmp_path, postgres):
    async def start(url):
        async with open_store(options_for(tmp_path, url)) as store:
            return store.index.store_id

    assert len(set(await asyncio.gather(*map(start, [postgres.new_database()] * 4)))) == 1


async def test_commits_are_synchronous_whatever_the_server_default(tmp_path, postgres):
    async def setting(session):
        return (await session.run("SHOW synchronous_commit"))[0][0]

    url = postgres.new_database()
    postgres.sql(f"ALTER DATABASE {url.rpartition('/')[2]} SET synchronous_commit = off")
    async with open_store(options_for(tmp_path, url)) as store:
        assert await store.index.write(setting) == "on"


async def test_unusable_index_is_refused_at_startup(tmp_path):
    with running_postgres("fsync=off") as server:
        for url, wait_s, error, message in [
            (server.url(), 30, errors.ConfigError, "fsync"),
            (server.url("absent"), 30, errors.ConfigError, "does not exist"),
            ("mysql://127.0.0.1/a", 30, errors.ConfigError, "postgresql://"),
            ("postgresql://127.0.0.1:port/a", 30, errors.ConfigError, "cannot be used"),
            (f"postgresql://127.0.0.1:{free_port()}/a", 0.3, errors.UnavailableError, "index"),
        ]:
            with pytest.raises(error, match=message):
                async with open_store(options_for(tmp_path, url, wait_s=wait_s)):
                    pass


async def test_bucket_is_never_deleted_under_a_put(tmp_path, postgres):
    racing = []
    async with open_store(options_for(tmp_path, postgres.new_database())) as store:
        for number in range(30):
            name = f"b{number}"
            await store.create_bucket(name)

            async def body(name=name):
                racing.append(asyncio.create_task(store.delete_bucket(name)))
                yield b"data"

            (put,) = await asyncio.gather(store.put(name, b"k", body()), return_exceptions=True)
            (deleted,) = await asyncio.gather(racing.pop(), return_exceptions=True)
            assert isinstance(put, errors.NoSuchBucketError) == (deleted is None)


@pytest.mark.parametrize("has_set", [True, False])
async def test_gateway_of_an_existing_store_leaves_an_empty_database_empty(
    postgres, tmp_path, has_set
):
    """For example, while the index is being restored."""
    async with open_store(options_for(tmp_path, postgres.new_database())):
        pass
    config, url = tmp_path / "config.toml", postgres.new_database()
    write_config(config, {"id": 1, "url": "https://127.0.0.1:1"})
    tls = create_tls(tmp_path / "tls")
    with pytest.raises(errors.ConfigError, match="holds no index"):
        async with open_store(
            options_for(tmp_path if has_set else None, url, config_file=config, tls=tls)
        ):
            pass
    assert "vastsky" not in postgres.sql("SELECT nspname FROM pg_namespace", url)


async def test_round_trips_of_the_common_requests(tmp_path, postgres, monkeypatch):
    call, task, calls = driver._Session._call, asyncio.current_task(), []

    def counted(session, *args):
        calls.append(asyncio.current_task())
        return call(session, *args)

    async def trips(request):
        calls.clear()
        await request
        return calls.count(task)

    monkeypatch.setattr(driver, "TRUST_S", 3600)  # a late heartbeat would cause a repetition
    async with open_store(options_for(tmp_path, postgres.new_database())) as store:
        await store.create_bucket("b")
        monkeypatch.setattr(driver._Session, "_call", counted)
        assert [await trips(store.put("b", b"k", payload(SMALL))) for _ in range(2)] == [5, 8]
        assert await trips(get(store, b"k")) == 1


@pytest.mark.parametrize("count", [1, driver._DEFERRED_MAX, driver._DEFERRED_MAX + 1])
async def test_deferred_rows_belong_to_their_transaction(tmp_path, postgres, count):
    query = "SELECT count(*) FROM sets WHERE id >= 100"

    async def insert(session, first, refused):
        await session.defer("INSERT INTO sets VALUES ($1)", [(first + n,) for n in range(count)])
        if refused:
            raise errors.ProtectedError("refused")
        ((seen,),) = await session.run(query)
        await session.defer("INSERT INTO sets VALUES ($1)", [(first + count,)])
        return seen

    async with open_store(options_for(tmp_path, postgres.new_database())) as store:
        with pytest.raises(errors.ProtectedError):
            await store.index.write(insert, 100, True)
        assert await store.index.write(insert, 200, False) == count
        assert await sql(store, query) == [(count + 1,)]
