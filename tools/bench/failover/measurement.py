"""One run of one candidate: a planned move, and then a power cut."""

import os
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager

from tools.bench.failover.clients import Client, writing
from tools.bench.failover.layouts import Candidate, FileSystem, Layout
from tools.bench.failover.responder import FILE
from tools.bench.failover.results import Recovery, Result, describe, lost_records, recovery
from tools.bench.memory import describe_processes, parse_memory, read_memory
from tools.cluster.checks import require
from tools.cluster.cluster import eventually
from tools.lab.guest import Guest
from tools.lab.lab import Lab

Start = Callable[[Layout, Sequence[FileSystem]], AbstractContextManager[tuple[Lab, Candidate]]]

# Work that the previous step has left behind must not delay the next.
REST_S = 20
_LIMIT_S = 600


def _await_writes(clients: Sequence[Client], host: str, event_s: float) -> Recovery:
    """Sends nothing to the hosts, so that it takes none of their CPU time."""
    found: Recovery = eventually(
        f"all file systems accept a write on {host}",
        lambda: recovery([each.writes for each in clients], host, event_s),
        _LIMIT_S,
    )
    return found


def _rest(candidate: Candidate, clients: Sequence[Client], host: str) -> None:
    candidate.await_health(host)
    time.sleep(REST_S)
    candidate.await_health(host)
    _await_writes(clients, host, time.monotonic())


def _verify(candidate: Candidate, clients: Sequence[Client], head: Guest) -> None:
    for client in clients:
        name, acknowledged = client.file_system.name, len(client.writes)
        content = head.get(f"{candidate.directory(client.file_system)}/{FILE}")
        lost = lost_records(name, acknowledged, content)
        require(not lost, f"{name} on {head.name} lacks the acknowledged records {lost}")


def _move(lab: Lab, layout: Layout, candidate: Candidate, clients: Sequence[Client]) -> Recovery:
    began_s = time.monotonic()
    candidate.evacuate(layout.survivor)
    found = _await_writes(clients, layout.failing, began_s)
    _verify(candidate, clients, lab[layout.failing])
    candidate.resume(layout.survivor)
    return found


def _cut_power(
    lab: Lab, layout: Layout, candidate: Candidate, clients: Sequence[Client]
) -> tuple[Recovery, list[str]]:
    coordinator = candidate.coordinator()
    cut_s = time.monotonic()
    lab[layout.failing].kill()
    found = _await_writes(clients, layout.survivor, cut_s)
    _verify(candidate, clients, lab[layout.survivor])
    remarks = candidate.remarks(cut_s)
    if coordinator != layout.hosts[0]:
        remarks.append(f"warning: the coordinator was {coordinator}, not {layout.hosts[0]}")
    return found, remarks


def measure(name: str, start: Start, layout: Layout, count: int) -> Result:
    file_systems = [FileSystem(number) for number in range(count)]
    with (
        start(layout, file_systems) as (lab, candidate),
        writing(lab, layout, candidate, file_systems) as clients,
    ):
        _rest(candidate, clients, layout.survivor)
        memory = read_memory(lab, candidate.daemons)
        move = _move(lab, layout, candidate, clients)
        move_load = os.getloadavg()[0]
        _rest(candidate, clients, layout.failing)
        power_cut, remarks = _cut_power(lab, layout, candidate, clients)
        cut_load = os.getloadavg()[0]
    remarks.append(f"this machine's load average: power cut {cut_load:.1f}, move {move_load:.1f}")
    memory_mib = sum(parse_memory(text)["daemons (PSS)"] for text in memory.values())
    result = Result(power_cut, move, memory_mib)
    remarks.append(f"MiB on the serving host: {describe_processes(memory[layout.survivor])}")
    print(f"{name}: {describe(result)}", *remarks, sep="\n    ", flush=True)
    return result
