"""Derives the figures of a run from the clients' writes, and compares the candidates."""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from tools.bench.failover.responder import RECORD_BYTES, record
from tools.bench.rounds import ratios, spread


class Write(NamedTuple):
    """An acknowledged write. It began with the first attempt."""

    host: str
    began_s: float
    ended_s: float


class Recovery(NamedTuple):
    """The times from an event until the first and the last file system accepted a write on the new
    host, and the longest write on any of them."""

    first_s: float
    last_s: float
    longest_write_s: float


class Result(NamedTuple):
    power_cut: Recovery
    move: Recovery
    memory_mib: float
    """The daemons of all hosts."""


FIGURES: dict[str, Callable[[Result], float]] = {
    "power cut, seconds until the first accepts a write": lambda each: each.power_cut.first_s,
    "power cut, seconds until the last accepts a write": lambda each: each.power_cut.last_s,
    "planned move, seconds until the first accepts a write": lambda each: each.move.first_s,
    "planned move, seconds until the last accepts a write": lambda each: each.move.last_s,
    "planned move, longest write in seconds": lambda each: each.move.longest_write_s,
    "memory of all hosts' daemons in MiB (PSS)": lambda each: each.memory_mib,
}


def recovery(clients: Sequence[Sequence[Write]], host: str, event_s: float) -> Recovery | None:
    """Returns None until `host` has acknowledged a write of each client since the event."""
    arrivals_s, latencies_s = [], []
    for writes in clients:
        later = [each for each in writes if each.ended_s > event_s]
        arrival_s = next((each.ended_s for each in later if each.host == host), None)
        if arrival_s is None:
            return None
        arrivals_s.append(arrival_s - event_s)
        latencies_s += [each.ended_s - each.began_s for each in later]
    return Recovery(min(arrivals_s), max(arrivals_s), max(latencies_s))


def lost_records(name: str, acknowledged: int, content: bytes) -> list[int]:
    return [
        number
        for number in range(acknowledged)
        if not content.startswith(record(name, number), number * RECORD_BYTES)
    ]


def describe(result: Result) -> str:
    cut, move = result.power_cut, result.move
    return (
        f"power cut {cut.first_s:.1f} to {cut.last_s:.1f} s;"
        f" planned move {move.first_s:.1f} to {move.last_s:.1f} s,"
        f" longest write {move.longest_write_s:.1f} s; {result.memory_mib:.0f} MiB"
    )


def comparison_lines(results: Mapping[str, Sequence[Result]]) -> list[str]:
    """Compares each candidate with the first one."""
    lines, reference = [], next(iter(results))
    for what, figure in FIGURES.items():
        values = {name: [figure(each) for each in its] for name, its in results.items()}
        lines.append(what)
        for name, its in values.items():
            line = f"    {name}: {spread(its, 1)}"
            if name != reference:
                line += f", {spread(ratios(its, values[reference]))} of {reference}"
            lines.append(line)
    return lines
