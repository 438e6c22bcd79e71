"""Measures a planned move in the cluster of client_fixtures.py."""

import re
from contextlib import ExitStack, contextmanager
from itertools import pairwise
from typing import NamedTuple

from tests.cluster.apart.client_fixtures import CLIENT, SHARE_HEAD, STORE_HEAD
from tests.cluster.apart.readme_fixtures import FIRST, HOSTS, LIMIT_S
from tools.cluster.cluster import clock_offset_s, eventually
from tools.cluster.shares import ADDRESS, NFS, mount_nfs

_STOP = "/run/stop-sampling"
# It creates no tasks itself.
_SAMPLER = """
import os, time
while not os.path.exists("{stop}"):
    value = {expression}
    print(time.clock_gettime(time.CLOCK_BOOTTIME), value)
    time.sleep(0.25)
"""
_TASKS = 'open("/proc/stat").read().partition("processes")[2].split()[0]'
_NEW_OPEN = f'open(f"{NFS}/open-{{time.time()}}", "x").write("")'
# The lease, and as long again for the stop of the server.
_SILENT_S = 40


class Move(NamedTuple):
    tasks: int
    """The processes and threads that both heads created during the SMB client's pause."""
    open_pause_s: float
    changed_servers: set[tuple[str, str]]


@contextmanager
def _sampled(guest, expression):
    """Yields a list that afterwards has this machine's times and the expression's values."""
    samples, offset_s = [], clock_offset_s(guest)
    guest.run(f"rm -f {_STOP}")
    program = _SAMPLER.format(stop=_STOP, expression=expression)
    running = guest.begin(["python3", "-ISc", program], timeout_s=3 * LIMIT_S)
    try:
        yield samples
    finally:
        guest.run(f"touch {_STOP}")
    lines = map(str.split, running.result(LIMIT_S).stdout.splitlines())
    samples += [(float(at_s) + offset_s, int(value)) for at_s, value in lines]


def _export_servers(office):
    show = "systemctl show -p Id,InvocationID 'vastsky-export@*'"
    shown = office.hosts.each(lambda guest: guest.run(show).stdout.strip(), HOSTS)
    assert any(shown.values())
    return {(host, unit) for host, text in shown.items() for unit in text.split("\n\n")}


def measure_maintenance(office, name):
    writer, servers = office.writers["SMB"], _export_servers(office)
    earlier = writer.count()
    with ExitStack() as stack:
        heads = [stack.enter_context(_sampled(office[h], _TASKS)) for h in (SHARE_HEAD, STORE_HEAD)]
        opens = stack.enter_context(_sampled(office[CLIENT], _NEW_OPEN))
        office.await_writes()
        stack.callback(office.ctl, f"node resume {name}", LIMIT_S)
        office[FIRST].run(f"vastskyctl node maintain {name}", LIMIT_S)
        office.await_writes()
    office.await_no_problems()
    writes = writer.writes(clock_offset_s(writer.guest))[earlier:]
    began_s, ended_s = max(writes, key=lambda each: each[1] - each[0])
    assert all(samples[0][0] < began_s for samples in (opens, *heads))
    counts = [[count for at_s, count in head if began_s <= at_s <= ended_s] for head in heads]
    move = Move(
        tasks=sum(each[-1] - each[0] for each in counts),
        open_pause_s=max(after[0] - before[0] for before, after in pairwise(opens)),
        changed_servers=servers ^ _export_servers(office),
    )
    print(move)
    return move


def unit_property(office, volume, step, name):
    view = office.volume(volume)
    return int(office[view.head].run(f"systemctl show -P {name} vastsky-{step}@{view.id}").stdout)


@contextmanager
def absent_nfs_client(office):
    """The first host opens a file of the share, and stays silent until its lease has expired."""
    guest, head = office[FIRST], office[office.heads()["docs"]]
    pid = unit_property(office, "docs", "nfs", "MainPID")

    def has_expired():
        shown = head.run(f"cat /proc/{pid}/root/proc/fs/nfsd/clients/*/info").stdout
        found = re.search(r"status: courtesy\nseconds from last renew: (\d+)", shown)
        return found and int(found[1]) > _SILENT_S

    with ExitStack() as stack:
        mount_nfs(guest, office.nfs_source, NFS)
        stack.callback(guest.run, f"systemctl stop sleeper; umount {NFS}", LIMIT_S)
        holder = f"-u sleeper -p Type=exec -p StandardInput=file:{NFS}/held sleep infinity"
        guest.run(f"touch {NFS}/held && systemd-run {holder}", LIMIT_S)
        guest.run(f"ip route add unreachable {ADDRESS}")
        stack.callback(guest.run, f"ip route delete unreachable {ADDRESS}")
        eventually("nfsd has marked the client", has_expired, 150)
        yield
