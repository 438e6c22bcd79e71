"""One run of one candidate: a planned move, and then a power cut."""

import os
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager

from tools.bench.cpu import describe_cpu, read_cpu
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
REST_S = 10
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


def _time(
    what: str, event: Callable[[], None], clients: Sequence[Client], head: Guest
) -> tuple[Recovery, float, str]:
    """Returns the recovery on the new `head`, the time of the event, and a remark on its work."""
    before = read_cpu(head)
    event_s = time.monotonic()
    event()
    found = _await_writes(clients, head.name, event_s)
    load = os.getloadavg()[0]
    used = describe_cpu(before, read_cpu(head))
    return found, event_s, f"{what}: load average {load:.1f}; CPU seconds of the new head: {used}"


def _move(
    lab: Lab, layout: Layout, candidate: Candidate, clients: Sequence[Client]
) -> tuple[Recovery, list[str]]:
    head = lab[layout.failing]
    found, _, work = _time("move", lambda: candidate.evacuate(layout.survivor), clients, head)
    _verify(candidate, clients, head)
    candidate.resume(layout.survivor)
    return found, [work]


def _cut_power(
    lab: Lab, layout: Layout, candidate: Candidate, clients: Sequence[Client]
) -> tuple[Recovery, list[str]]:
    coordinator, head = candidate.coordinator(), lab[layout.survivor]
    found, cut_s, work = _time("power cut", lab[layout.failing].kill, clients, head)
    _verify(candidate, clients, head)
    remarks = [work, *candidate.remarks(cut_s)]
    if coordinator != layout.hosts[0]:
        remarks.append(f"warning: the coordinator was {coordinator}, not {layout.hosts[0]}")
    return found, remarks


def measure(name: str, start: Start, layout: Layout, count: int) -> Result:
    file_systems, began_s = [FileSystem(number) for number in range(count)], time.monotonic()
    with (
        start(layout, file_systems) as (lab, candidate),
        writing(lab, layout, candidate, file_systems) as clients,
    ):
        _rest(candidate, clients, layout.survivor)
        memory = read_memory(lab, candidate.daemons)
        move, move_remarks = _move(lab, layout, candidate, clients)
        _rest(candidate, clients, layout.failing)
        power_cut, remarks = _cut_power(lab, layout, candidate, clients)
    memory_mib = sum(parse_memory(text)["daemons (PSS)"] for text in memory.values())
    result = Result(power_cut, move, memory_mib)
    remarks += move_remarks
    remarks.append(f"MiB on the serving host: {describe_processes(memory[layout.survivor])}")
    remarks.append(f"the run took {time.monotonic() - began_s:.0f} s")
    print(f"{name}: {describe(result)}", *remarks, sep="\n    ", flush=True)
    return result
