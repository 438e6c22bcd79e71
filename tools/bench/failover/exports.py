"""Measures how long a head's power cut stalls the NFS clients of eight file systems: as the exports
of one share, and as separate shares. The clients verify what they wrote."""

import time
from collections.abc import Callable, Sequence
from functools import partial
from ipaddress import ip_address
from pathlib import Path

from tools.bench.cpu import describe_cpu, read_cpu
from tools.bench.failover.layouts import MEMORY_MIB
from tools.bench.failover.measurement import REST_S
from tools.bench.rounds import interleave, ratios, spread
from tools.cluster.cluster import Cluster, Writer, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.cluster.shares import ADDRESS, NETWORK, SLOTS, finish_writers, mount_nfs
from tools.cluster.writer import BLOCK_BYTES
from tools.lab.guest import Disk
from tools.lab.lab import Lab

_FAILING, _STANDBY, _DISK, _LIMIT_S = "head2", "head3", "d1", 600
_COUNT = 8
# More frequent writes would take the CPU from the file systems that have yet to move.
_PAUSE_S = 1.0

type Place = Callable[[int], tuple[str, str]]
"""Returns the address of a file system, and the options of `share create` that put it there."""


def _separate(number: int) -> tuple[str, str]:
    address = ip_address(ADDRESS) + number
    return str(address), f"--address {address}/24 --head {_FAILING} --standby {_STANDBY}"


def _following(number: int) -> tuple[str, str]:
    return (ADDRESS, "--follow files0") if number else _separate(0)


_PLACES: dict[str, Place] = {"one share": _following, "separate shares": _separate}


def _start_writers(cluster: Cluster, place: Place) -> dict[str, Writer]:
    client, writers = cluster[MANAGER], {}
    for number in range(_COUNT):
        name, (address, options) = f"files{number}", place(number)
        cluster.ctl(f"share create {name} 32M --nfs {NETWORK} {options}", _LIMIT_S)
        mount_nfs(client, f"{address}:/{name}", f"/mnt/{name}")
        path = f"/mnt/{name}/blocks"
        client.run(f"truncate -s {SLOTS * BLOCK_BYTES} {path}", _LIMIT_S)
        writers[name] = Writer(client, path, name, slots=SLOTS, pause_s=_PAUSE_S)
    return {name: each.begin() for name, each in writers.items()}


def _longest_pause_s(title: str, debs: Sequence[Path]) -> float:
    names = (MANAGER, _FAILING, _STANDBY)
    with Lab(memory_mib=MEMORY_MIB) as lab:
        hosts = Hosts(lab, heads=names, stores=())
        lab.up(
            {each: [Disk(_DISK, 512 * MIB)] for each in names}, debs, hosts.prepare_with_defaults
        )
        unite(hosts, _DISK)
        cluster = Cluster(lab, hosts)
        writers = _start_writers(cluster, _PLACES[title])
        cluster.await_no_problems(_LIMIT_S)
        time.sleep(REST_S)
        before = {each: each.count() for each in writers.values()}
        used = read_cpu(cluster[_STANDBY])
        cluster[_FAILING].kill()
        for each in writers.values():
            each.goes_on(2, _LIMIT_S)
        cpu = describe_cpu(used, read_cpu(cluster[_STANDBY]))
        finish_writers(writers)
        pauses_s = [
            max(ended_s - began_s for began_s, ended_s in each.writes()[count:])
            for each, count in before.items()
        ]
    print(f"{title}: {min(pauses_s):.1f} to {max(pauses_s):.1f} s", flush=True)
    print(f"    CPU seconds: {cpu}", flush=True)
    return max(pauses_s)


def compare(debs: Sequence[Path], rounds: int) -> None:
    runs = {title: partial(_longest_pause_s, title, debs) for title in _PLACES}
    one, separate = interleave(runs, rounds).values()
    print(f"-- longest pause in seconds; median (range) of {rounds} rounds")
    print(f"one share: {spread(one, 1)}, {spread(ratios(one, separate))} of separate shares")
