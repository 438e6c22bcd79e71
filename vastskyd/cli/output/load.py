"""Requests and formats the I/O load for tables."""

from collections.abc import Iterable

from vastskyd.cli.connect import Client
from vastskyd.cli.output.table import Column, Row
from vastskyd.model.api import requests, views
from vastskyd.model.units import format_size


def ask_load(client: Client, sort: requests.LoadOrder) -> views.ClusterLoad:
    return client.ask(requests.ShowLoad(sort=sort), views.ClusterLoad)


def load_columns(prefix: str = "", spare: int = 0) -> tuple[Column, ...]:
    return tuple(Column(prefix + title, spare) for title in ("IOPS", "BYTES/S", "LATENCY"))


class Loads:
    """One of the lists of a ClusterLoad."""

    def __init__(self, loads: Iterable[views.Load]) -> None:
        self._loads = {each.id: each for each in loads}
        self._ranks = {key: rank for rank, key in enumerate(self._loads)}

    def sort[T: (views.VolumeView, views.NodeView, views.DiskView)](
        self, items: Iterable[T]
    ) -> list[T]:
        """Returns the items in the list's order, followed by those that it lacks."""
        return sorted(items, key=lambda each: self._ranks.get(each.id, len(self._ranks)))

    def cells(self, key: str, *, in_use: object = True) -> Row:
        if (load := self._loads.get(key)) is None:
            return ("?" if in_use else "",) * 3
        latency = "-" if load.latency_s is None else f"{load.latency_s * 1000:.2f} ms"
        return str(load.iops), format_size(load.rate_bytes), latency
