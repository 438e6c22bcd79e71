"""A storage host omits a drain only if the export cannot have had a connection."""

import pytest
from msgspec.structs import replace

from tests.sim.fixtures.storage_host import EXTENT, HEAD, OTHER, Store, sim, spec
from vastskyd.model.errors import NotFoundError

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
