"""Finds the kernel's NFS servers that may use a stack, other than those of shares."""

import os
import re
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePath

from vastskyd.kernel import sysfs
from vastskyd.kernel.file_location import created_s
from vastskyd.kernel.mounts import unescape
from vastskyd.kernel.stacks.probes import state_of
from vastskyd.kernel.stacks.stack import INIT, PROC, Stack, process_ids

_TABLE = "/var/lib/nfs/etab"
# A TCP socket that listens on port 2049, in /proc/net/tcp.
_NFS_LISTENER = re.compile(r":0801 0+:0000 0A ")
_SAMPLES, _SAMPLE_S = 50, 0.02


def nfs_servers(stack: Stack) -> Iterator[str]:
    """Describes them. A request still waits after its export was removed, or has left the kernel's
    cache. Threads show neither their server nor their file, so one that waits counts for all."""
    for pid in _network_namespaces():
        other = f"the NFS server in the network namespace of pid {pid}"
        where = "the host's NFS server" if pid == INIT else other
        exports = [path for path in _exports(pid) if stack.may_have(path, pid)]
        is_unrelated = pid == INIT and not exports and _has_never_exported(stack)
        if exports:
            yield f"{where}, which exports {exports[0]}"
        elif not is_unrelated and _has_served_nfs(pid) and _has_waiting_nfs_thread():
            yield f"{where}, which has requests in progress"


def _has_never_exported(stack: Stack) -> bool:
    """Returns whether the table of exportfs(8) is older than the stack, and does not cover it."""
    if not all(each.place and each.place.pid == INIT for each in stack.file_systems):
        return False  # an exported path may no longer lead there
    table = Path(f"{PROC}/{INIT}/root{_TABLE}")
    try:
        attached_s = created_s(Path("/dev", stack.devices[0]))
        if stack.may_have(_TABLE) or table.stat().st_mtime >= attached_s:
            return False
        entries = [line.partition("\t") for line in table.read_text().splitlines()]
    except (OSError, UnicodeDecodeError):
        return False
    points = [PurePath(mount.point) for mount in stack.mounts.get(INIT, ())]
    for escaped, _, flags in entries:
        path = unescape(escaped)
        has_children = "crossmnt" in flags and any(each.is_relative_to(path) for each in points)
        if has_children or stack.may_have(path):
            return False
    return True


def _exports(pid: int) -> list[str]:
    """Returns the exports that clients have used, without the pseudo directories of NFSv4."""
    text = sysfs.attribute(PROC / str(pid) / "net/rpc/nfsd.export/content") or ""
    entries = (line.removeprefix("# ").partition("\t") for line in text.splitlines())
    return [unescape(path) for path, _, flags in entries if "(rw" in flags]


def _has_served_nfs(pid: int) -> bool:
    """Debian starts a server with the package that shares need, but that gets no requests."""
    network = PROC / str(pid) / "net"
    if "\nnet 0 " in (sysfs.attribute(network / "rpc/nfsd") or ""):
        return False
    tables = (sysfs.attribute(network / name) for name in ("tcp", "tcp6"))
    return any(_NFS_LISTENER.search(table or "") for table in tables)


def _has_waiting_nfs_thread() -> bool:
    """Returns whether a thread is never idle during some samples."""
    processes = (PROC / str(pid) for pid in process_ids())
    busy = [each for each in processes if sysfs.attribute(each / "comm") == "nfsd"]
    for _ in range(_SAMPLES):
        if not (busy := [each for each in busy if state_of(each) in ("D", "R")]):
            return False
        time.sleep(_SAMPLE_S)
    return True


def _network_namespaces() -> list[int]:
    """Returns a process of each namespace, except for those of served volumes. A fenced volume's
    namespace has lost its links, and no other one can reach the volume."""
    if not (PROC / "fs/nfsd").exists():
        return []
    first: dict[str, int] = {}
    served: set[str] = set()
    for pid in process_ids():
        with suppress(OSError):  # the process has ended
            first.setdefault(namespace := os.readlink(PROC / str(pid) / "ns/net"), pid)
            if "/vastsky-" in (sysfs.attribute(PROC / str(pid) / "cgroup") or ""):
                served.add(namespace)
    return [pid for namespace, pid in first.items() if pid == INIT or namespace not in served]
