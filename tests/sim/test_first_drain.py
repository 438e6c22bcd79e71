"""A storage host omits a drain only if the export cannot have had a connection."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.fixtures.storage_host import EXTENT, HEAD, OTHER, Store, sim, spec
from vastskyd.model.cluster.records import Transport
from vastskyd.model.errors import NotFoundError
from vastskyd.storage.extents import wanted_export
from vastskyd.storage.unused_exports import UnusedExports

NEW = spec(epoch=2)


async def drains(store: Store, *, write_back: bool = False) -> bool:
    """Sends the head's request, and returns whether the export's connections were cut."""
    served = store.host.servers[HEAD].exports[EXTENT]
    await store.role.end_paths(HEAD, EXTENT, served.export.epoch, write_back=write_back)
    return served.closed


async def raise_epoch(store: Store) -> None:
    await store.converged(spec(head=OTHER))
    await store.converged(spec(epoch=2, head=None))
    await store.converged(NEW)


async def restart(store: Store) -> None:
    await store.role.stop()
    store.begin()


def test_only_the_first_request_of_each_epoch_drains_nothing() -> None:
    async def body(store: Store) -> None:
        await raise_epoch(store)
        assert [await drains(store) for _ in range(3)] == [False, True, True]
        await store.converged(spec(epoch=3))
        assert [await drains(store) for _ in range(2)] == [False, True]

    sim(body)


def test_request_for_write_back_changes_the_mode_and_counts_as_the_first() -> None:
    async def body(store: Store) -> None:
        await raise_epoch(store)
        await drains(store, write_back=True)
        assert store.host.servers[HEAD].exports[EXTENT].write_back
        assert await drains(store)

    sim(body)


def test_export_of_a_restarted_server_is_drained() -> None:
    """The head may have connected to the new server on an answer from before the restart."""

    async def body(store: Store) -> None:
        await raise_epoch(store)
        await drains(store)
        store.host.kill_export_server(HEAD)
        await store.converged(NEW)
        assert await drains(store)

    sim(body)


@pytest.mark.parametrize("earlier", ["nothing", "server", "desired-state", "disk"])
def test_epoch_of_an_earlier_daemon_is_drained(earlier: str) -> None:
    """After the restart, the export server is new, and `earlier` may show the former epoch."""

    async def body(store: Store) -> None:
        await store.converged(spec(head=OTHER))
        slots = list(store.media.slots)
        await store.converged(NEW)
        await drains(store)
        await restart(store)
        if earlier != "server":
            store.host.kill_export_server(HEAD)
        if earlier == "desired-state":
            await store.converged(spec(head=None))
        if earlier == "disk":
            store.media.slots[:] = slots
        await store.converged(NEW)
        assert await drains(store)

    sim(body)


def test_epoch_with_a_surviving_export_is_drained_although_all_else_is_outdated() -> None:
    async def body(store: Store) -> None:
        await store.converged(spec(head=OTHER))
        slots = list(store.media.slots)
        await store.converged(NEW)
        await drains(store)
        await restart(store)
        store.media.slots[:] = slots
        await store.converged(spec(head=None))
        await store.converged(NEW)
        assert await drains(store)

    sim(body)


@pytest.mark.parametrize("write_back", [False, True])
def test_request_that_began_before_the_epoch_counts_as_the_first(write_back: bool) -> None:
    async def body(store: Store) -> None:
        await store.converged(spec(head=OTHER))
        end_paths, risen = store.ports.exports.end_paths, asyncio.Event()

        async def delayed(*arguments, **named) -> None:
            await risen.wait()
            await end_paths(*arguments, **named)

        store.ports.exports.end_paths = delayed
        first = asyncio.create_task(store.role.end_paths(HEAD, EXTENT, 2, write_back=write_back))
        await asyncio.sleep(0)
        await store.converged(NEW)
        risen.set()
        await first
        assert await drains(store)

    sim(body)


@pytest.mark.parametrize("transport", Transport)
def test_only_an_nbd_export_counts_as_unused(transport: Transport) -> None:
    async def body(store: Store) -> None:
        await store.converged(spec())
        unused, new = UnusedExports(lambda _: store.on_disk()), replace(NEW, transport=transport)
        unused.follow({EXTENT: spec()}, {EXTENT: new})
        unused.note_added(wanted_export(new, HEAD))
        assert unused.take(HEAD, EXTENT, 2) == (transport is Transport.NBD)

    sim(body)


@pytest.mark.parametrize(("head", "epoch"), [(OTHER, 2), (HEAD, 1), (HEAD, 3)])
def test_other_heads_and_epochs_are_refused(head, epoch) -> None:
    async def body(store: Store) -> None:
        await raise_epoch(store)
        with pytest.raises(NotFoundError):
            await store.role.end_paths(head, EXTENT, epoch)

    sim(body)


def test_head_is_refused_once_its_unused_export_is_removed() -> None:
    async def body(store: Store) -> None:
        await raise_epoch(store)
        await store.converged(replace(NEW, head=None))
        with pytest.raises(NotFoundError):
            await store.role.end_paths(HEAD, EXTENT, 2)

    sim(body)
