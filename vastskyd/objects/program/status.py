"""Implements --status and --reclaim. They use only the index, so the gateways can be down."""

import asyncio
import time
from contextlib import AsyncExitStack
from typing import Final

import click
import msgspec
from msgspec import Struct
from msgspec.structs import replace

from vastskyd.model.units import format_size
from vastskyd.objects.config import SetConfig, StoreOptions, read_config
from vastskyd.objects.gateway import open_index
from vastskyd.objects.index import files
from vastskyd.objects.index.database import Database, now_ms
from vastskyd.objects.index.sqlite import SqliteDatabase
from vastskyd.objects.values import SetUsage

_OPEN_S: Final = 5.0
# Counting reads the row of every file.
_COUNT_S: Final = 600.0
_BATCH: Final = 200
PROGRESS_S = 5.0


class SetStatus(Struct, frozen=True):
    id: int
    weight: int
    rack: str
    files: int
    size_bytes: int
    state: str
    deleted_files: int
    deleted_bytes: int


def show(options: StoreOptions, *, as_json: bool) -> None:
    configs = read_config(options.config_file).sets if options.config_file else ()
    usage, queued = asyncio.run(_usage(replace(options, wait_s=_COUNT_S)))
    sets = _combine(configs or (SetConfig(options.set_id),), usage, queued)
    click.echo(msgspec.json.encode({"sets": sets}) if as_json else _table(sets))
    for each in () if as_json else queued:
        click.echo(
            f"Set {each.set_id} keeps {format_size(each.size)} of deleted objects until"
            " --delete-delay has passed; --reclaim frees that space now."
        )


async def _usage(options: StoreOptions) -> tuple[list[SetUsage], list[SetUsage]]:
    async with AsyncExitStack() as stack:
        index = await open_index(options, stack, open_s=_OPEN_S, create=False)
        return await index.read(files.usage), await index.read(files.queued)


def reclaim(options: StoreOptions) -> None:
    asyncio.run(_reclaim(replace(options, wait_s=_COUNT_S), now_ms()))


async def _reclaim(options: StoreOptions, queued_by_ms: int) -> None:
    async with AsyncExitStack() as stack:
        index = await open_index(options, stack, open_s=_OPEN_S, create=False)
        queued = await index.read(files.queued)
        for each in queued:
            while await index.write(files.expedite, each.set_id, queued_by_ms, _BATCH):
                pass
        for each in queued:
            size = format_size(each.size)
            freed = await _wait_for_deletion(index, each.set_id)
            outcome = f"freed {size}" if freed else f"{size} will be freed when its gateway runs"
            click.echo(f"set {each.set_id}: {outcome}")
        if not queued:
            click.echo("no deleted files are waiting")
        if isinstance(index, SqliteDatabase):
            await index.shrink(rewrite=True)


async def _wait_for_deletion(index: Database, set_id: int) -> bool:
    """Returns False if the set's gateway makes no progress."""
    previous, deadline_s = None, 0.0
    while first := await index.read(files.due, set_id, 0, 1):
        if first != previous:
            previous, deadline_s = first, time.monotonic() + PROGRESS_S
        if time.monotonic() >= deadline_s:
            return False
        await asyncio.sleep(0.05)
    return True


def _combine(
    configs: tuple[SetConfig, ...], usage: list[SetUsage], queued: list[SetUsage]
) -> list[SetStatus]:
    configured = {config.id: config for config in configs}
    used = {each.set_id: each for each in usage}
    deleted = {each.set_id: (each.files, each.size) for each in queued}
    sets = []
    for number in sorted(configured.keys() | used.keys()):
        config = configured.get(number, SetConfig(number, weight=0))
        content = used.get(number, SetUsage(number, 0, 0))
        if number not in configured:
            state = "unconfigured"
        elif config.draining:
            state = "draining" if content.files else "drained"
        else:
            state = "active" if config.weight else "read-only"
        fields = (number, config.weight, config.rack, content.files, content.size, state)
        sets.append(SetStatus(*fields, *deleted.get(number, (0, 0))))
    return sets


def _table(sets: list[SetStatus]) -> str:
    rows = [("SET", "WEIGHT", "RACK", "FILES", "USED", "STATE")]
    rows += [
        (
            str(s.id),
            str(s.weight),
            s.rack or "-",
            f"{s.files:,}",
            format_size(s.size_bytes),
            s.state,
        )
        for s in sets
    ]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("  ".join(map(str.ljust, row, widths)).rstrip() for row in rows)
