"""Converts the counters of an object store to the rates of `vastskyctl objects top`."""

from vastskyd.cli.output.objects import contents, part_name
from vastskyd.cli.output.table import Column, print_table
from vastskyd.cli.output.text import print_list
from vastskyd.model.api.views import StorePartStatistics, StoreStatistics
from vastskyd.model.units import format_size

_COLUMNS = (
    Column("SET"), Column("HEAD", spare=1), Column("READS/S"), Column("WRITES/S"),
    Column("DELETES/S", spare=4), Column("ERRORS/S", spare=3), Column("READ/S", spare=6),
    Column("WRITTEN/S", spare=6), Column("ITEMS"), Column("USED", spare=5), Column("FREE", spare=2),
)  # fmt: skip
_REQUESTS = ("reads", "writes", "deletes", "errors")
_BYTES = ("read_bytes", "written_bytes")


class Rates:
    """Keeps the rates between the last two different samples of each gateway."""

    def __init__(self) -> None:
        self._samples: dict[int, StorePartStatistics] = {}
        self._rates: dict[int, dict[str, float]] = {}

    def add(self, statistics: StoreStatistics) -> None:
        samples, rates = self._samples, self._rates
        self._samples = {part.id: part for part in statistics.parts}
        self._rates = {
            part.id: rates[part.id] if part == before else _rates(before, part)
            for part in statistics.parts
            for before in (samples.get(part.id),)
        }

    def show(self, statistics: StoreStatistics) -> None:
        print_table(_COLUMNS, [self._row(part) for part in statistics.parts])
        silent = (part for part in statistics.parts if part.message)
        print_list("No counters", [f"{part_name(part.id)}: {part.message}" for part in silent])

    def _row(self, part: StorePartStatistics) -> tuple[str, ...]:
        rates = self._rates[part.id]
        return (
            part_name(part.id),
            part.head,
            *(f"{rates[name]:,.1f}" if rates else "" for name in _REQUESTS),
            *(format_size(int(rates[name])) if rates and part.id else "" for name in _BYTES),
            *contents(part),
            "" if part.message else format_size(part.free_bytes),
        )


def _rates(before: StorePartStatistics | None, after: StorePartStatistics) -> dict[str, float]:
    """Returns nothing if a sample is missing, or the gateway has restarted in between."""
    if before is None or before.message or after.message or before.epoch != after.epoch:
        return {}
    elapsed_s = after.clock_s - before.clock_s
    added = {name: getattr(after, name) - getattr(before, name) for name in (*_REQUESTS, *_BYTES)}
    if elapsed_s <= 0 or min(added.values()) < 0:
        return {}
    return {name: count / elapsed_s for name, count in added.items()}
